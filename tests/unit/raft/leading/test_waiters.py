"""Under test: in which order writes return from each wait at a leader, and that none is left behind.

To notice a changed order, compare `World.digest` of the same seeds before and after. A single node
sends no messages, so its digest shows nothing.
"""

import pytest

from anel.coordinator.fence import Stage, TruncateStep
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.resp.layout import prefix_of_tag
from anel.errors import CorruptData
from anel.programs.growth import CrowdedError
from anel.programs.partitions import HeldError
from anel.programs.transactions import locks
from anel.programs.transactions.steps import Finish
from anel.raft.leading import waiters
from anel.raft.messages import ClientRequest, Reply
from anel.simulation.workloads.redis_logs import DAWDLE
from tests.kit import bank as banks
from tests.kit.leading import ELEMENTS, Leading


def fence(node, table, stage):
    node.replica.fences.take(TruncateStep(node.ring.epoch, table, b"f", stage), lambda _: None)


# Each of these puts an obstacle before the key `a`. One that does not pass by itself returns its end.


def an_entry(ring):
    sites = {node: site for site, node in enumerate(ring.ids)}
    ring.world.place(sites, ((0, 75, 75), (75, 0, 75), (75, 75, 0)))
    assert ring.world.run(10_000, lambda: ring.lead.in_flight.round_trip_ns > 0)
    ring.push("first", "a")


def a_long_program(ring):
    ring.push("first", "a", *ELEMENTS)


def a_script_batch(ring):
    ring.ask(1, ["EVAL", DAWDLE, 2, "{a}x", "{a}y", "s,", 0])  # This stores its text.
    ring.answers.clear()
    ring.begin(1, ["EVAL", DAWDLE, 2, "{a}x", "{a}y", "s,", 200], settle_ms=0)


def a_lock(ring):
    ring.patch.setattr(locks, "LOCK_WAIT_MS", 1_000)
    gate = ring.hold(2, Finish)
    ring.begin(2, "MSET {a}x 1 other 2")
    assert gate.held
    return gate.open


def a_fence(ring):
    fence(ring.node(0), REDIS_TABLE_ID, Stage.FENCE)
    return lambda: fence(ring.node(0), REDIS_TABLE_ID, Stage.RELEASE)


def a_timer(ring):
    return ring.obstruct("a", CrowdedError("retry after a pause"), for_ever=True).clear


ORDERS = {
    an_entry: ["first", "second", "third", "later"],
    a_long_program: ["first", "second", "third", "later"],
    a_script_batch: ["node 1", "later", "second", "third"],
    a_lock: ["second", "third", "later"],
    a_fence: ["second", "third", "later"],
    a_timer: ["later", "second", "third"],
}


def two_writes_behind(obstacle, monkeypatch):
    ring = Leading(monkeypatch)
    end = obstacle(ring)
    ring.world.run(15)
    ring.push("second", "a")
    ring.push("third", "a")
    ring.world.run(30)
    assert ring.answers == []
    return ring, end


@pytest.mark.parametrize("obstacle", ORDERS)
def test_writes_return_to_their_place_in_the_queue(obstacle, monkeypatch):
    ring, end = two_writes_behind(obstacle, monkeypatch)
    ring.pause_queue(800)  # So that they find a later write there.
    if end is not None:
        end()
    ring.push("later", "z")
    assert ring.order(len(ORDERS[obstacle])) == ORDERS[obstacle]


@pytest.mark.parametrize("obstacle", ORDERS)
def test_a_lost_leadership_sends_waiting_writes_back_to_their_node(obstacle, monkeypatch):
    ring, _ = two_writes_behind(obstacle, monkeypatch)
    ring.member(0).step_down()
    ring.world.run(30)
    waiting = [each for each in ring.answers if each[0] in ("second", "third")]
    assert waiting == [("second", Reply.NOT_LEADER), ("third", Reply.NOT_LEADER)]


@pytest.mark.parametrize("obstacle", [a_script_batch, a_lock, a_fence, a_timer])
def test_waiting_writes_are_routed_again_when_the_groups_ranges_change(obstacle, monkeypatch):
    ring, _ = two_writes_behind(obstacle, monkeypatch)
    monkeypatch.setattr(ring.groups(0), "owner_of", lambda _: None)
    ring.lead.on_ownership_changed()
    ring.world.run(30)
    waiting = [each for each in ring.answers if each[0] in ("second", "third")]
    assert waiting == [("second", Reply.NOT_LEADER), ("third", Reply.NOT_LEADER)]


def test_a_lost_leadership_leaves_the_outcome_of_a_logged_write_unknown(monkeypatch):
    ring, _ = two_writes_behind(an_entry, monkeypatch)
    ring.member(0).step_down()
    assert ("first", Reply.UNKNOWN) in ring.answers


def test_writes_run_in_the_order_of_their_arrival(monkeypatch):
    ring, names = Leading(monkeypatch), ["first", "second", "third"]
    for name, key in zip(names, "aza", strict=True):
        ring.push(name, key)
    assert ring.order(3) == names


def test_no_write_overtakes_a_long_one_that_waits_for_the_log(monkeypatch):
    ring = Leading(monkeypatch)
    ring.push("first", "z")
    ring.push("long", "a", *ELEMENTS)
    ring.push("later", "a")
    assert ring.order(3) == ["first", "long", "later"]


def test_no_write_overtakes_one_that_would_pass_a_reserved_stamp(monkeypatch):
    ring = Leading(monkeypatch)
    ring.ask(0, ["RPUSH", "a", *ELEMENTS])
    ring.begin(1, f"LINSERT a BEFORE {ELEMENTS[-1]} x", settle_ms=15)
    long = ring.lead.long.current
    assert not long.stops_group
    long.is_reserved = True  # Its stamp is earlier than any that is taken from now on.
    ring.push("second", "y")
    ring.push("third", "z")
    assert ring.order(3) == ["node 1", "second", "third"]


def test_no_write_overtakes_one_that_meets_an_entry_in_another_partition(monkeypatch):
    ring = Leading(monkeypatch)
    an_entry(ring)
    ring.world.run(15)
    ring.obstruct("y", HeldError(prefix_of_tag(REDIS_TABLE_ID, b"a"), is_locked=False))
    ring.push("second", "y")
    ring.push("third", "z")
    ring.world.run(60)
    assert len(ring.lead.in_flight.entries) == 1
    assert ring.order(3) == ["first", "second", "third"]


def test_a_fenced_write_goes_behind_those_that_its_entry_had_no_room_for(monkeypatch):
    ring = Leading(monkeypatch)
    monkeypatch.setattr(waiters, "GROUP_ENTRY_PROGRAMS_MAX", 1)
    end = a_fence(ring)
    ring.push("fenced", "a")
    ring.push("later", "z")
    ring.lead.on_tick_end()
    end()
    assert ring.order(2) == ["later", "fenced"]


@pytest.mark.parametrize(
    "error", [CorruptData("a block is damaged"), KeyError("of a lost row")]
)
def test_a_leader_that_finds_its_store_damaged_sends_a_fenced_write_back_too(
    monkeypatch, error
):
    bank = banks.Bank(monkeypatch)
    bank.balance(0)
    prefix, replies = bank.prefix(0), []
    node = next(each for each in map(bank.node, range(3)) if each.groups.owner_of(prefix).lead)

    def meet_damage(*_):
        node.store.found_corrupt = True
        raise error

    node.groups.evaluators[banks.LANGUAGE] = meet_damage
    monkeypatch.setattr(node.groups, "respond", lambda *response: replies.append(response[2]))
    fence(node, bank.records.id, Stage.FENCE)
    for table in (bank.records, bank.accounts):
        program = banks.program(table.id + prefix[len(table.id) :], "add", 1)
        request = ClientRequest((node.clock.now(), 1), 1, False, program)
        node.groups.route(node.groups.self_id, request)
    bank.world.run(5)
    assert replies == [Reply.NOT_LEADER] * 2
