"""Under test: many simultaneous truncations wait for their turns before they pause their tables."""

import pytest

from anel.coordinator import truncate
from anel.data.schema.schema_state import TableDefinition
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.protocol import wire
from anel.errors import Overloaded
from anel.runtime.host.cql_backend import CqlNode
from anel.simulation.ring import PLAIN
from anel.simulation.world import Weather
from tests.kit.redis_doors import Doors
from tests.kit.ring import WholeRing
from tests.unit.doors.cql.fake_node import FakeConnection


def create_tables(ring, count):
    """Create plain tables in a simulated ring, and return them."""
    ring.create_plain_table()
    node, names = ring.living()[0].node, [f"t{number}" for number in range(count)]
    keyspace, definition = PLAIN, TableDefinition(ring.plain_table(node).columns)

    def create(schema, stamp):
        for name in names:
            schema = schema.create_table(keyspace, name, definition, stamp)
        return schema

    outcomes = []
    node.schema.change("create tables", create, outcomes.append)
    assert ring.world.run(5_000, lambda: outcomes == [None] and ring.has_one_schema())
    return [node.schema.table(keyspace, name) for name in names]


@pytest.mark.parametrize("through", [1, 3])
def test_more_truncations_than_fit_into_one_deadline_all_succeed(monkeypatch, through):
    monkeypatch.setattr(truncate, "FENCE_MS", 500)
    whole, outcomes = WholeRing(3, rows=1), []
    tables = create_tables(whole.ring, 150 // through)
    for table in tables:
        for index in range(through):
            whole.node(index).coordinator.truncate(table, outcomes.append)
    assert whole.world.run(40_000, lambda: len(outcomes) == 150)
    assert outcomes == [None] * 150


def ring_with_a_queue(count):
    """Return a slow ring whose node 0 has queued truncations of other tables, and their outcomes."""
    ring, outcomes = Doors(), []
    tables = create_tables(ring.ring, count)
    ring.world.weather = Weather(delay_ms_min=40, delay_ms_max=40)
    for table in tables:
        ring.node(0).coordinator.truncate(table, outcomes.append)
    return ring, outcomes


def test_simultaneous_flushes_between_sites_all_succeed():
    ring, _ = ring_with_a_queue(0)
    flushes = [ring.pipe(0, "FLUSHALL") for _ in range(150)]
    assert [each.reply() for each in flushes] == ["OK"] * 150


def test_a_truncation_shares_only_a_run_that_begins_after_it_and_has_its_target():
    ring, runs, outcomes = Doors(), [], []
    queue = truncate.TruncateQueue(ring.node(0).env)
    whole, sparing = truncate.Target(b"table", ()), truncate.Target(b"table", (b"other",))
    for number, target in enumerate([whole, whole, whole, sparing, whole]):
        queue.enter(target, runs.append, lambda _, at=number: outcomes.append(at), bool)
    ended = []
    while runs:
        runs.pop(0)(None)
        ring.world.run(1)
        ended.append(outcomes.copy())
        outcomes.clear()
    assert ended == [[0], [1], [2, 4], [3]]


def test_flushdb_deletes_key_by_key_if_its_truncation_is_refused(monkeypatch):
    monkeypatch.setattr(truncate, "_WAIT_MS_MAX", -1)  # Every truncation has waited too long.
    ring = Doors()
    assert "too many truncations" in str(ring.ask(0, "SET earlier v", "FLUSHALL"))
    assert ring.begin(0, "FLUSHDB", "DBSIZE").replies() == ["OK", "0"]


def test_a_truncation_is_refused_before_a_driver_gives_up_on_it():
    ring, outcomes = ring_with_a_queue(80)
    flush = ring.begin(0, "FLUSHALL", settle_ms=10_000)
    ring.ask(1, "SET later kept")
    reply = flush.reply(30_000)
    assert ring.ask(1, "GET later") == "kept"
    assert "nothing was done" in str(reply)
    assert {type(each) for each in outcomes} == {type(None), Overloaded}


@pytest.mark.parametrize("command", ["FLUSHALL", "FLUSHDB"])
def test_a_queued_flush_is_dropped_if_its_client_has_left(command):
    ring, _ = ring_with_a_queue(20)
    flush = ring.begin(0, command, "SET later overwritten", settle_ms=1_000)
    flush.client.has_left = True
    flush.client.session.input_ended()
    ring.ask(1, "SET later kept")
    ring.world.run(6_000)
    assert ring.ask(1, "GET later") == "kept"


@pytest.mark.parametrize(("closes", "value"), [(True, "v"), (False, None)])
def test_a_queued_truncate_is_dropped_if_its_connection_closes(closes, value):
    ring, _ = ring_with_a_queue(20)
    node, logins = ring.node(0), ring.doors[0].users.logins
    client = FakeConnection(door=CqlDoor(CqlNode(node, node.env, "ring", logins)))
    client.start()
    client.send(client.envelope(wire.QUERY, client.query("TRUNCATE redis.data")))
    ring.world.run(1_000)
    if closes:
        client.session.closed()
    ring.ask(1, "SET later v")
    ring.world.run(6_000)
    assert ring.ask(1, "GET later") == value


def test_a_queued_flush_that_awaits_no_reply_is_not_dropped():
    ring, _ = ring_with_a_queue(20)
    ring.ask(1, "SET earlier v")
    ring.begin(0, "CLIENT REPLY OFF", "FLUSHALL").client.has_left = True
    ring.world.run(6_000)
    assert ring.ask(1, "DBSIZE") == "0"
