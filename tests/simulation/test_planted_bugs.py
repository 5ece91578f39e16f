"""Each planted bug of CORRECTNESS 26 that has no scenario is caught within its number of seeds.

`BUGS` is the table: the bug, and how it is looked for. The gravest bugs are in `scenarios/`.
"""

import logging
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import msgspec
import pytest

from anel.coordinator import page, write
from anel.coordinator.merged_page import MergedPage
from anel.coordinator.page import PageOperation
from anel.coordinator.quorums import Quorums
from anel.coordinator.replica import Replica
from anel.data import mutation, row
from anel.data.consistency import Quorum
from anel.errors import Unavailable
from anel.internode.messages import Status
from anel.internode.requests import Requests
from anel.membership.membership import Membership
from anel.node.node import Node
from anel.repair.anti_entropy import AntiEntropy
from anel.ring.ring import Ring
from anel.storage.commit import GroupCommit
from anel.storage.memory import MemoryStore
from anel.storage.records import RecordStore
from anel.storage.store import Record
from tests.simulation.plain_storms import (
    Play,
    ordinary,
    with_clocks_apart,
    with_clocks_that_jump_at_restarts,
    with_deleted_ranges,
    with_hints_alone,
    with_late_messages,
    with_lost_disks,
    with_scans,
)
from tests.simulation.scenarios.bugs.of_acknowledgements import (
    read_before_sync,
    with_two_hanging_disks,
)
from tests.simulation.scenarios.bugs.of_stale_replicas import (
    damaged_store_counts_at_once,
    hint_dropped,
)
from tests.simulation.scenarios.bugs.of_timestamps import MINUTE_US, clock_reset_on_restart
from tests.simulation.scenarios.bugs.plain_ring import PlainRing

Patch = pytest.MonkeyPatch


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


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


def unknown_outcome_told_as_failure(patch: Patch) -> None:
    def refused(level: Any, required: int, received: int) -> Unavailable:
        return Unavailable(level, required, received)

    patch.setattr(write, "WriteTimeout", refused)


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
            self._take(msgspec.structs.replace(view, epoch=view.epoch + 1))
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
    Plant(page_begins_with_the_last_row_of_the_one_before, 5, with_scans),
    Plant(page_loses_its_last_row, 10, with_scans),
    Plant(range_tombstone_depends_on_order, 5, with_deleted_ranges),
    Plant(expiry_by_the_replicas_clock, 50, with_clocks_apart),
    Plant(ties_keep_what_came_first, 20),
    Plant(unknown_outcome_told_as_failure, 20),
    Plant(anti_entropy_that_only_pretends, 40),
    Plant(quorum_of_one, 10),
    Plant(ring_forgotten_on_restart, 20),
    Plant(ring_view_of_its_own_after_a_restart, 20),
    Plant(refutation_ignored, 20),
    Plant(requests_never_forgotten, 5),
    Plant(names_of_what_was_synced_never_forgotten, 10, with_scans),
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


# The storms that only the soak searches, each with a bug that nearly every seed catches.
BLUNT = {
    "clocks_that_jump": Plant(quorum_of_one, 3, with_clocks_that_jump_at_restarts),
    "late_messages": Plant(quorum_of_one, 3, with_late_messages),
    "hints_alone": Plant(hint_dropped, 6, with_hints_alone),
    "lost_disks": Plant(damaged_store_counts_at_once, 6, with_lost_disks),
}


@pytest.mark.parametrize("plant", BLUNT.values(), ids=BLUNT)
def test_a_storm_catches_a_blunt_bug(plant: Plant, monkeypatch: Patch) -> None:
    plant.bug(monkeypatch)
    assert any(plant.play(seed) for seed in range(plant.within))


def test_the_clients_of_storms_notice_a_read_of_what_is_not_durable(monkeypatch: Patch) -> None:
    read_before_sync(monkeypatch)
    ring = with_two_hanging_disks()
    ring.await_copies(ring.begin_write(), 1, 2)
    ring.lose_power(0)
    ring.get(through=1)
    assert "replicas durably hold it" in "\n".join(ring.ring.complaints)


def test_the_clients_of_storms_notice_a_timestamp_that_goes_back(monkeypatch: Patch) -> None:
    clock_reset_on_restart(monkeypatch)
    ring = PlainRing()
    ring.lose_power(0)
    ring.cut_off(0)  # Any message would tell it of the later time.
    ring.ring.skew(0, -MINUTE_US)
    ring.start(0)
    ring.begin_write()
    assert "gave out" in "\n".join(ring.ring.complaints)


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
