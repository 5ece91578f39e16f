"""A purge reads only what is marked or due, and removes what one that reads everything would."""

from random import Random

import pytest

from anel.data import mutation, row
from anel.data.redis_rows import KEY_EXPIRY, PATCH
from anel.data.schema.schema import REDIS_TABLE_ID as TABLE
from anel.doors.resp.element_rows import Element, State, element_row, elements_start
from anel.doors.resp.layout import Head, KeyType, head_row, prefix_of_tag, suffix_of
from anel.storage import purge
from anel.storage.layout.file_names import PURGE_MARKS
from anel.storage.memory import MemoryStore
from anel.storage.space import due_tombstones
from anel.storage.space.due_tombstones import DueTombstones
from anel.storage.space.purge_files import load_marks, save_marks
from anel.storage.space.purge_marks import PurgeMarks
from anel.storage.summary import after, leaf_of

PREFIXES = [mutation.prefix_of(TABLE, 1, name) for name in (b"a", b"b")]  # Of one leaf.
PREFIX = PREFIXES[0]
SECTION = purge._SECTION_PAGES * purge._RECORDS


class Store(MemoryStore):
    def __init__(self, *, is_plain=False):
        super().__init__(lambda: 0)
        self.is_plain = is_plain
        self.read = self.grace_us = 0

    def outline(self, *bounds):
        page = super().outline(*bounds)
        self.read += len(page.records)
        return page

    def put(self, *records, prefix=PREFIX):
        self.apply(mutation.encode(1, prefix, records), False)

    def put_as_leader(self, *records, prefix):
        rows = {}
        for suffix, new in records:
            if suffix[0] < mutation.FIRST_ROW_KIND:
                self.expect_tombstones(TABLE)
            old = self.get(prefix + suffix) or b""
            rows[prefix + suffix] = old, mutation.merge_record(suffix, old, new) if old else new
        self.write_rows(rows, ())

    def purged(self, instant, between_steps=lambda: None):
        """Purge, and return how many records that removed and read."""
        self.read, steps = 0, self._begin_purge(instant)
        while steps.go_on(0):
            between_steps()
        return steps.removed, self.read

    def _begin_purge(self, instant):
        if self.is_plain:
            return self.purge({TABLE: None}, instant, {TABLE: self.grace_us})
        return self.purge({TABLE: KEY_EXPIRY}, instant)

    def unmarked_copy(self):
        copy = Store(is_plain=self.is_plain)
        copy.grace_us = self.grace_us
        copy.expect_tombstones(TABLE)
        copy.write_rows({key: (b"", value) for key, value in self.contents()}, ())
        return copy

    def contents(self):
        return self.page(TABLE, after(TABLE), 1 << 30, 1 << 30).records


def name(number):
    return b"%05d" % number


def string(number, stamp, end_ms=None):
    return suffix_of(name(number)), head_row(Head(KeyType.STRING, b"v", stamp, end_ms))


def a_list(number, stamp, length, end_ms=None):
    head = Head(KeyType.LIST, State(key_version=stamp, length=length).pack(), stamp, end_ms)
    start, value = elements_start(name(number), stamp), element_row(Element(b"v"), stamp)
    elements = [(start + name(at) + b"\0\0", value) for at in range(length)]
    return [(suffix_of(name(number)), head_row(head)), *elements]


def deletion(number, stamp):
    entry = row.Entry(row.Kind.ROW_DELETION, b"", b"", stamp, issued=stamp)
    return suffix_of(name(number)), row.encode([entry])


def a_range(first, end, stamp):
    suffix = mutation.range_deletion_suffix(name(first), name(end))
    return suffix, mutation.encode_deletion(mutation.Deletion(stamp, stamp))


@pytest.mark.parametrize(
    ("change", "removed", "sections"),
    [
        (deletion(2_000, 20), 1, 1),
        (string(2_000, 20), 0, 0),
        (string(9_000, 20), 0, 0),
        (a_range(2_000, 2_010, 20), 11, 3),
        (string(1_001, 20), 2 * SECTION, 3),  # Overwrites the list.
    ],
)
def test_a_purge_of_a_large_partition_reads_only_around_the_change(change, removed, sections):
    store = Store()
    store.put(*(string(number, 1) for number in range(10 * SECTION)))
    store.put(*a_list(1_001, 2, 2 * SECTION))
    store.purged(10)
    store.put(change)
    assert store.purged(30)[0] == removed
    assert store.read <= sections * SECTION + 1


def test_keys_with_an_expiry_are_not_read_again_until_they_are_due():
    store = Store()
    for number in range(1, 51):
        store.put(string(number, 1, end_ms=number), prefix=prefix_of_tag(TABLE, name(number)))
    assert [store.purged(at) for at in (10, 999, 3_000)] == [(0, 50), (0, 0), (3, 3)]


@pytest.fixture
def small_sections(monkeypatch):
    monkeypatch.setattr(purge, "_RECORDS", 2)
    monkeypatch.setattr(purge, "_SECTION_PAGES", 2)


@pytest.mark.parametrize("mishap", ["", "write", "damage", "unfinished purge"])
def test_saved_marks_are_taken_only_where_they_still_hold(small_sections, tmp_path, mishap):
    store = Store()
    store.put(*(string(number, 1) for number in range(40)), *a_list(50, 1, 9, end_ms=9))
    store.purged(2)
    store.put(deletion(11, 3))
    if mishap == "unfinished purge":
        steps = store.purge({TABLE: KEY_EXPIRY}, 5)
        assert (steps.go_on(0), steps.go_on(0), steps.removed) == (True, True, 0)
    save_marks(tmp_path, [store.summary(TABLE)])
    if mishap == "write":
        store.put(deletion(30, 4))
    if mishap == "damage":
        (tmp_path / PURGE_MARKS).write_bytes(
            (tmp_path / PURGE_MARKS).read_bytes()[:-4] + bytes(4)
        )
    restarted = store.unmarked_copy()
    load_marks(tmp_path, [restarted.summary(TABLE)])
    assert restarted.purged(5) == (1 + (mishap == "write"), 50 if mishap else 4)
    assert restarted.purged(9_000)[0] == 10


def test_a_queue_does_not_gather_sections(small_sections):
    store = Store()
    for number in range(400):
        store.put(string(number + 20, 2 * number + 1, 10**9), deletion(number, 2 * number + 1))
        store.purged(2 * number + 2)
    assert len(store.summary(TABLE).purgeable._sections[leaf_of(PREFIX)]) < 15


def test_a_covered_row_that_arrives_during_a_purge_never_outlives_its_tombstone(small_sections):
    def survives(number, moment):
        store, steps = Store(), iter(range(100))
        store.put(*(string(each, 1) for each in range(16)))
        store.purged(2)
        store.put(deletion(3, 3), deletion(7, 3))  # These sections now end with a gap.
        store.purged(4)
        store.put(tombstone := a_range(2, 10, 5))
        store.purged(
            6, lambda: next(steps) == moment and store.put(tombstone, string(number, 1))
        )
        return store.get(PREFIX + suffix_of(name(number))) and not store.get(
            PREFIX + tombstone[0]
        )

    assert not any(survives(number, moment) for number in range(2, 10) for moment in range(12))


def random_records(random, stamp):
    number = random.randrange(40)
    end_ms = random.choice([None, None, stamp // 1000 + random.randrange(60)])
    cell = row.Entry(row.Kind.EXPIRING, b"x", b"", stamp, b"", stamp // 1000 + 30, 1, stamp)
    kinds = [
        [string(number, stamp, end_ms)],
        a_list(number, stamp, random.randrange(1, 12), end_ms),
        a_list(number, stamp, 1)[1:],  # An element whose head never comes.
        [deletion(number, stamp)],
        [(suffix_of(name(number)), row.encode([cell]))],
        [a_range(number, number + random.randrange(1, 6), stamp)],
    ]
    return random.choices(kinds, [6, 4, 1, 2, 1, 1])[0]


def leaves_garbage(seed):
    """Write before and during purges; return whether one differs from that of an unmarked copy."""
    random, store, now = Random(seed), Store(), 100_000

    def write():
        nonlocal now
        now += 1_000
        put = random.choice([store.put, store.put_as_leader])
        put(*random_records(random, now), prefix=random.choice(PREFIXES))

    for _ in range(25):
        store.purged(now - random.randrange(9_000), lambda: random.random() < 0.1 and write())
        for _ in range(random.randrange(8)):
            write()
        copy, instant = store.unmarked_copy(), now - random.randrange(9_000)
        copy.purged(instant)
        store.purged(instant)
        if store.contents() != copy.contents():
            return True
    return False


def test_a_purge_by_marks_removes_what_a_purge_of_everything_does(small_sections):
    assert list(filter(leaves_garbage, range(12))) == []


@pytest.mark.parametrize(
    ("owner", "attribute", "bug"),
    [
        (DueTombstones, "may_cover", lambda *_: False),
        (PurgeMarks, "note", lambda *_: None),
        (purge, "due_at", lambda _: purge.NEVER_DUE),
        (purge, "MARKED", purge.NEVER_DUE),
    ],
)
def test_a_missing_mark_is_caught(small_sections, monkeypatch, owner, attribute, bug):
    monkeypatch.setattr(owner, attribute, bug)
    assert any(map(leaves_garbage, range(12)))


# Tables with a grace.


def plain_store(grace_us):
    store = Store(is_plain=True)
    store.grace_us = grace_us
    return store


def cell(number, stamp):
    return suffix_of(name(number)), row.encode([row.cell(b"v", b"v", stamp)])


def whole_partition(stamp):
    return mutation.PARTITION_DELETION, mutation.encode_deletion(
        mutation.Deletion(stamp, stamp)
    )


def test_kept_tombstones_are_read_again_only_near_a_late_write_and_when_their_grace_ends():
    store = plain_store(1_000)
    prefixes = [mutation.prefix_of(TABLE, number << 54, b"p") for number in range(200)]
    for prefix in prefixes:
        store.put(whole_partition(10), prefix=prefix)
    assert [store.purged(20), store.purged(30)] == [(0, 200), (0, 0)]
    for prefix in prefixes:
        store.put(cell(1, 31), prefix=prefix)
    assert store.purged(40) == (0, 0)
    store.put(cell(2, 9), prefix=prefixes[7])
    assert [store.purged(50), store.purged(1_009)] == [(1, 3), (0, 0)]
    assert store.purged(1_010) == (200, 400)


def test_a_late_write_is_found_far_behind_its_kept_tombstone_also_after_a_restart(tmp_path):
    store = plain_store(1_000)
    store.put(a_range(3_000, 3_010, 10), *(cell(at, 11) for at in range(0, 10 * SECTION, 2)))
    store.purged(20)
    save_marks(tmp_path, [store.summary(TABLE)])
    store = store.unmarked_copy()
    load_marks(tmp_path, [store.summary(TABLE)])
    assert store.purged(30) == (0, 0)
    store.put(cell(3_001, 9))
    removed, read = store.purged(40)
    assert removed == 1
    assert read <= 2 * SECTION + 2


def random_plain_records(random, now):
    number, stamp = random.randrange(40), now - random.choice([0, random.randrange(60_000)])
    expiry_ms = now // 1000 + random.choice([3, 300])
    expiring = row.Entry(row.Kind.EXPIRING, b"x", b"", stamp, b"", expiry_ms, 1, now)
    kinds = [
        cell(number, stamp),
        (suffix_of(name(number)), row.encode([expiring])),
        deletion(number, now),
        a_range(number, number + random.randrange(1, 6), now),
        whole_partition(now - 50_000),
    ]
    return random.choices(kinds, [12, 2, 1, 1, 0.2])[0]


def leaves_covered_rows(seed):
    """Like `leaves_garbage`, with late writes and a grace that is altered now and then."""
    random, store, now = Random(seed), plain_store(40_000), 100_000

    def write():
        nonlocal now
        now += 1_000
        put = random.choice([store.put, store.put_as_leader])
        put(random_plain_records(random, now), prefix=random.choice(PREFIXES))

    for _ in range(40):
        store.purged(now - 5_000, lambda: random.random() < 0.1 and write())
        for _ in range(random.randrange(8)):
            write()
        if random.random() < 0.1:
            store.grace_us = random.choice([0, 40_000, 400_000])
        copy = store.unmarked_copy()
        copy.purged(now - 5_000)
        store.purged(now - 5_000)
        if store.contents() != copy.contents():
            return True
    return False


@pytest.mark.parametrize("tombstones_max", [2, 10_000])
def test_with_a_grace_a_purge_by_marks_removes_what_a_purge_of_everything_does(
    small_sections, monkeypatch, tombstones_max
):
    monkeypatch.setattr(due_tombstones, "PURGE_TOMBSTONES_MAX", tombstones_max)
    assert list(filter(leaves_covered_rows, range(6))) == []


@pytest.mark.parametrize(
    ("owner", "attribute", "bug"),
    [
        (PurgeMarks, "note_kept", lambda *_: None),
        (PurgeMarks, "expect_grace", lambda *_: None),
        (purge, "has_covered", lambda *_: False),
    ],
)
def test_a_missing_mark_of_the_grace_is_caught(
    small_sections, monkeypatch, owner, attribute, bug
):
    monkeypatch.setattr(owner, attribute, bug)
    assert any(map(leaves_covered_rows, range(12)))


def test_a_void_patch_goes_once_every_replica_has_the_value_that_replaced_it():
    store, text = Store(), head_row(Head(KeyType.STRING, b"text", 30, None))
    store.put((suffix_of(b"k"), head_row(Head(KeyType.HASH, b"fields", 10, None))))
    store.put((suffix_of(b"k"), row.encode([row.cell(PATCH, b"secret", 20)])))
    store.purged(25)
    store.put((suffix_of(b"k"), text))
    store.purged(29)
    assert b"secret" in store.get(PREFIX + suffix_of(b"k"))
    store.purged(30)
    assert store.get(PREFIX + suffix_of(b"k")) == text
