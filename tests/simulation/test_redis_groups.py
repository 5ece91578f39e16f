"""Redis moves into one Raft group and out of it, and the rest of the ring knows where it is."""

from functools import partial

import pytest

from anel.data.replication import by_datacenter, simple
from anel.data.schema.schema import REDIS, REDIS_TABLE_ID
from anel.doors.http.backend import RingQuestion
from anel.errors import InvalidRequest, NotReady
from anel.limits import DISK_HEADROOM_BYTES, KIB
from anel.node.health.verdict import State
from anel.node.validator import Plan, validate_plan
from anel.ring.healed import is_only_healing
from anel.ring.placement import grown, has_one_redis_group, redis_placement, spread_anew
from anel.ring.ring_view import Location, Placed
from anel.runtime.admin.redis_groups import redis_report
from anel.runtime.admin.ring_orders import plan_ring
from anel.simulation.ring import SimulatedRing, view_of
from anel.simulation.workloads.clients import Clients
from anel.simulation.workloads.redis_logs import ANNOUNCE
from anel.simulation.world import World
from tests.kit.redis_doors import SpreadDoors
from tests.kit.ring import QUORUM, WAIT_MS, WholeRing, hold_up_handovers
from tests.unit.node.test_disk_space import FULL, NOTHING, Disks

KEYS, VALUE = [f"key{number}" for number in range(60)], "v" * (16 * KIB)
REDIS_BYTES = len(KEYS) * len(VALUE)
SCRIPT = ["EVAL", ANNOUNCE, 8, *"abcdefgh", "channel"]


class Ring(SpreadDoors):
    """A ring with a Redis door on every node, and disks whose free space a test sets."""

    def __init__(self, nodes=5):
        self.disks = Disks()
        options = {"group_layout": "per-set", "bundles": True, "parts": self.disks.parts}
        super().__init__(ring={"nodes": nodes, "vnodes": 1, **options})
        self.all = range(nodes)
        self.doors += map(self._open, self.all[3:])
        self.ask(0, *(f"SET {key} {VALUE}" for key in KEYS))
        self.world.run(2_000)

    def request(self, question):
        outcomes = []
        question(outcomes.append)
        assert self.world.run(WAIT_MS, lambda: bool(outcomes))
        return outcomes[0]

    def begin_move(self, is_one, through=0):
        return self.request(partial(self.node(through).change_requests.group_redis, is_one))

    def move(self, is_one):
        assert self.begin_move(is_one) is None
        self.settle()

    def settle(self):
        self.world.run(500)
        nodes = [each.node for each in self.ring.living()]
        assert self.world.run(
            WAIT_MS,
            lambda: all(not it.ring.view.change and it.unowned_rows.is_clean for it in nodes),
        )

    def holders(self):
        return [it for it in self.all if self.node(it).store.summary(REDIS_TABLE_ID).rows]

    def has_all_keys(self):
        return self.ask(0, ["MGET", *KEYS]) == [VALUE] * len(KEYS)

    def scripts_with_locks(self):
        """Run a script through every node, and return how many took locks."""
        counters = [self.node(it).transactions.counters for it in self.all]
        before = sum(each.committed for each in counters)
        for through in self.all:
            assert self.ask(through, SCRIPT)[0].isdigit()
        return sum(each.committed for each in counters) - before

    def leave_free(self, size_bytes):
        self.disks.leave_free(self, *[size_bytes] * len(self.all))
        self.world.run(25_000)  # The nodes sample their rows, and gossip the sizes.


def test_scripts_take_no_locks_through_any_node_while_redis_has_one_group():
    ring = Ring()
    assert ring.scripts_with_locks() == 5
    ring.move(True)
    assert (ring.scripts_with_locks(), len(ring.holders()), ring.has_all_keys()) == (0, 3, True)
    assert {ring.ask(it, "DBSIZE") for it in ring.all} == {str(len(KEYS) + 8)}
    ring.move(False)
    assert (ring.scripts_with_locks(), len(ring.holders()), ring.has_all_keys()) == (5, 5, True)


def test_no_node_counts_on_one_leader_during_a_move_which_can_be_reversed(monkeypatch):
    ring = Ring()
    hold_up_handovers(monkeypatch)
    assert ring.begin_move(True) is None
    ring.world.run(1_000)
    assert not any(ring.node(it).leadership.has_one_group(REDIS_TABLE_ID) for it in ring.all)
    assert ring.begin_move(False) is None
    assert ring.node(0).ring.view.change.what == "Redis moves to all nodes"
    monkeypatch.undo()
    ring.settle()
    assert (len(ring.holders()), ring.has_all_keys()) == (5, True)


def test_another_number_of_copies_keeps_the_one_group():
    ring = Ring()
    ring.move(True)
    schema = ring.node(0).schema
    assert ring.request(lambda done: schema.alter_keyspace(REDIS, 4, done=done)) is None
    ring.settle()
    assert (ring.scripts_with_locks(), len(ring.holders())) == (0, 4)
    assert schema.keyspace(REDIS).replication.options() == simple(4).options()


def test_pipelined_reads_share_a_program_at_a_node_without_the_only_copy():
    ring = Ring(3)
    ring.move(True)
    schema = ring.node(0).schema
    assert ring.request(lambda done: schema.alter_keyspace(REDIS, 1, done=done)) is None
    ring.settle()
    outside = next(it for it in ring.all if it not in ring.holders())
    begun = ring.node(outside).coordinator.services.permits.begun
    before = begun["reads"]
    replies = ring.pipe(outside, *(f"STRLEN {key}" for key in KEYS)).replies()
    assert (replies, begun["reads"] - before) == ([str(len(VALUE))] * len(KEYS), 1)


def test_a_ring_that_is_founded_with_one_group_grows_in_it(monkeypatch):
    world = World(3)
    ring = SimulatedRing(world, 1, group_layout="per-set")
    ring.own_settings = lambda machine: {
        "replication": None,
        "redis_groups": "many" if machine.index else "one",
    }
    ring.start_all()
    for _ in range(3):
        ring.add()
    founder = ring.machines[0].node
    assert world.run(WAIT_MS, lambda: len(founder.ring.view.members) == 4)
    assert founder.schema.keyspace(REDIS).replication == simple(3).in_one_group()
    assert [it.keyspace for it in founder.ring.view.placed if it.replication.has_one_group] == [
        REDIS
    ]
    world.run(2_000)
    hold_up_handovers(monkeypatch)
    founder.change_requests.group_redis(False, lambda _: None)
    assert world.run(WAIT_MS, lambda: founder.ring.view.change is not None)
    assert not is_only_healing(
        founder.ring.view
    )  # Or a healing's rollback would take it along.


def test_the_setting_changes_no_existing_ring():
    ring = WholeRing(3, rows=0)
    ring.ring.own_settings = lambda _: {"redis_groups": "one"}
    ring.lose_power(0, 1, 2)
    ring.start(0, 1, 2)
    ring.ring.add()
    ring.becomes(0, 1, 2, 3)
    assert not has_one_redis_group(ring.node(0).ring.view.placed)


def test_the_one_group_follows_the_ring_into_new_datacenters():
    members = view_of(World(1), 6, 1, locations=[Location(it) for it in "aaabcc"]).members
    placed = (Placed(REDIS, 0, simple(3).in_one_group(), grows=True),)
    wanted = by_datacenter({"a": 1, "b": 1, "c": 1}).in_one_group()
    assert redis_placement(grown(placed, members, members[:3])) == wanted
    assert redis_placement(spread := spread_anew(placed, members)) == wanted
    assert spread_anew(spread, members) == spread


def test_a_move_needs_every_node_up():
    ring = WholeRing(3, rows=0)
    ring.ring.crash(2)
    assert ring.world.run(WAIT_MS, lambda: bool(ring.node(0).membership.dead))
    refusal = ring.outcome(partial(ring.node(0).change_requests.group_redis, True))
    assert isinstance(refusal, NotReady)
    assert ring.node(0).ring.epoch == 1


def test_a_move_that_would_not_fit_is_refused_although_most_rows_are_small_ones():
    ring = Ring()
    ring.ring.create_plain_table()
    clients = Clients(ring.ring)
    for number in range(400):
        clients.write(ring.ring.machines[0], b"%d" % number, QUORUM)
        ring.world.run(2)
    ring.leave_free(DISK_HEADROOM_BYTES + REDIS_BYTES // 3)
    for through in ring.all:
        refusal = ring.begin_move(True, through)
        assert isinstance(refusal, InvalidRequest)
        assert "It would hold all of Redis" in refusal.text
    assert ring.node(0).ring.epoch == 1
    ring.leave_free(DISK_HEADROOM_BYTES + 3 * REDIS_BYTES)
    ring.move(True)


def test_every_node_knows_what_a_new_replica_of_the_one_group_must_hold():
    ring = Ring()
    ring.move(True)
    ring.leave_free(DISK_HEADROOM_BYTES + REDIS_BYTES // 2)
    holder = ring.ids[ring.holders()[0]]
    for node in map(ring.node, ring.all):
        plan = plan_ring(node, RingQuestion("leave", [holder.hex()]))
        assert plan.moved_bytes == pytest.approx(REDIS_BYTES, rel=0.1)
        plan = plan_ring(node, RingQuestion("redis_many"))
        assert plan.moved_bytes == pytest.approx(
            3 * REDIS_BYTES * plan.moved_percent / 100, rel=0.1
        )
        assert "--redis-groups many" in validate_plan(node, Plan((holder,))).remedy


def test_spreading_redis_needs_room_too():
    ring = Ring()
    ring.move(True)
    ring.leave_free(DISK_HEADROOM_BYTES // 2 + REDIS_BYTES // 8)
    assert "would get about" in ring.begin_move(False).text


def test_room_is_judged_by_the_copies_that_a_keyspace_has_now():
    ring = Ring()
    schema = ring.node(0).schema

    def alter(copies):
        return ring.request(lambda done: schema.alter_keyspace(REDIS, copies, done=done))

    assert alter(1) is None
    ring.settle()
    ring.leave_free(DISK_HEADROOM_BYTES // 2 + REDIS_BYTES // 8)
    assert "would get about" in alter(3).text  # As many as its definition has.


@pytest.mark.parametrize("free_bytes", [FULL, NOTHING], ids=["full", "exhausted"])
def test_full_replicas_of_the_one_group_are_advised_to_spread_it_and_can(free_bytes):
    ring = Ring()
    ring.move(True)
    ring.disks.free |= {ring.ids[each]: free_bytes for each in ring.holders()}
    ring.world.run(10_000)
    assert "--redis-groups many" in ring.node(0).health.findings()[0].remedy
    ring.move(False)
    assert (len(ring.holders()), ring.has_all_keys()) == (5, True)


def test_only_the_join_that_would_split_redis_is_warned_of():
    ring, join = Ring(3), RingQuestion("join")
    assert plan_ring(ring.node(0), join).splits_redis
    ring.move(True)
    assert not plan_ring(ring.node(0), join).splits_redis
    assert not plan_ring(Ring(4).node(0), join).splits_redis


def test_frequent_locks_give_a_hint_for_a_while_and_the_ring_stays_well():
    ring = Ring(4)
    node = ring.node(0)
    for number in range(40):
        assert number > 20 or not redis_report(node).hint
        ring.ask(0, SCRIPT)
    ring.world.run(10_000)
    assert "--redis-groups one" in redis_report(node).hint
    assert node.health.verdict().state is State.WELL
    ring.world.run(60_000)
    assert not redis_report(node).hint
