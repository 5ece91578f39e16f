"""Under test: what operators and clients are told while a node goes out and returns."""

from functools import partial

import pytest
from msgspec.structs import replace

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import Call
from anel.doors.kafka.cluster import Cluster
from anel.errors import AnelError
from anel.node.health import forecast
from anel.runtime.admin.healing import suspend_healing
from anel.runtime.admin.readiness import Readiness
from anel.runtime.admin.ring_orders import change_ring
from anel.runtime.host.cql_backend import CqlNode
from anel.runtime.leaving import departure_of
from anel.simulation.doors import backend_of
from anel.simulation.ring import view_of
from anel.simulation.workloads import cql_clients
from anel.simulation.world import World
from tests.kit.logins import logins
from tests.kit.ring import WAIT_MS
from tests.unit.runtime.admin.test_admin import ObservedRing

AFTER_S = 20
DEAD = 3
COPIES = (
    "KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}"
)
ONE_COPY = "CREATE " + COPIES % 1


class HealingRing(ObservedRing):
    def __init__(self, nodes=4):
        view = view_of(World(11), nodes)
        # The status tells nodes apart by the beginnings of their ids.
        members = (replace(each, node=each.node[::-1]) for each in view.members)
        super().__init__(nodes, view=replace(view, members=tuple(members)))
        self.ring.own_settings = lambda machine: {
            "heal_after_s": AFTER_S,
            "number": machine.index,
            "doors": tuple((door, f"10.0.0.{machine.index}:1") for door in ("kafka", "cql")),
        }
        self.ring.crash_all()
        self.ring.start_all()
        self.world.run(3_000)

    def until(self, condition):
        assert self.world.run(WAIT_MS, condition)

    def kill(self, index=DEAD):
        self.ring.crash(index)
        self.until(lambda: self.node(0).membership.dead)

    def lose(self):
        self.kill()
        self.until(lambda: all(each.node.ring.view.out for each in self.ring.living()))

    def bring_back(self):
        """Start the dead node, and wait until it knows that it is out."""
        self.ring.start(DEAD)
        self.until(lambda: self.node(DEAD).ring.view.out and not self.node(0).membership.dead)
        self.until(lambda: "release" in self.node(0).membership.endpoint(self.ids[DEAD]).states)

    def run(self, statement):
        """Execute a CQL statement, and return its warnings."""
        calls = []
        clients = cql_clients.CqlClients(self.ring, ConsistencyLevel.QUORUM)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(
                cql_clients, "Call", lambda *a, **k: calls.append(Call(*a, **k)) or calls[0]
            )
            answer = self.outcome(partial(clients.run, self.ring.machines[0], statement))
        assert not isinstance(answer, AnelError)
        self.until(lambda: not self.node(0).ring.view.change)
        return calls[0].warnings

    def suspend(self, seconds):
        return self.outcome(lambda done: suspend_healing(self.node(0), seconds, done))


def test_the_status_follows_a_node_from_its_death_to_its_return(shown):
    ring = HealingRing()
    assert "healing the ring would heal by itself after the loss of any one node" in shown(ring)
    ring.kill()
    assert 0 < ring.status(0).healing.begins_in_seconds <= AFTER_S
    assert "the ring begins to copy the rows of node 3 to other nodes in" in shown(ring)

    ring.until(lambda: ring.node(0).ring.view.out)
    ring.world.run(2_000)
    text = shown(ring)
    assert "is at risk: 3 of 4 nodes up, 1 out" in text
    assert "dead (out)" in text
    assert "`anel remove 3`" in text
    assert "may lack writes" not in text
    assert ring.measured("anel_nodes_out") == {"": 1}

    ring.bring_back()
    text = shown(ring)
    assert "node 3 is back, but still out" in text
    assert "node 3 takes its share again" in text
    assert "leaving" not in text
    ring.until(lambda: ring.node(0).ring.view.change)
    assert ring.status(0).nodes[DEAD].state == "joining"
    ring.becomes(0, 1, 2, 3)
    assert "is well: 4 of 4 nodes up, epoch" in shown(ring)


def test_a_suspension_is_shown_by_every_node_and_ends_by_itself(shown):
    ring = HealingRing()
    until = ring.suspend(3 * AFTER_S)
    ring.kill()
    ring.world.run(1_500 * AFTER_S)
    assert ring.status(1).healing.suspended_until == until
    assert f"healing is suspended until {until}" in shown(ring)
    assert ring.measured("anel_healing_suspended_seconds", 1)[""] > 0
    assert ring.node(0).ring.view.out == ()
    ring.until(lambda: ring.node(0).ring.view.out)
    assert "suspended" not in shown(ring)


def test_a_ring_of_three_says_why_it_does_not_heal(shown):
    ring = HealingRing(3)
    text = shown(ring)
    assert "is well" in text
    forecast = ring.status(0).healing.forecast
    (note,) = forecast.notes
    assert note.startswith("with three nodes, a dead node's copies come back")
    assert note in text
    assert "add a node" not in text
    assert forecast.would_heal is False
    assert "add a node" in forecast.losses[0].remedy
    assert ring.measured("anel_would_not_heal") == {"fewer_copies": 1}
    assert ring.run(ONE_COPY) == []  # This keyspace is not what stops healing.
    ring.kill(2)
    assert ring.status(0).healing.cause == "fewer_copies"
    assert ring.status(0).healing.forecast is None
    assert "does not copy the rows of node 2 to other nodes: too few nodes" in shown(ring)
    assert ring.measured("anel_healing_blocked") == {"": 0}
    ring.until(lambda: ring.node(0).healing.obstacle)
    assert ring.measured("anel_healing_blocked") == {"": 1}


def test_a_keyspace_that_stops_healing_is_warned_of_at_each_step(shown):
    ring = HealingRing()
    (warning,) = ring.run(ONE_COPY)
    assert "shop stops the whole ring from healing once it has a table" in warning
    assert ring.status(0).healing.forecast.would_heal
    (warning,) = ring.run("CREATE TABLE shop.a (k int PRIMARY KEY)")
    assert "shop stops the whole ring from healing. After" in warning
    assert ring.run("CREATE TABLE shop.b (k int PRIMARY KEY)") == []
    losses = ring.status(0).healing.forecast.losses
    assert [(each.cause, each.keyspace) for each in losses] == [("quorum_writes", "shop")] * 4
    assert "To change that, give the keyspace 3 copies" in shown(ring)
    assert ring.run("ALTER " + COPIES % 3) == []
    assert ring.status(0).healing.forecast.would_heal
    assert ring.measured("anel_would_not_heal") == {"": 0}
    assert "once it has conditional writes" in ring.run("ALTER " + COPIES % 2)[0]


def test_an_empty_keyspace_does_not_make_a_ring_fail():
    ring = HealingRing()
    ring.run(ONE_COPY)
    ring.lose()
    health = ring.status(0).health
    assert health.state == "at risk"
    assert health.effect.startswith("all keys still have a spare copy, but node 3 is down and")


def test_a_large_ring_judges_one_loss_for_each_question_and_keeps_it(monkeypatch, gathered):
    ring, judged, validate_plan = HealingRing(), [], forecast.validate_plan
    monkeypatch.setattr(forecast, "SMALL_RING", 3)
    monkeypatch.setattr(
        forecast, "validate_plan", lambda *it: judged.append(it[1].going) or validate_plan(*it)
    )
    for _ in range(3):
        ring.measured("anel_would_not_heal", 2)
    assert judged == [(ring.ids[2],)]
    assert gathered(ring)["healing"]["forecast"]["would_heal"]
    assert len(judged) == 5
    known = [ring.status(0).healing.forecast.would_heal for _ in range(4)]
    assert (known, len(judged)) == ([None, None, True, True], 8)
    ring.world.run(61_000)
    assert ring.status(0).healing.forecast.would_heal
    assert len(judged) == 9


def test_a_node_that_is_out_can_leave():
    ring = HealingRing()
    ring.lose()
    ring.bring_back()
    node = ring.node(DEAD)
    assert not departure_of(node, "here").is_wanted  # If it were removed now.
    answer = ring.outcome(lambda done: change_ring(node, "leave", ring.ids[DEAD].hex(), done))
    assert not isinstance(answer, AnelError)
    ring.becomes(0, 1, 2)
    assert departure_of(node, "here").is_wanted


def test_a_rolling_restart_does_not_wait_for_the_return_of_a_node_that_is_out(monkeypatch):
    ring = HealingRing()
    ring.lose()
    monkeypatch.setattr("anel.node.healing.Healing._may_return", lambda _: False)
    ring.bring_back()
    readiness = Readiness(ring.node(DEAD), lambda: True)
    assert any(ring.world.run(500) and not readiness.lacks() for _ in range(60))


def test_clients_are_sent_only_to_nodes_with_tokens_but_kafka_remembers_the_others():
    ring = HealingRing()
    backend = CqlNode(ring.node(0), ring.ring.machines[0].env, "c", logins())
    events = []
    backend.when_node_changed.append(lambda facts, what: events.append((facts.node, what)))
    ring.lose()
    assert backend.dead_nodes == []
    brokers = Cluster(backend_of(ring.node(0)), ("", 0))
    assert [each.id for each in brokers.brokers] == [0, 1, 2]
    assert [each.id for each in brokers.known] == [0, 1, 2, 3]
    ring.bring_back()
    assert len(backend.peer_facts()) == 2
    ring.until(lambda: len(backend.peer_facts()) == 3)
    assert events == [(ring.ids[DEAD], what) for what in ("down", "left", "joined")]


def test_a_different_schema_is_reported_only_when_it_lasts():
    ring = HealingRing()

    def differing():
        return [line for line in ring.status(0).behind if "different schema" in line]

    ring.kill(DEAD)
    ring.run("CREATE " + COPIES % 3)
    assert not differing()
    ring.until(differing)
    assert len(differing()) == 1
