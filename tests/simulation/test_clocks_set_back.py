"""Work that a dead node left while all clocks were ahead is taken over once they are right."""

import pytest

from anel.doors.aws.sqs import commands
from anel.programs.transactions.steps import Commit, Finish, TakeLock
from anel.simulation.storms.redis_storm import unfinished
from anel.simulation.workloads.client_flows import Try
from tests.kit.redis_doors import SpreadDoors
from tests.simulation import kafka_scenario, test_queue_bugs
from tests.simulation.test_index_gaps import quiet  # noqa: F401 - A fixture.

DAY_US = 86_400_000_000
TAKEOVER_MS = 8_000


def set_clocks(ring, skew_us):
    for machine in ring.machines:
        ring.skew(machine.index, skew_us)


@pytest.mark.parametrize("ahead_us", [DAY_US, 25_000_000])
@pytest.mark.parametrize(
    ("held", "key", "for_ms", "value"),
    [(Commit, None, 80, None), (Finish, None, 80, "1"), (TakeLock, "b", 700, None)],
)
def test_the_locks_of_a_dead_coordinator_are_released(ahead_us, held, key, for_ms, value):
    doors = SpreadDoors()
    set_clocks(doors.ring, ahead_us)
    # An attempt that waits for a lock renews its lease, which its record then has.
    doors.hold(0, held, key)
    doors.begin(0, "MULTI", "INCR a", "INCR b", "EXEC", settle_ms=for_ms)
    assert unfinished(doors.ring)
    doors.ring.crash(doors.indexes[0])
    set_clocks(doors.ring, 0)
    assert doors.world.run(TAKEOVER_MS, lambda: not unfinished(doors.ring))
    assert doors.ask(1, "MGET a b") == [value, value]


def test_live_transactions_keep_their_locks_while_timestamps_lead():
    doors = SpreadDoors()
    set_clocks(doors.ring, DAY_US)
    doors.ask(0, "MSET a 0 b 0")
    set_clocks(doors.ring, 0)
    for _ in range(20):
        commit = doors.hold(0, Commit)
        pending = doors.begin(0, "MULTI", "INCR a", "INCR b", "EXEC", settle_ms=200)
        commit.open()
        pending.reply()
    assert sum(doors.node(index).transactions.counters.recovered for index in range(3)) == 0


async def producer_vanishes(run):
    await run.write(run.producer("id"), kafka_scenario.FIRST)


async def node_dies_before_the_markers(run):
    producer = run.producer("id")
    await run.write(producer, kafka_scenario.FIRST, kafka_scenario.SECOND)
    run.die_before("close_in_log")
    run.tries = [Try(0, timeout_ms=200)]
    await producer.end_transaction(commits=True)


@pytest.mark.parametrize("scenario", [producer_vanishes, node_dies_before_the_markers])
def test_an_abandoned_kafka_transaction_ends(scenario, monkeypatch):
    async def while_ahead(run):
        set_clocks(run.ring, DAY_US)
        await scenario(run)

    assert kafka_scenario.Scenario(while_ahead, monkeypatch).run().complaints == []


def test_a_dead_letter_whose_mover_died_arrives(monkeypatch):
    async def while_ahead(run):
        set_clocks(run.ring, DAY_US)
        await run.use_up_a_message()
        run.die_before(commands.Send)
        await run.receive("orders", 1, 0, [Try(0, timeout_ms=200)])

    assert test_queue_bugs.Scenario(while_ahead, monkeypatch).run().complaints == []
