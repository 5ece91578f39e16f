"""Under test: every healing ends or is rolled back, and leaves the ring no worse (CORRECTNESS 32).

`python -m tools.soak endings --seeds 1000` plays many more storms, and counts what they did.
"""

from dataclasses import replace
from functools import partial

import pytest

from anel.env import short
from anel.limits import KIB, MIB
from anel.node import healing_watch
from anel.node.disk_space import DiskSpace, Level, Space
from anel.node.healing import Healing
from anel.node.healing_watch import HealingWatch
from anel.raft.ranges.lost_ranges import LostRanges
from anel.ring.healed import going_out, is_healing
from anel.ring.obstacle import Cause
from anel.simulation.workloads.cql_clients import CqlClients
from tests.kit.ring import QUORUM, WAIT_MS, hold_up_changes
from tests.process.kit.evidence import by_length
from tests.simulation.seeds import seeds
from tests.simulation.storms import ending_storm as storms
from tests.simulation.storms.ending_script import Moment, Trouble, ending_script
from tests.simulation.storms.ending_storm import EndingStorm, ending_storm
from tests.simulation.test_healing import HEAL_MS, HealingRing

FOUND_BUGS = (
    182,  # An exhausted node kept a table's unowned rows, while another table's waited for room.
    840,  # A handover needed an exhausted node's acknowledgement, and waited for ever.
)
TRIES = 8  # Most seeds catch each planted bug, and a test ends with the first that does.
ONE_TOKEN = {"vnodes": 1}  # Idle groups would be most of the cost.
ROOMY = Space(Level.ROOMY, 10 * MIB, 900 * MIB, 64 * MIB, 0, -1, 0)
FULL = Space(Level.FULL, 100 * MIB, 60 * MIB, 64 * MIB, 0, -1, 0)


@pytest.mark.parametrize("seed", [*seeds(by_length(1, 200)), *FOUND_BUGS])
def test_a_troubled_healing_ends_or_is_rolled_back(seed):
    assert ending_storm(seed).run().complaints == []


def aimed(seed, *troubles):
    """Return the verdict on some troubles in a ring of four, whose dead node stays away."""
    script = ending_script(seed)
    plain = {"round_trip_ms": 30, "returns": False, "waits_in_full": False}
    options = replace(script.options, nodes=4, anti_entropy=True)
    script = replace(script, options=options, layout=(4,), troubles=troubles, **plain)
    return EndingStorm(script).run()


def is_caught(sign, *troubles):
    return any(
        sign in each for seed in range(TRIES) for each in aimed(seed, *troubles).complaints
    )


def test_a_healing_that_is_judged_only_at_its_start_is_caught(monkeypatch):
    monkeypatch.setattr(storms, "LIVENESS_MS", 30_000)
    monkeypatch.setattr(HealingWatch, "beat", lambda _: None)
    assert is_caught("healing does not end", (Moment.GOING_OUT, Trouble.LARGE_PARTITION))


def test_a_false_forecast_is_caught(monkeypatch):
    monkeypatch.setattr(Healing, "forecast", lambda *_: None)
    assert is_caught("against its forecast", (Moment.BEFORE, Trouble.FULL_DISK))


@pytest.mark.parametrize("seed", [0, 3], ids=["plain", "serial"])
def test_a_receiver_gets_its_room_back_although_the_dead_node_stays_away(seed):
    verdict = aimed(seed, (Moment.GOING_OUT, Trouble.LARGE_PARTITION))
    assert (verdict.complaints, verdict.counts["healings rolled back"]) == ([], 1)


def test_a_member_that_never_hears_of_a_dropped_range_is_caught(monkeypatch):
    monkeypatch.setattr(LostRanges, "_outrun", lambda _: [])
    # The seed only chooses the ring and a serial table. The order of messages does not matter.
    complaints = aimed(3, (Moment.GOING_OUT, Trouble.LARGE_PARTITION)).complaints
    assert "has filled the disk" in complaints[0]


class Spaces(dict):
    """What each node gossips about its disk, by machine."""

    def __init__(self, town, monkeypatch):
        monkeypatch.setattr(DiskSpace, "of", lambda _, it: self.get(town.ids.index(it), ROOMY))


def begin_healing(town, held):
    """Let the last machine die, and keep its healing from ending until `held` is undone."""
    hold_up_changes(held)
    town.ring.crash(len(town.ids) - 1)
    assert town.world.run(WAIT_MS, lambda: is_healing(town.first.ring.view))


def stops_healing(town):
    return town.world.run(2 * WAIT_MS, lambda: not is_healing(town.first.ring.view))


@pytest.fixture
def held():
    with pytest.MonkeyPatch.context() as patch:
        yield patch


def test_healing_does_not_begin_where_it_would_stop_writes(monkeypatch):
    town = HealingRing(4, layout=ONE_TOKEN)
    Spaces(town, monkeypatch)[0] = ROOMY._replace(free_bytes=ROOMY.headroom_bytes + KIB)
    obstacle = town.first.healing.forecast(town.ids[3])
    assert (obstacle.cause, obstacle.nodes) == (Cause.NO_ROOM, (town.ids[0],))


def test_what_three_replicas_hold_beyond_their_share_may_be_one_partition(monkeypatch):
    town = HealingRing(4, layout=ONE_TOKEN)
    spaces = Spaces(town, monkeypatch)
    spaces |= dict.fromkeys([1, 2, 3], ROOMY._replace(used_bytes=110 * MIB))
    spaces[0] = ROOMY._replace(free_bytes=ROOMY.headroom_bytes + 80 * MIB)
    assert town.first.healing.forecast(town.ids[3]).cause is Cause.NO_ROOM


def test_a_healing_that_has_filled_a_node_is_repeated_only_once_it_has_more_room(
    monkeypatch, held
):
    town = HealingRing(4, layout=ONE_TOKEN)
    spaces = Spaces(town, monkeypatch)
    spaces[0] = before = ROOMY._replace(free_bytes=150 * MIB)
    begin_healing(town, held)
    town.world.run(1_000)
    spaces[0] = FULL
    held.undo()
    assert stops_healing(town)
    town.world.run(1_000)
    spaces[0] = before
    town.world.run(2 * HEAL_MS)
    assert (town.out(), town.first.ring_changes.begun) == (set(), 1)
    spaces[0] = ROOMY
    town.has_out(3)
    town.is_whole()


@pytest.mark.parametrize("copies", [1, 4])
def test_a_healing_is_rolled_back_for_a_keyspace_that_appears_meanwhile(
    copies, monkeypatch, held
):
    monkeypatch.setattr(healing_watch, "BLOCKED_S", 2)
    monkeypatch.setattr(healing_watch, "HARMFUL_S", 2)
    town = HealingRing(4, layout=ONE_TOKEN)
    begin_healing(town, held)
    cql = CqlClients(town.ring, QUORUM)
    replication = f"{{'class': 'SimpleStrategy', 'replication_factor': {copies}}}"
    for statement in (
        f"CREATE KEYSPACE new WITH replication = {replication}",
        "CREATE TABLE new.t (p int PRIMARY KEY)",
    ):
        town.outcome(partial(cql.run, town.ring.machines[0], statement))
    held.undo()
    assert stops_healing(town)
    assert town.first.ring.view.out == ()
    assert town.first.healing.outlook().obstacle.keyspace == "new"
    town.counts()


@pytest.mark.parametrize("is_chain", [False, True])
def test_a_new_machine_joins_a_healing_that_lacks_room_and_outlasts_its_rollback(
    is_chain, monkeypatch, held
):
    monkeypatch.setattr(healing_watch, "HARMFUL_S", 4)
    town = HealingRing(4, layout={"is_chain": is_chain, "vnodes": 1})
    spaces = Spaces(town, monkeypatch)
    begin_healing(town, held)
    spaces[0] = FULL
    newcomer = town.ring.machines[town.ring.add()]
    assert town.world.run(WAIT_MS, lambda: newcomer.serves)
    assert going_out(town.first.ring.view)
    spaces[4] = FULL  # Whichever rows the first node still gets, some receiver lacks room.
    assert stops_healing(town)
    assert town.first.ring.view.change.what == f"node {short(town.ids[4])} joins"
    town.ring.start(3)
    spaces.clear()
    held.undo()
    town.becomes(0, 1, 2, 3, 4)
    town.is_whole()


def test_a_new_machine_joins_a_removal_that_has_filled_the_disks(monkeypatch, held):
    town = HealingRing(4, layout=ONE_TOKEN, settings={"heal_after_s": 0})
    town.ring.crash(3)
    assert town.world.run(WAIT_MS, lambda: town.ids[3] in town.first.membership.dead)
    hold_up_changes(held)
    town.ask(lambda done: town.first.change_requests.remove(town.ids[3], done))
    spaces = Spaces(town, monkeypatch)
    spaces |= dict.fromkeys(range(3), FULL._replace(free_bytes=0))
    newcomer = town.ring.machines[town.ring.add(capacity=0.25)]
    assert town.world.run(WAIT_MS, lambda: newcomer.serves), newcomer.node.refused
