"""Under test: many simultaneous truncations wait for their turns before they pause their tables."""

import pytest

from anel.coordinator import truncate
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.protocol import wire
from anel.errors import Overloaded
from anel.runtime.host.cql_backend import CqlNode
from anel.simulation.world import Weather
from tests.kit.redis_doors import Doors
from tests.kit.ring import WholeRing
from tests.unit.doors.cql.fake_node import FakeConnection


def truncate_at_once(count, through):
    whole = WholeRing(3, rows=1)
    outcomes = []
    for number in range(count):
        node = whole.node(number % through)
        node.coordinator.truncate(whole.ring.plain_table(node), outcomes.append)
    assert whole.world.run(40_000, lambda: len(outcomes) == count)
    return outcomes


@pytest.mark.parametrize("through", [1, 3])
def test_more_truncations_than_fit_into_one_deadline_all_succeed(monkeypatch, through):
    monkeypatch.setattr(truncate, "FENCE_MS", 500)
    assert truncate_at_once(150, through) == [None] * 150


def ring_with_a_queue(count):
    """Return a slow ring whose node 0 has queued truncations of another table, and their outcomes."""
    ring, outcomes = Doors(), []
    ring.ring.create_plain_table()
    ring.world.weather = Weather(delay_ms_min=40, delay_ms_max=40)
    node = ring.node(0)
    for _ in range(count):
        node.coordinator.truncate(ring.ring.plain_table(node), outcomes.append)
    return ring, outcomes


def test_a_truncation_is_refused_before_a_driver_gives_up_on_it():
    ring, outcomes = ring_with_a_queue(150)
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
