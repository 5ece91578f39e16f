"""Batches that move into parts are neither lost nor left behind (CORRECTNESS 26 and 27).

With ANEL_LONG=1 there are 600 storms. Each scenario must end well as the code is, and badly with its
bug.
"""

from functools import partial

import pytest
from msgspec.structs import replace

from anel.data.schema.schema import KAFKA
from anel.doors.kafka import upkeep
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.logs import keeper, large_appends, moving, parts
from anel.doors.kafka.logs.keeper import Keeper
from anel.doors.kafka.logs.parts import LogParts
from anel.doors.kit.ring import spawn
from anel.errors import Overloaded, Timeout
from anel.flow import Flow, Signal
from anel.simulation.workloads.client_flows import Try
from tests.kit.kafka import batch, first_partition, on_partition
from tests.process.kit.evidence import by_length
from tests.simulation.kafka_scenario import FIRST, Scenario
from tests.simulation.parts_storm import (
    BurstStorm,
    PartsStorm,
    count_all_appends_as_large,
    count_appended_parts,
    hurry,
)
from tests.simulation.storms.backup_storm import backup_storm
from tests.simulation.test_kafka_bugs import name_of, wrap
from tools.soak_courses import COURSES

_MOVED_MS = 3_000  # The first attempt may fail, while the nodes learn of the parts' table.


@pytest.mark.sim
@pytest.mark.parametrize("seed", by_length((1, 2), range(200)))
def test_storms_meet_moves_compaction_and_retention(seed, monkeypatch):
    hurry(monkeypatch)
    verdict = PartsStorm(COURSES["kafka"].options(seed).script()).run()
    assert verdict.complaints == []
    assert verdict.counts["parts"] or verdict.acknowledged < 10


@pytest.mark.sim
@pytest.mark.parametrize("seed", by_length((3, 4), range(200)))
def test_storms_meet_appends_that_are_written_as_parts(seed, monkeypatch):
    hurry(monkeypatch)
    count_all_appends_as_large(monkeypatch)
    assert PartsStorm(COURSES["kafka"].options(seed).script()).run().complaints == []


@pytest.mark.sim
@pytest.mark.parametrize("seed", by_length([1], range(200)))
def test_storms_meet_several_parts_in_one_program(seed, monkeypatch):
    hurry(monkeypatch)
    count_all_appends_as_large(monkeypatch)
    counts = count_appended_parts(monkeypatch)
    verdict = BurstStorm(COURSES["kafka"].options(seed).script()).run()
    assert verdict.complaints == []
    assert seed != 1 or max(counts) > 1  # In a few others, an open transaction is in the way.


@pytest.mark.sim
@pytest.mark.parametrize("seed", by_length([7], range(7, 1_000, 20)))
def test_a_backup_amid_moves_has_every_part_that_its_logs_use(seed, monkeypatch):
    hurry(monkeypatch)
    storm = backup_storm(seed)
    assert storm.topic_settings
    assert storm.run().complaints == []


class PartsScenario(Scenario, PartsStorm):
    def stall_after(self, owner, step):
        """Hold up the first flow that has taken a step; return the signal that lets it go on."""
        original, go_on = getattr(owner, step), Signal()

        async def stalling(*arguments):
            result = await original(*arguments)
            self.patch.setattr(owner, step, original)
            self.stalled = arguments[0]
            await go_on
            return result

        self.patch.setattr(owner, step, stalling)
        return go_on

    async def append(self):
        producer = self.producer()
        await producer.init()
        await producer.produce(FIRST, [self.recorder.new_name("v")])
        await self.wire.sleep(_MOVED_MS)

    async def restart_all(self):
        self.world.schedule(0, self.ring.crash_all)
        self.world.schedule(1, self.ring.start_all)
        await self.wire.sleep(5_000)


async def all_nodes_die_after_the_part_is_written(run):
    run.stall_after(LogParts, "write")
    await run.append()
    await run.restart_all()


async def all_nodes_die_before_the_part_is_written(run):
    async def never(*_):
        await Signal()

    original = LogParts._write
    run.patch.setattr(LogParts, "_write", never)
    await run.append()
    run.patch.setattr(LogParts, "_write", original)
    await run.restart_all()


async def another_pass_sweeps_while_the_mover_stalls(run):
    go_on = run.stall_after(Keeper, "write_parts")
    await run.append()
    await Keeper(run.stalled._ring, run.stalled._key).trim()
    go_on.fire(None)
    await run.wire.sleep(_MOVED_MS)


async def an_aborted_batch_moves(run):
    producer = run.producer("id", 10_000)
    await run.write(producer, FIRST)
    await run.wire.sleep(_MOVED_MS)
    await producer.end_transaction(commits=False)
    await run.wire.sleep(_MOVED_MS)


async def append_as_parts(run):
    """Return a producer whose batches are written as parts, and never moved there."""
    count_all_appends_as_large(run.patch)
    run.patch.setattr(moving, "must_move", lambda _: False)
    producer = run.producer()
    await producer.init()
    for _ in range(4):
        await producer.produce(FIRST, [run.recorder.new_name("v")])
        await run.wire.sleep(_MOVED_MS // 4)
    return producer


async def another_node_takes_the_offset_in_a_part(run):
    producer = await append_as_parts(run)
    go_on = run.stall_after(LogParts, "write")
    run.wire.start(partial(producer.produce, FIRST, [run.recorder.new_name("v")]))
    await run.wire.sleep(100)
    run.patch.setattr(large_appends, "KAFKA_LARGE_BYTES", 1 << 20)
    run.tries = [Try(1)]
    other = run.producer()
    await other.init()
    await other.produce(FIRST, [run.recorder.new_name("v")])
    go_on.fire(None)
    await run.wire.sleep(_MOVED_MS)


async def the_sweeper_gives_up_the_part_of_an_append(run):
    producer = await append_as_parts(run)
    go_on = run.stall_after(LogParts, "write")
    run.wire.start(partial(producer.produce, FIRST, [run.recorder.new_name("v")]))
    await run.wire.sleep(_MOVED_MS)
    go_on.fire(None)
    await run.wire.sleep(_MOVED_MS)


async def a_burst_shares_a_program(run):
    producer, counts = await append_as_parts(run), count_appended_parts(run.patch)
    await producer.pipeline(FIRST, [[run.recorder.new_name("v")] for _ in range(5)])
    assert counts == [1, 4]


async def all_nodes_die_after_a_burst(run):
    async def slowly(original, self, key, name, pieces):
        await self._ring.sleep(30 * name.number)
        await original(self, key, name, pieces)

    producer = await append_as_parts(run)
    wrap(run.patch, LogParts, "_write", slowly)
    await producer.pipeline(FIRST, [[run.recorder.new_name("v")] for _ in range(5)])
    await run.restart_all()


def a_part_stands_for_any_appends(patch):
    def append_parts(log, command):
        for each in command.appends:
            log.append(each, is_in_part=True)
        moving._use(log, [replace(command.parts[0], last_offset=log.head.end - 1)])
        log.head.moved = log.head.end
        return []

    patch.setattr(moving, "append_parts", append_parts)


def only_the_first_part_is_listed(patch):
    wrap(patch, moving, "_use", lambda original, log, written: original(log, written[:1]))


def only_the_first_part_is_awaited(patch):
    async def write(original, self, key, written):
        for each in written[1:]:
            Flow(self._ring.backend, partial(self._write, key, *each))
        await original(self, key, written[:1])

    wrap(patch, LogParts, "write", write)


def the_rows_go_before_the_part_is_stored(patch):
    async def write(self, key, written):
        for each in written:
            Flow(self._ring.backend, partial(self._write, key, *each))

    patch.setattr(LogParts, "write", write)


def reservations_are_forgotten(patch):
    patch.setattr(moving, "_end_reservations", lambda head: head.reserved.clear())


def a_move_needs_no_reservation(patch):
    patch.setattr(moving, "_require_reserved", lambda *_: None)


def parts_know_no_aborts(patch):
    patch.setattr(parts, "_aborts_among", lambda *_: [])


def open_transactions_move(patch):
    def gather(original, log, keeps_newest):
        open_ones, log.head.transactions = log.head.transactions, {}
        reply = original(log, keeps_newest)
        log.head.transactions = open_ones
        return reply

    wrap(patch, moving, "gather", gather)
    patch.setattr(moving, "must_move", lambda head: head.rows_start < head.end)


BUGS = [
    (
        all_nodes_die_before_the_part_is_written,
        the_rows_go_before_the_part_is_stored,
        "no node has",
    ),
    (all_nodes_die_after_the_part_is_written, reservations_are_forgotten, "no log uses"),
    (another_pass_sweeps_while_the_mover_stalls, a_move_needs_no_reservation, "no node has"),
    (the_sweeper_gives_up_the_part_of_an_append, a_move_needs_no_reservation, "no node has"),
    (another_node_takes_the_offset_in_a_part, a_part_stands_for_any_appends, "lost or moved"),
    (a_burst_shares_a_program, only_the_first_part_is_listed, "lost or moved"),
    (all_nodes_die_after_a_burst, only_the_first_part_is_awaited, "no node has"),
    (an_aborted_batch_moves, parts_know_no_aborts, "is read as committed"),
    (an_aborted_batch_moves, open_transactions_move, "is read as committed"),
]


@pytest.mark.parametrize(
    "scenario", dict.fromkeys(scenario for scenario, _, _ in BUGS), ids=name_of
)
def test_a_scenario_ends_well(scenario, monkeypatch):
    run = PartsScenario(scenario, monkeypatch)
    assert run.run().complaints == []
    assert run.counts()["parts"]


@pytest.mark.parametrize(("scenario", "plant", "complaint"), BUGS, ids=name_of)
def test_a_planted_bug_is_caught(scenario, plant, complaint, monkeypatch):
    plant(monkeypatch)
    assert complaint in "\n".join(PartsScenario(scenario, monkeypatch).run().complaints)


def test_an_append_whose_part_fails_is_kept_as_rows_and_reported(monkeypatch, caplog):
    counted = []

    async def fail(_original, self, *_):
        counted.append(self._counts)
        raise Overloaded("no room")

    wrap(monkeypatch, large_appends.LargeAppends, "_write_parts", fail)
    assert PartsScenario(append_as_parts, monkeypatch).run().complaints == []
    assert counted[-1]["anel_kafka_append_part_failures_total"] == len(counted) == 4
    assert "since their part failed" in caplog.text


def test_an_append_whose_outcome_is_unknown_is_not_sent_again_as_rows(monkeypatch):
    answers = []

    async def time_out(original, *arguments):
        await original(*arguments)
        raise Timeout("the answer was lost")

    async def scenario(run):
        async def produce():
            request = {"acks": -1, "topics": on_partition("plain", records=batch(b"v"))}
            *_, response = await run.wire.call(PRODUCE, request, run.tries, [])
            answers.append(first_partition(response)["base_offset"])

        await run.create("plain")
        await append_as_parts(run)
        await produce()
        with monkeypatch.context() as patch:
            wrap(patch, large_appends, "run_command", time_out)
            await produce()
        await produce()

    assert PartsScenario(scenario, monkeypatch).run().complaints == []
    assert answers == [0, -1, 2]


def test_a_part_is_on_a_quorum_of_disks_even_if_no_other_write_waits_for_that(monkeypatch):
    synced = []

    async def scenario(run):
        for machine in run.ring.machines:
            store = machine.store
            store.commit.durability, store.commit.tracks, store.waits = "none", False, False

        async def write(original, *arguments):
            await original(*arguments)
            for machine in run.ring.machines:
                table = machine.node.schema.table(KAFKA, parts.LOG_PARTS).id
                unsynced = (key for changes in machine.store.undo for _, key, _ in changes)
                is_stored = machine.store.summary(table).rows
                synced.append(is_stored and not any(key.startswith(table) for key in unsynced))

        wrap(monkeypatch, LogParts, "write", write)
        await run.append()

    assert PartsScenario(scenario, monkeypatch).run().complaints == []
    assert sum(synced[:3]) >= 2


def test_the_logs_of_a_node_move_in_turn(monkeypatch):
    monkeypatch.setattr(keeper, "KAFKA_MOVERS_MAX", 1)

    async def scenario(run):
        go_on = run.stall_after(Keeper, "write_parts")
        await run.append()
        ring, key = run.stalled._ring, run.stalled._key
        spawn(partial(upkeep.clean, ring, key), lambda _: None, ring.backend)
        await run.wire.sleep(_MOVED_MS)
        assert len(keeper._MOVERS[ring.backend]) == 2
        go_on.fire(None)
        await run.wire.sleep(_MOVED_MS)
        assert keeper._MOVERS[ring.backend] == []

    assert PartsScenario(scenario, monkeypatch).run().complaints == []
