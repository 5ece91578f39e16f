"""Each planted bug of CORRECTNESS 26 that applies so far is caught within its number of seeds.

`BUGS` is the table: the bug, and how it is looked for. Bugs that ordinary storms rarely meet
are looked for in storms of their own kind; `docs/design/correctness.md` names the tests.
"""

import logging
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, NamedTuple, TypeAlias

import pytest

from anel.coordinator import merged_page, page, write
from anel.coordinator.merged_page import MergedPage
from anel.coordinator.page import PageOperation
from anel.coordinator.quorums import Quorums
from anel.coordinator.read_repair import ReadRepair
from anel.coordinator.replica import Replica
from anel.coordinator.write import WriteOperation
from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel, Quorum
from anel.data.timestamp import HybridClock
from anel.errors import Unavailable
from anel.internode.messages import MUTATE_REPLY, Status
from anel.internode.requests import Requests
from anel.membership.membership import Membership
from anel.node.node import Node
from anel.repair import leaves, refill
from anel.repair.anti_entropy import AntiEntropy
from anel.repair.hint_replay import HintReplay
from anel.repair.hint_store import Hint, HintStore
from anel.repair.refill import Refill
from anel.ring.ring import Ring
from anel.ring.ring_view import ring_view
from anel.simulation.checkers.promises import Promises
from anel.simulation.script import TROUBLE, Fault, Kind, draw_script
from anel.simulation.scripted import Scripted, scripted
from anel.simulation.storm import Storm, draw_options, play
from anel.simulation.world import MS, Weather
from anel.storage.commit import GroupCommit
from anel.storage.memory import MemoryStore
from anel.storage.records import RecordStore
from anel.storage.store import Record

LOOK_MS = 5

Patch = pytest.MonkeyPatch
Play: TypeAlias = Callable[[int], list[str]]


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def ack_before_sync(patch: Patch) -> None:
    real = GroupCommit.when_durable

    def early(self: GroupCommit, callback: Callable[[], None], *, forced: bool) -> None:
        if not forced:
            real(self, lambda: None, forced=False)
            callback()
        else:
            real(self, callback, forced=True)

    patch.setattr(GroupCommit, "when_durable", early)


def merge_that_changed_nothing_acked_early(patch: Patch) -> None:
    real_apply, real_wait = RecordStore.apply, RecordStore.when_durable
    changed: dict[int, bool] = {}

    def apply(self: MemoryStore, data: bytes, looks: bool) -> int | None:
        before = len(self.undo)
        hidden = real_apply(self, data, looks)
        changed[id(self)] = len(self.undo) > before
        return hidden

    def wait(self: MemoryStore, callback: Callable[[], None], *, forced: bool = False) -> None:
        if changed.pop(id(self), True):
            real_wait(self, callback, forced=forced)
        else:
            callback()

    patch.setattr(MemoryStore, "apply", apply)
    patch.setattr(MemoryStore, "when_durable", wait)


def repeated_ack_counted_twice(patch: Patch) -> None:
    real = WriteOperation.on_reply

    def on_reply(self: WriteOperation, peer: Any, message: bytes) -> None:
        _, request, status, _ = MUTATE_REPLY.unpack_from(message)
        if request == self._round and status == Status.OK and peer not in self._waiting:
            self._waiting.append(peer)
        real(self, peer, message)

    patch.setattr(WriteOperation, "on_reply", on_reply)


def hint_dropped(patch: Patch) -> None:
    def keep(self: HintStore, node: Any, data: bytes, *, for_any: bool, done: Any) -> None:
        if done is not None:
            done(True)

    patch.setattr(HintStore, "keep", keep)


def short_read(patch: Patch) -> None:
    patch.setattr(merged_page, "bound_of", lambda replies, *, backward: None)


def range_tombstone_depends_on_order(patch: Patch) -> None:
    real = RecordStore.apply

    def apply(self: MemoryStore, data: bytes, looks: bool) -> int | None:
        hidden = real(self, data, looks)
        change = mutation.decode(data)
        for suffix, _ in change.records:
            if suffix[:1] == mutation.RANGE_DELETION:
                start, end = mutation.range_of_deletion(suffix)
                first = change.prefix + mutation.ROW
                found = self.page(first + start, first + end, 1000, 1 << 20).records
                for key, _ in found:  # Whatever their timestamps.
                    self._records.remove(key)
        return hidden

    patch.setattr(MemoryStore, "apply", apply)


def expiry_by_the_replicas_clock(patch: Patch) -> None:
    real = Replica.read_row

    def read_row(self: Replica, epoch: int, key: bytes, done: Any) -> None:
        def stripped(status: Status, value: bytes) -> None:
            now_ms = self._env.wall_us() // 1000
            entries = row.decode(value)
            kept = [e for e in entries if not 0 < e.expiry_ms <= now_ms]
            done(status, row.encode(kept) if kept != entries else value)

        real(self, epoch, key, stripped)

    patch.setattr(Replica, "read_row", read_row)
    patch.setattr(Replica, "read_now", lambda self, key: None)


def ties_keep_what_came_first(patch: Patch) -> None:
    real = row.merge

    def merge(old: bytes, new: bytes) -> bytes:
        if old and new and row.stamp_of(old) == row.stamp_of(new):
            return old
        return real(old, new)

    patch.setattr(row, "merge", merge)


def read_repair_lost(patch: Patch) -> None:
    def start(self: ReadRepair, lacking: Any) -> None:
        self._parent.on_repaired()

    patch.setattr(ReadRepair, "start", start)


def clock_reset_on_restart(patch: Patch) -> None:
    original = HybridClock.__init__

    def init(self, wall_us, now_ns, _ceiling_us, raise_ceiling):
        original(self, wall_us, now_ns, 0, raise_ceiling)

    patch.setattr(HybridClock, "__init__", init)


def read_before_sync(patch: Patch) -> None:
    patch.setattr(GroupCommit, "is_durable", lambda self, key: True)


def unknown_outcome_told_as_failure(patch: Patch) -> None:
    def refused(level: Any, required: int, received: int) -> Unavailable:
        return Unavailable(level, required, received)

    patch.setattr(write, "WriteTimeout", refused)


def hidden_write_not_issued_again(patch: Patch) -> None:
    patch.setattr(row, "dominant", lambda old, new: None)


def anti_entropy_that_only_pretends(patch: Patch) -> None:
    async def reconcile(self: AntiEntropy, turn: Any) -> bool:
        return True

    patch.setattr(AntiEntropy, "_reconcile", reconcile)


def quorum_of_one(patch: Patch) -> None:
    patch.setattr(Quorums, "of", lambda self, replication, level: Quorum(1))


def ring_forgotten_on_restart(patch: Patch) -> None:
    patch.setattr(
        Node,
        "_ring_changed",
        lambda self, view: self.store.when_durable(self._serve_when_formed, forced=True),
    )


def hint_removed_before_its_ack(patch: Patch) -> None:
    async def send_window(self: HintReplay, node: Any, hints: list[Hint]) -> bool:
        for hint in hints:
            _ = self._send(node, hint)
            self._remove(node, hint)
        return True

    patch.setattr(HintReplay, "_send_window", send_window)


def request_ids_begin_again_after_a_restart(patch: Patch) -> None:
    real = Requests.__init__

    def init(self: Requests, env: Any) -> None:
        real(self, env)
        self._next_id = 1

    patch.setattr(Requests, "__init__", init)


def page_begins_with_the_last_row_of_the_one_before(patch: Patch) -> None:
    def resume(self: PageOperation, bound: bytes | None) -> bytes | None:
        end = self._end_key if bound is None else bound
        return end if end < self._extent.end else None

    patch.setattr(PageOperation, "_resume", resume)


def page_loses_its_last_row(patch: Patch) -> None:
    def shorter(rows: list[Record], resume: bytes | None) -> MergedPage:
        return MergedPage(rows if resume is None else rows[:-1], resume)

    patch.setattr(page, "MergedPage", shorter)


def refutation_ignored(patch: Patch) -> None:
    patch.setattr(Membership, "_hear_of_self", lambda self, peer, news: None)


def ring_view_of_its_own_after_a_restart(patch: Patch) -> None:
    real = Ring.load

    def load(self: Ring) -> bool:
        formed = real(self)
        if formed:
            view = self.view
            self._take(ring_view(view.ring_id, view.epoch + 1, view.members))
        return formed

    patch.setattr(Ring, "load", load)
    patch.setattr(Ring, "pull", lambda self, peer: None)


def requests_never_forgotten(patch: Patch) -> None:
    patch.setattr(Requests, "finish", lambda self, request: None)
    patch.setattr(Requests, "_expire", lambda self, *_: None)


def names_of_what_was_synced_never_forgotten(patch: Patch) -> None:
    real = GroupCommit._run_callbacks

    def run_callbacks(self: GroupCommit) -> None:
        kept = list(self.syncing_keys)
        real(self)
        self.syncing_keys.update(kept)

    patch.setattr(GroupCommit, "_run_callbacks", run_callbacks)


def damaged_store_counts_at_once(patch: Patch) -> None:
    async def run(self: Refill) -> None:
        self._finish()

    patch.setattr(Refill, "_run", run)


def damaged_store_refilled_from_one_replica(patch: Patch) -> None:
    real = leaves.shared_spans

    def one(token_map: Any, node: Any, placement: Any, *, moving: bool) -> Any:
        return dict(sorted(real(token_map, node, placement, moving=moving).items())[:1])

    patch.setattr(refill, "shared_spans", one)


# Storms of a kind of their own, for bugs that others rarely meet.


def ordinary(seed: int) -> list[str]:
    return play(seed).complaints


def of_options(**chosen: Any) -> Play:
    def run(seed: int) -> list[str]:
        return Storm(seed, options=replace(draw_options(seed), **chosen)).run().complaints

    return run


QUORUM = ConsistencyLevel.QUORUM
with_clocks_apart = of_options(
    level=QUORUM, skew_ms=300, expiring=0.8, delete=0.0, range_delete=0.0, ties=False
)
with_clocks_that_jump_at_restarts = of_options(
    level=QUORUM,
    skew_ms=300,
    crash=0.05,
    restart=0.1,
    ties=False,
    range_delete=0.0,
    anti_entropy=True,
)
with_deleted_ranges = of_options(
    level=QUORUM, shared=True, range_delete=0.3, skew_ms=0, ties=False, delete=0.1
)
with_scans = of_options(level=QUORUM, scan=0.5, keys=30)
with_hints_alone = of_options(
    level=QUORUM,
    crash=0.0,
    power_cut=0.0,
    cut=0.05,
    anti_entropy=False,
    operations=500,
    keys=30,
    weather=Weather(drop=0.3),
)
with_late_messages = of_options(
    level=QUORUM,
    crash=0.1,
    restart=1.0,
    anti_entropy=True,
    weather=Weather(drop=0.2, late=0.3, late_ms_max=400),
)


def with_lost_disks(seed: int) -> list[str]:
    script = draw_script(
        seed, nodes=3, duration_ms=20_000, faults=(Fault.DISK, Fault.NETWORK), level=QUORUM
    )
    steps = [
        replace(step, kind=Kind.ROTTEN_LOG, ms=50) if step.kind in TROUBLE[Fault.DISK] else step
        for step in script.steps
        if step.kind is not Kind.WEATHER
    ]
    options = replace(script.options, keys=30, weather=Weather(drop=0.1))
    run = scripted(replace(script, steps=tuple(steps), options=options))
    judge_each_refill(run)
    return run.run().complaints


def judge_each_refill(run: Scripted) -> None:
    """Look for what was acknowledged whenever a store counts again.

    Nothing else mends replicas before: no hints, no comparisons.
    """
    promises = run.clients.promises = Promises(run.ring)
    run.ring.hints_bytes_max = 0
    recovering: dict[int, bool] = {}

    def look() -> None:
        run.world.schedule(LOOK_MS * MS, look)
        is_whole = not any(machine.store.recovering for machine in run.ring.machines)
        for machine in run.ring.living():
            assert machine.node is not None
            is_recovering = bool(machine.store.recovering)
            if recovering.get(machine.index) and not is_recovering:
                promises.judge(machine.node, f"node {machine.index} was refilled")
            recovering[machine.index] = is_recovering
            machine.node.anti_entropy.only_sweeps = not (is_whole and run.calm_ns)

    run.world.schedule(LOOK_MS * MS, look)


class Plant(NamedTuple):
    """How one bug is looked for.

    Attributes:
        bug: Plants it.
        within: In how many seeds it must be caught.
        play: Which storm.
    """

    bug: Callable[[Patch], None]
    within: int
    play: Play = ordinary


BUGS = (
    Plant(ack_before_sync, 5),
    Plant(merge_that_changed_nothing_acked_early, 5),
    Plant(repeated_ack_counted_twice, 10),
    Plant(hint_dropped, 25),
    Plant(hint_removed_before_its_ack, 40, with_hints_alone),
    Plant(short_read, 50),
    Plant(page_begins_with_the_last_row_of_the_one_before, 5, with_scans),
    Plant(page_loses_its_last_row, 10, with_scans),
    Plant(range_tombstone_depends_on_order, 5, with_deleted_ranges),
    Plant(expiry_by_the_replicas_clock, 50, with_clocks_apart),
    Plant(ties_keep_what_came_first, 20),
    Plant(read_repair_lost, 20),
    Plant(clock_reset_on_restart, 50, with_clocks_that_jump_at_restarts),
    Plant(read_before_sync, 40),
    Plant(unknown_outcome_told_as_failure, 20),
    Plant(hidden_write_not_issued_again, 100),
    Plant(anti_entropy_that_only_pretends, 40),
    Plant(quorum_of_one, 10),
    # About one seed in a hundred catches it; 151 does.
    Plant(
        request_ids_begin_again_after_a_restart,
        100,
        lambda seed: with_late_messages(150 + seed),
    ),
    Plant(ring_forgotten_on_restart, 20),
    Plant(ring_view_of_its_own_after_a_restart, 20),
    Plant(refutation_ignored, 20),
    Plant(requests_never_forgotten, 5),
    Plant(names_of_what_was_synced_never_forgotten, 10, with_scans),
    Plant(damaged_store_counts_at_once, 20, with_lost_disks),
    Plant(damaged_store_refilled_from_one_replica, 100, with_lost_disks),
)


def is_caught(plant: Plant, seed: int) -> bool:
    try:
        return bool(plant.play(seed))
    except AssertionError:
        return True  # A broken invariant of the product is a catch as well.


@pytest.mark.parametrize("plant", BUGS, ids=lambda plant: plant.bug.__name__)
def test_a_planted_bug_is_caught(plant: Plant, monkeypatch: Patch) -> None:
    plant.bug(monkeypatch)
    assert any(is_caught(plant, seed) for seed in range(plant.within)), (
        f"{plant.within} seeds did not notice: {plant.bug.__name__}"
    )


@pytest.mark.parametrize(
    "storm",
    [
        with_clocks_apart,
        with_clocks_that_jump_at_restarts,
        with_deleted_ranges,
        with_scans,
        with_hints_alone,
        with_late_messages,
        with_lost_disks,
    ],
)
def test_storms_that_look_for_a_bug_are_good_without_it(storm: Play) -> None:
    assert [storm(seed) for seed in range(8)] == [[]] * 8
