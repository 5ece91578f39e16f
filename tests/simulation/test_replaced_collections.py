"""A collection that is replaced leaves nothing in its row, and replicas agree on those bytes."""

import pytest

from anel.data import row
from anel.repair.anti_entropy import AntiEntropy
from anel.storage.summary import after
from tests.simulation.test_cql_gaps import Played

KEY = "WHERE p = 0 AND c = 0 AND d = 0"


def copies(played: Played) -> list[bytes]:
    """Return each replica's only row."""
    table = played.ring.machines[0].node.schema.table("g", "t").id
    pages = (each.store.page(table, after(table), 9, 1 << 30) for each in played.ring.machines)
    return [value for page in pages for _, value in page.records]


def settle(played: Played) -> list[row.Entry]:
    for machine in played.ring.machines:
        AntiEntropy.start(machine.node.anti_entropy)  # The ring has turned it off.
    assert played.world.run(30_000, lambda: copies(played) == copies(played)[:1] * 3)
    for machine in played.ring.machines:
        machine.node.anti_entropy.stop()
    return row.decode(copies(played)[0])


def test_rows_without_a_pruning_mark_shrink_when_they_are_replaced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    played = Played(1, 3)

    def replace(numbers: range) -> None:
        for number in numbers:  # One replica misses each.
            played.rows(f"UPDATE g.t SET m = {{{number}: 'x'}} {KEY}", timestamp=10 * number)

    with monkeypatch.context() as patch:
        patch.setattr("anel.doors.cql.statements.modify.writing.PRUNING", b"")
        replace(range(1, 6))
        assert [each.path for each in settle(played)].count(row.PRUNING) == 0
        assert len(settle(played)) == 1 + 5
    replace(range(6, 11))
    played.rows(f"UPDATE g.t SET m[0] = 'late' {KEY}", timestamp=95)
    assert len(settle(played)) == 1 + 1
    played.rows(f"UPDATE g.t SET m = {{11: 'x'}} {KEY} IF m[10] = 'x'")
    played.world.run(1_000)
    assert [each.kind for each in settle(played)] == [
        row.Kind.COLLECTION_DELETION,
        row.Kind.CELL,
    ]
    assert (
        len(played.rows(f"SELECT m FROM g.t {KEY} AND m CONTAINS KEY 11 ALLOW FILTERING")) == 1
    )
