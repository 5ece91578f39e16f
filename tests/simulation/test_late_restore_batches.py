"""A batch of a restore that is held up until after the release of its table writes nothing."""

import pytest

from anel.backup.node.restore_service import Restoring
from anel.data.mutation import TABLE_SIZE
from anel.doors.kit.backups.restore_orders import Begin, ChangeClaims, Outcome, Put
from anel.doors.kit.ring import spawn
from anel.storage.summary import after
from tests.kit.shop import Shop

pytestmark = pytest.mark.sim


def begin(node, order):
    answers = []
    spawn(lambda: Restoring(node).carry_out(order, None), answers.append)
    return answers


@pytest.mark.parametrize("partitions", [1, 12])  # Several partitions travel in bundles.
@pytest.mark.parametrize(
    "deletion",
    [
        "DELETE FROM shop.orders WHERE p = {} AND c = 1",
        "DELETE FROM shop.orders WHERE p = {} AND c > 0",
        "DELETE FROM shop.orders WHERE p = {}",
        "TRUNCATE shop.orders",
    ],
)
def test_a_late_batch_does_not_put_back_what_a_client_has_deleted(deletion, partitions):
    shop = Shop()
    nodes = [machine.node for machine in shop.ring.machines]

    def wait(answers):
        assert shop.world.run(10_000, lambda: bool(answers))
        return answers[0]

    shop.ask(
        "CREATE KEYSPACE shop WITH replication = "
        "{'class': 'SimpleStrategy', 'replication_factor': 3}"
    )
    shop.ask("CREATE TABLE shop.orders (p int, c int, PRIMARY KEY (p, c)) WITH serial = true")
    for p in range(partitions):
        shop.ask(f"INSERT INTO shop.orders (p, c) VALUES ({p}, 1)")
    shop.world.run(3_000)
    table = nodes[0].schema.table("shop", "orders")
    stored = nodes[0].store.page(table.id, after(table.id), 100, 1 << 20).records
    schema, records = nodes[0].schema.state(), [(key[TABLE_SIZE:], raw) for key, raw in stored]
    shop.ask("DROP TABLE shop.orders")

    life = wait(begin(nodes[0], Begin(schema, [], claim="run"))).tables["shop.orders"].life
    put = Put("shop.orders", records, life=life)
    with pytest.MonkeyPatch.context() as patch:
        held = []
        patch.setattr(nodes[1].programs, "run", lambda *call: held.append(("programs", call)))
        patch.setattr(
            nodes[1].transactions, "run_in_group", lambda *call: held.append(("", call))
        )
        late = begin(nodes[1], put)
        shop.world.run(100)
    assert held
    assert wait(begin(nodes[0], put)) == Outcome(written=partitions)
    wait(begin(nodes[0], ChangeClaims("set", {"shop.orders": life}, "")))
    for text in dict.fromkeys(map(deletion.format, range(partitions))):
        shop.ask(text)

    for kind, call in held:
        (nodes[1].programs.run if kind else nodes[1].transactions.run_in_group)(*call)
    outcome = wait(late)
    assert shop.numbers_in("SELECT p FROM shop.orders") == []
    assert outcome == Outcome(kept=partitions)
