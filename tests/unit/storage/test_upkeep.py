"""The store's background work (anel.storage.upkeep): re-reading, checkpoints, the scrub."""

from functools import reduce
from operator import xor
from random import Random

import pytest

from anel.data.redis_rows import KEY_EXPIRY
from anel.limits import LEAVES
from anel.storage.memory import MemoryStore
from anel.storage.summary import (
    CLEAN,
    DIRTY,
    GROUP_LEAVES,
    PENDING,
    SCRUBBING_DIRTY,
    SPARSE_LEAVES_MAX,
    leaf_of,
    record_hash,
)
from anel.storage.upkeep import (
    CHECKPOINT_PERIOD_NS,
    SCAN_BYTES,
    SCAN_RECORDS,
    SCRUB_LEAF_RECORDS,
    SCRUB_LEAF_STEPS,
    SCRUB_RECORD_BYTES,
    SCRUB_RUN_LEAVES,
)
from tests.unit.storage.rows import END, TABLE, delete_partition, put

S = 1_000_000_000


class Clock:
    """An imagined clock; each look takes as long as one wants."""

    def __init__(self) -> None:
        self.ns = 0
        self.look_ns = 0

    def __call__(self) -> int:
        self.ns += self.look_ns
        return self.ns


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def store(clock: Clock) -> MemoryStore:
    return MemoryStore(clock)


def in_one_leaf(number: int, value: bytes = b"v", stamp: int = 1) -> bytes:
    """Make a row of the first leaf's token 0 + number."""
    mutation = bytearray(put(number, value, stamp))
    mutation[24:32] = number.to_bytes(8, "big")
    return bytes(mutation)


def recomputed(store: MemoryStore) -> int:
    """Hash every record, the slow way."""
    records = store.page(TABLE, END, 1 << 30, 1 << 30).records
    return reduce(xor, (record_hash(*record) for record in records), 0)


def is_exact(store: MemoryStore) -> bool:
    summary = store.summary(TABLE)
    return (
        summary.is_complete
        and summary.span(0, LEAVES - 1) == recomputed(store)
        and summary.rows == len(store.page(TABLE, END, 1 << 30, 1 << 30).records)
    )


def finish(store: MemoryStore, clock: Clock) -> None:
    while store.work(clock.ns + 1):
        pass


def test_after_a_crash_dirty_leaves_are_read_again(store: MemoryStore, clock: Clock) -> None:
    for number in range(50):
        store.apply(put(number))
    again = store.crash(Random(1))
    assert not again.summary(TABLE).is_complete
    finish(again, clock)
    assert is_exact(again)


@pytest.mark.parametrize("seed", range(8))
def test_writes_while_a_leaf_is_read_again_are_counted_once(
    store: MemoryStore, clock: Clock, seed: int
) -> None:
    random = Random(seed)
    for number in range(450):
        store.apply(in_one_leaf(number))
    store.when_durable(lambda: None)
    store = store.crash(random)
    clock.look_ns = 1  # So that each `work` does one step: 100 records of the leaf's 450.
    stamp = 2
    while store.work(clock.ns + 1):
        for _ in range(random.randrange(4)):
            stamp += 1
            store.apply(in_one_leaf(random.randrange(500), b"new", stamp))
    assert is_exact(store)


def test_a_checkpoint_leaves_nothing_to_read_again(store: MemoryStore, clock: Clock) -> None:
    for number in range(50):
        store.apply(put(number))
    clock.ns += CHECKPOINT_PERIOD_NS
    finish(store, clock)
    assert DIRTY not in store.summary(TABLE).states
    store.apply(put(7, b"later", 2))
    store.when_durable(lambda: None)
    store = store.crash(Random(1))
    assert store.summary(TABLE).pending == GROUP_LEAVES
    finish(store, clock)
    assert is_exact(store)


def scrubbing_a_long_leaf(store, clock, rows):
    """Return once the scrub is within a leaf of so many rows; each `work` then does one step."""
    for number in range(rows):
        store.apply(in_one_leaf(number))
    clock.look_ns = 1
    while store.summary(TABLE).states[0] != SCRUBBING_DIRTY:
        store.work(clock.ns + 1)


def test_a_checkpoint_does_not_wait_for_the_scrub_of_a_long_leaf(store, clock):
    scrubbing_a_long_leaf(store, clock, 5 * SCAN_RECORDS)
    for number in range(50):
        store.apply(put(number))
    clock.ns += CHECKPOINT_PERIOD_NS
    finish(store, clock)
    assert store.summary(TABLE).states[0] == SCRUBBING_DIRTY
    store.when_durable(lambda: None)
    store = store.crash(Random(1))
    assert store.summary(TABLE).pending == GROUP_LEAVES
    finish(store, clock)
    assert is_exact(store)


def test_the_scrub_of_a_leaf_ends_although_the_leaf_grows_faster_than_one_step(store, clock):
    rows = 2 * SCAN_RECORDS
    scrubbing_a_long_leaf(store, clock, rows)
    for _ in range(SCRUB_LEAF_STEPS + 1):
        assert store.summary(TABLE).states[0] == SCRUBBING_DIRTY
        for number in range(rows, rows + SCAN_RECORDS + 1):
            store.apply(in_one_leaf(number))
        rows += SCAN_RECORDS + 1
        finish(store, clock)
    assert store.summary(TABLE).states[0] == DIRTY
    assert not store.scrub_corrections


def test_an_orderly_end_in_the_middle_of_reading_again_loses_nothing(
    store: MemoryStore, clock: Clock
) -> None:
    for number in range(450):
        store.apply(in_one_leaf(number))
    store.when_durable(lambda: None)
    store = store.crash(Random(1))
    clock.look_ns = 1
    store.work(clock.ns + 1)
    store.work(clock.ns + 1)
    store = store.reopen()
    assert PENDING in store.summary(TABLE).states
    clock.look_ns = 0
    finish(store, clock)
    assert is_exact(store)


def scrub(store: MemoryStore, clock: Clock) -> None:
    """Let a whole pass happen at the scrub's own pace."""
    for _ in range(int(store.scrub_period_s) + 1):
        clock.ns += S
        for _ in range(10):
            clock.ns += S // 10
            store.work(clock.ns + 1)


def test_the_scrub_mends_and_counts_what_the_write_path_did_not_see(
    store: MemoryStore, clock: Clock
) -> None:
    for number in range(20):
        store.apply(put(number))
    key = store.page(TABLE, END, 1, 1).records[0][0]
    store.summary(TABLE).leaves[leaf_of(key)] ^= 1
    scrub(store, clock)
    assert store.scrub_corrections == 1
    assert is_exact(store)
    store.when_durable(lambda: None)
    store = store.crash(Random(1))  # The mended leaf was marked, so it stays mended.
    finish(store, clock)
    assert is_exact(store)


@pytest.mark.parametrize("seed", range(4))
def test_writes_during_a_scrub_are_not_taken_for_errors(
    store: MemoryStore, clock: Clock, seed: int
) -> None:
    random = Random(seed)
    for number in range(450):
        store.apply(in_one_leaf(number))
    clock.ns += CHECKPOINT_PERIOD_NS
    finish(store, clock)
    assert store.summary(TABLE).states[0] == CLEAN
    stamp = 2
    clock.look_ns = 1
    for _ in range(40):
        clock.ns += 20 * S
        store.work(clock.ns + 1)
        stamp += 1
        store.apply(in_one_leaf(random.randrange(500), b"new", stamp))
    assert store.scrub_corrections == 0
    assert is_exact(store)


def test_the_scrub_keeps_to_its_rate_and_reads_small_leaves_in_runs(
    store: MemoryStore, clock: Clock
) -> None:
    for number in range(300):
        store.apply(put(number))
    starts = []
    scan = store.scan
    store.scan = lambda start, *rest: starts.append(leaf_of(start)) or scan(start, *rest)
    seconds = 1_000
    for _ in range(seconds):
        clock.ns += S
        store.work(clock.ns + 1_000_000)
    assert 0.8 <= starts[-1] * SCRUB_LEAF_RECORDS / (seconds * store.SCRUB_RECORDS_PER_S) <= 1
    assert starts == list(range(0, starts[-1] + 1, SCRUB_RUN_LEAVES))


@pytest.mark.parametrize("value_bytes", [1, SCAN_BYTES])
def test_the_scrub_finds_a_record_in_a_leaf_that_is_said_to_be_empty(
    store: MemoryStore, clock: Clock, value_bytes: int
) -> None:
    for number in range(20):
        store.apply(put(number, bytes(value_bytes)))
    store.summary(TABLE).clear(leaf_of(store.page(TABLE, END, 9, 1 << 30).records[-1][0]))
    scrub(store, clock)
    assert store.scrub_corrections == 1
    assert is_exact(store)


def test_a_summary_takes_room_for_all_leaves_only_once_it_uses_many(
    store: MemoryStore, clock: Clock
) -> None:
    store.apply(put(0))
    scrub(store, clock)
    assert len(store.summary(TABLE).leaves) == 1
    for number in range(1, 2 * SPARSE_LEAVES_MAX):
        store.apply(put(number))
    assert len(store.summary(TABLE).leaves) == LEAVES
    assert is_exact(store)
    store = store.reopen()
    assert len(store.summary(TABLE).leaves) == LEAVES
    assert is_exact(store)


@pytest.mark.parametrize("most_rows", [1, 2 * SPARSE_LEAVES_MAX])
def test_a_summary_forgets_the_leaves_that_were_emptied(
    store: MemoryStore, most_rows: int
) -> None:
    for first in range(0, 2 * SPARSE_LEAVES_MAX, most_rows):
        for number in range(first, first + most_rows):
            store.apply(put(number))
        for key, value in store.page(TABLE, END, 1 << 30, 1 << 30).records[:-1]:
            store.replace([(key, value, b"")])
    summary = store.summary(TABLE)
    assert len(summary.leaves) == len(summary.records) == 1
    assert is_exact(store)


def test_a_purge_keeps_no_note_of_an_empty_leaf(store: MemoryStore) -> None:
    store.apply(delete_partition(0, stamp=2))
    assert not store.purge({TABLE: KEY_EXPIRY}, 2).go_on(S)
    summary = store.summary(TABLE)
    assert (summary.rows, summary.purgeable.leaves(), summary.purgeable._sections) == (
        0,
        [],
        {},
    )


def test_the_scrub_rests_after_a_leaf_of_large_records(
    store: MemoryStore, clock: Clock
) -> None:
    rest_s = 5
    for number in range(rest_s):
        store.apply(in_one_leaf(number, bytes(store.SCRUB_RECORDS_PER_S * SCRUB_RECORD_BYTES)))
    store.summary(TABLE).leaves[1] ^= 1
    corrections = []
    for _ in range(rest_s + 2):
        clock.ns += S
        store.work(clock.ns + 1)
        corrections.append(store.scrub_corrections)
    assert (corrections[rest_s - 2], corrections[-1]) == (0, 1)


def test_many_records_are_read_again_within_the_greatest_period(
    store: MemoryStore, clock: Clock
) -> None:
    store.apply(put(1))
    by_rate = store.scrub_period_s
    assert by_rate == (SCRUB_LEAF_RECORDS * LEAVES + 1) / store.SCRUB_RECORDS_PER_S
    store.upkeep.scrub_period_s_max = 100
    assert store.scrub_period_s <= 100
    store.summary(TABLE).leaves[5] ^= 1
    for _ in range(2_000):  # The round under way goes on at its own rate.
        clock.ns += S // 10
        store.upkeep.scrub_record_ns = store.upkeep.record_ns()
        store.work(clock.ns + S)
    assert store.scrub_corrections == 1


def test_states_are_read_again_too(store: MemoryStore, clock: Clock) -> None:
    store.apply(put(1))
    for number in range(250):
        store.put_meta(b"hint/%d" % number, b"")
    seen: list[bytes] = []
    states = store.states

    def watched(*arguments: object) -> object:
        found = states(*arguments)  # type: ignore[arg-type]
        seen.extend(name for name, _ in found)
        return found

    store.states = watched  # type: ignore[method-assign, assignment]
    scrub(store, clock)
    assert sum(name.startswith(b"mhint") for name in seen) >= 250
    assert (
        store.scrub_period_s > (SCRUB_LEAF_RECORDS * LEAVES + 250) / store.SCRUB_RECORDS_PER_S
    )
