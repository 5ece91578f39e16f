"""What went wrong with the indexes of others goes right here: a case for each public report.

Three replicas; a write may miss one of them, which no hint or repair tells of it later.
"""

import logging
from collections.abc import Iterator

import pytest

from anel.doors.cql.call import Outcome, Rows
from anel.errors import AnelError, ReadFailed
from anel.simulation.checkers.inspection import stray_entries
from anel.simulation.workloads.cql_clients import decode_rows
from tests.simulation.test_cql_gaps import ANSWER_MS, SETTLE_MS, Played


class Replicas(Played):
    """A ring of three whose writes miss whom a test says."""

    read_from = "g.x"

    def __init__(self, table: str, *indexes: str) -> None:
        super().__init__(7, 3)
        self._stamp = 0
        self.make(table, *indexes)

    def make(self, table: str, *indexes: str, options: str = "") -> None:
        """Create a table and indexes on it."""
        self.run(f"CREATE TABLE g.x ({table}) {options}")
        for index in indexes:
            self.run(f"CREATE INDEX ON g.x ({index})")

    def run(self, statement: str, missing: int | None = None) -> None:
        """Run a statement while one replica does not hear of it."""
        self._stamp += 1
        through = self.ring.machines[0 if missing != 0 else 1]
        self._gap = None if missing is None else self.ring.machines[missing].settings.node
        answers: list[Outcome] = []
        self.clients.run(through, statement, answers.append, timestamp=self._stamp)
        assert self.world.run(ANSWER_MS * 2, lambda: bool(answers)), statement
        self.world.run(SETTLE_MS)
        self._gap = None
        assert not isinstance(answers[0], AnelError), answers[0]

    def find(
        self, where: str, columns: str = "*", page_size: int = 0
    ) -> list[tuple[object, ...]]:
        """Return what every pair of replicas finds: the same."""
        found = []
        for silent in range(3):
            through = self.ring.machines[silent - 1]
            rows: list[tuple[object, ...]] = []
            state = None
            while True:
                self._gap = self.ring.machines[silent].settings.node
                answers: list[Outcome] = []
                self.clients.run(
                    through,
                    f"SELECT {columns} FROM {self.read_from} WHERE {where}",
                    answers.append,
                    page_size=page_size,
                    paging_state=state,
                )
                assert self.world.run(ANSWER_MS * 3, lambda answers=answers: bool(answers))  # type: ignore[misc]
                (outcome,) = answers
                assert isinstance(outcome, Rows), outcome
                rows += [tuple(map(shown, row.values())) for row in decode_rows(outcome)]
                state = outcome.paging_state
                if state is None:
                    break
            found.append(rows)
        self._gap = None
        assert found[0] == found[1] == found[2], found
        return found[0]


def shown(value: bytes | None) -> object:
    """Show an int as one, and anything else as it is."""
    return int.from_bytes(value, "big") if value is not None and len(value) == 4 else value


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def test_a_stale_row_is_not_returned_though_others_filtered_theirs_out() -> None:
    """CASSANDRA-8272, with static rows, limits and collections."""
    ring = Replicas("k int, c int, s text static, v text, w set<int>, PRIMARY KEY (k, c)", "v")
    for column in ("s", "w"):
        ring.run(f"CREATE INDEX ON g.x ({column})")
    for c in range(3):
        ring.run(f"INSERT INTO g.x (k, c, s, v, w) VALUES (1, {c}, 'old', 'old', {{1}})")
        ring.run(f"UPDATE g.x SET v = 'new', w = w - {{1}} WHERE k = 1 AND c = {c}", missing=c)
    ring.run("UPDATE g.x SET s = 'new' WHERE k = 1", missing=1)
    for condition in ("v = 'old'", "v = 'old' LIMIT 1", "w CONTAINS 1", "s = 'old'"):
        assert ring.find(condition) == []
    assert ring.find("v = 'new' LIMIT 2", "c") == [(0,), (1,)]
    assert ring.find("s = 'new'", "c") == [(0,), (1,), (2,)]


def test_a_row_of_which_each_replica_has_one_half_is_found() -> None:
    """CASSANDRA-19018."""
    ring = Replicas("k int PRIMARY KEY, a int, b int", "a", "b")
    ring.run("INSERT INTO g.x (k, a, b) VALUES (1, 0, 0)")
    ring.run("UPDATE g.x SET a = 1 WHERE k = 1", missing=1)
    ring.run("UPDATE g.x SET b = 2 WHERE k = 1", missing=2)
    assert ring.find("a = 1 AND b = 2 ALLOW FILTERING", "k") == [(1,)]
    assert ring.find("b = 2 AND a = 1 ALLOW FILTERING", "k") == [(1,)]


@pytest.mark.parametrize(("lacks_row", "lacks_static"), [(1, 2), (2, 1)])
def test_a_row_has_the_static_value_of_a_replica_that_lacks_the_row(
    lacks_row: int, lacks_static: int
) -> None:
    ring = Replicas("k int, c int, s int static, v int, PRIMARY KEY (k, c)", "v")
    ring.run("UPDATE g.x SET s = 5 WHERE k = 1", missing=lacks_static)
    ring.run("UPDATE g.x SET v = 7 WHERE k = 1 AND c = 2", missing=lacks_row)
    assert ring.find("v = 7 AND s = 5 ALLOW FILTERING") == [(1, 2, 5, 7)]


def test_a_row_that_came_back_has_its_entry_again() -> None:
    """CASSANDRA-16868."""
    ring = Replicas("k int, c int, v int, PRIMARY KEY (k, c)", "c")
    ring.run("INSERT INTO g.x (k, c, v) VALUES (1, 7, 1)")
    ring.run("DELETE FROM g.x WHERE k = 1 AND c = 7")
    assert ring.find("c = 7") == []
    ring.run("UPDATE g.x SET v = 2 WHERE k = 1 AND c = 7")
    assert ring.find("c = 7") == [(1, 7, 2)]


def test_rows_of_a_table_made_again_are_indexed() -> None:
    """CASSANDRA-6924."""
    ring = Replicas("k int PRIMARY KEY, v int", "v")
    for each in range(3):
        ring.run(f"INSERT INTO g.x (k, v) VALUES ({each}, 5)")
        assert ring.find("v = 5", "k") == [(each,)]
        ring.run("DROP TABLE g.x")
        ring.make("k int PRIMARY KEY, v int", "v")
        assert ring.find("v = 5") == []
    assert stray_entries(ring.ring) == []


def test_a_newcomer_that_is_killed_while_rows_come_has_whole_indexes() -> None:
    """CASSANDRA-10130."""
    ring = Replicas("k int PRIMARY KEY, v int", "v")
    for each in range(60):
        ring.run(f"INSERT INTO g.x (k, v) VALUES ({each}, {each % 2})")
    index = ring.ring.add()
    for _ in range(4):
        ring.world.run(700)
        ring.ring.crash(index)
        ring.ring.start(index)

    def is_done() -> bool:
        nodes = [machine.node for machine in ring.ring.machines if machine.node is not None]
        return all(
            len(node.ring.members) == 4
            and not node.ring.token_map.is_moving
            and node.unowned_rows.is_clean
            for node in nodes
            if node.ring.is_formed
        ) and all(node.ring.is_formed for node in nodes)

    assert ring.world.run(120_000, is_done)
    assert len(ring.find("v = 1", "k")) == 30
    assert stray_entries(ring.ring) == []


def test_pages_repeat_no_row() -> None:
    """CASSANDRA-13302."""
    ring = Replicas("k int, c int, v int, PRIMARY KEY (k, c)", "v")
    for each in range(9):
        ring.run(f"INSERT INTO g.x (k, c, v) VALUES ({each % 3}, {each}, 5)", missing=each % 3)
    whole = ring.find("v = 5", "k, c")
    assert len(dict.fromkeys(whole)) == 9
    for size in (1, 2, 3, 9):
        assert ring.find("v = 5", "k, c", page_size=size) == whole


def test_rows_found_by_a_static_column_have_the_tombstones_over_them() -> None:
    """CASSANDRA-21332."""
    ring = Replicas("k int, c int, s int static, PRIMARY KEY (k, c)", "s")
    for c in range(4):
        ring.run(f"INSERT INTO g.x (k, c, s) VALUES (1, {c}, 5)")
    ring.run("DELETE FROM g.x WHERE k = 1 AND c >= 1 AND c <= 2", missing=2)
    assert ring.find("s = 5", "c") == [(0,), (3,)]


def test_a_half_built_index_does_not_answer() -> None:
    """scylladb/scylladb#7963."""
    ring = Replicas("k int PRIMARY KEY, v int")
    for each in range(150):
        ring.run(f"INSERT INTO g.x (k, v) VALUES ({each}, 5)")
    made: list[Outcome] = []
    ring.clients.run(ring.ring.machines[0], "CREATE INDEX ON g.x (v)", made.append)
    refused = 0
    while True:
        answers: list[Outcome] = []
        ring.clients.run(ring.ring.machines[1], "SELECT k FROM g.x WHERE v = 5", answers.append)
        assert ring.world.run(ANSWER_MS, lambda answers=answers: bool(answers))  # type: ignore[misc]
        if isinstance(answers[0], Rows):
            break
        text = str(answers[0])  # First there is no index yet.
        assert isinstance(answers[0], ReadFailed) or "use ALLOW FILTERING" in text
        refused += 1
        ring.world.run(1)
    assert refused
    assert answers[0].rows_count == 150


def test_large_rows_cut_a_page_and_lose_nothing() -> None:
    """scylladb/scylladb#9198."""
    ring = Replicas("k int PRIMARY KEY, v int, t text", "v")
    for each in range(6):
        ring.run(f"INSERT INTO g.x (k, v, t) VALUES ({each}, 5, '{'x' * (1 << 20)}')")
    assert sorted(ring.find("v = 5", "k")) == [(each,) for each in range(6)]
    assert sorted(ring.find("v = 5", "k", page_size=4)) == [(each,) for each in range(6)]


def test_key_and_index_hold_together() -> None:
    """scylladb/scylladb#3539."""
    ring = Replicas("k int, c int, v int, PRIMARY KEY (k, c)", "v")
    for k in range(3):
        for c in range(3):
            ring.run(f"INSERT INTO g.x (k, c, v) VALUES ({k}, {c}, {c % 2})")
    assert ring.find("k = 1 AND v = 0", "k, c") == [(1, 0), (1, 2)]
    assert ring.find("k = 1 AND c = 2 AND v = 0", "k, c") == [(1, 2)]
    assert ring.find("k = 1 AND c > 0 AND v = 0", "k, c") == [(1, 2)]
    assert ring.find("k = 1 AND c = 1 AND v = 0") == []


def test_partitions_without_rows_are_found_by_a_part_of_their_key() -> None:
    """scylladb/scylladb#8708."""
    ring = Replicas("a int, b int, c int, s int static, PRIMARY KEY ((a, b), c)", "b")
    ring.run("INSERT INTO g.x (a, b, s) VALUES (1, 5, 9)")
    ring.run("INSERT INTO g.x (a, b, c, s) VALUES (2, 5, 3, 8)")
    ring.run("INSERT INTO g.x (a, b, s) VALUES (3, 6, 7)")
    assert sorted(ring.find("b = 5"), key=str) == [(1, 5, None, 9), (2, 5, 3, 8)]


def test_a_static_row_beside_rows_is_none_of_them() -> None:
    """datastax/cassandra#1536."""
    ring = Replicas("a int, b int, c int, s int static, PRIMARY KEY ((a, b), c)", "b", "s")
    for c in range(2):
        ring.run(f"INSERT INTO g.x (a, b, c, s) VALUES (1, 5, {c}, 9)")
    assert ring.find("b = 5", "c") == [(0,), (1,)]
    assert ring.find("s = 9", "c") == [(0,), (1,)]
    assert ring.find("s = 9", "c", page_size=1) == [(0,), (1,)]


def test_many_partitions_are_found_by_a_static_column() -> None:
    ring = Replicas("k int, c int, s int static, PRIMARY KEY (k, c)", "s")
    for k in range(40):
        ring.run(f"INSERT INTO g.x (k, c, s) VALUES ({k}, 1, 9)")
    for size in (0, 7):
        assert sorted(ring.find("s = 9", "k", page_size=size)) == [(k,) for k in range(40)]


def test_a_limit_counts_what_passes_every_condition() -> None:
    """yugabyte/yugabyte-db#7055."""
    ring = Replicas("k int PRIMARY KEY, a int, b int", "a")
    for k in range(20):
        ring.run(f"INSERT INTO g.x (k, a, b) VALUES ({k}, 1, {k % 10})")
    assert len(ring.find("a = 1 AND b = 7 LIMIT 2 ALLOW FILTERING", "k")) == 2


def test_rows_of_conditional_writes_are_found_as_soon_as_these_are_acknowledged() -> None:
    ring = Replicas("k int PRIMARY KEY, v int", "v")
    ring.run("DROP TABLE g.x")
    ring.make("k int PRIMARY KEY, v int", "v", options="WITH serial = true")
    for k in range(6):
        ring.run(f"INSERT INTO g.x (k, v) VALUES ({k}, 5)", missing=k % 3)
        ring.run(f"UPDATE g.x SET v = v + 1 WHERE k = {k} IF v = 5", missing=(k + 1) % 3)
        assert ring.find("v = 5") == []
        assert len(ring.find("v = 6")) == k + 1


def test_expired_rows_are_not_found() -> None:
    """yugabyte/yugabyte-db#10997."""
    ring = Replicas("k int PRIMARY KEY, v int", "v")
    ring.run("INSERT INTO g.x (k, v) VALUES (1, 5) USING TTL 2")
    ring.run("INSERT INTO g.x (k, v) VALUES (2, 5)")
    assert len(ring.find("v = 5")) == 2
    ring.world.run(2_500)
    assert ring.find("v = 5", "k") == [(2,)]
