"""What a MiB costs on three nodes, in reads of files, bytes written and sent, and copies."""

import tracemalloc
from collections import Counter
from random import Random

import pytest

from anel.data import mutation, row
from anel.files.rows import PART_BYTES
from anel.internode.frame import frame_pieces
from anel.limits import FILE_PIECE_BYTES, FILE_WHOLE_DOWNLOADS_MAX
from anel.storage.parts.disk import MemoryDisk
from tests.unit.doors.kit.objects.site import Site
from tests.unit.storage.parts import open_parts
from tests.unit.storage.rows import key_of, prefix

PART = Random(1).randbytes(PART_BYTES)


@pytest.fixture
def site():
    site = Site()
    site.bucket("b")
    return site


@pytest.fixture
def reads(monkeypatch):
    """Count how often each part file is read."""
    counts, read = Counter(), MemoryDisk.read

    def counted(disk, file):
        counts[disk, file.number] += 1
        return read(disk, file)

    monkeypatch.setattr(MemoryDisk, "read", counted)
    return counts


def next_pieces(site, readers):
    """Let each reader send one piece, as its session would."""
    pieces = []
    for reader in readers:
        reader.read(pieces.append)
    assert site.world.run(60_000, lambda: len(pieces) == len(readers))
    return pieces


def download_at_once(site, stored, count):
    """Read the first parts of an object as ranges that take turns; return their pieces."""
    starts = range(0, count * PART_BYTES, PART_BYTES)
    readers = [site.store.read(stored, start, start + PART_BYTES) for start in starts]
    pieces = []
    while some := list(filter(None, next_pieces(site, readers))):
        pieces += some
    assert sum(map(len, pieces)) == count * PART_BYTES
    return pieces


def peak_parts(work):
    """Return how many copies of a part some work holds at most."""
    tracemalloc.start()
    try:
        work()
        return round(tracemalloc.get_traced_memory()[1] / PART_BYTES)
    finally:
        tracemalloc.stop()


def test_ten_ranges_are_sent_whole_parts_which_are_read_once(site, reads):
    stored = site.put("b", "k", PART * 10)
    assert download_at_once(site, stored, 10) == [PART] * 10
    assert list(reads.values()) == [1] * 10
    assert not site.store.parts.large_downloads


def test_beside_stalled_downloads_the_pieces_are_small_and_each_part_is_read_once(site, reads):
    stored = site.put("b", "k", PART * 12)
    stalled = [site.store.read(stored, 10 * PART_BYTES) for _ in range(500)]
    held = Counter(map(len, next_pieces(site, stalled)))
    whole = FILE_WHOLE_DOWNLOADS_MAX
    assert held == {PART_BYTES: whole, FILE_PIECE_BYTES: 500 - whole}
    assert set(map(len, download_at_once(site, stored, 10))) == {FILE_PIECE_BYTES}
    assert set(reads.values()) == {1}
    for reader in stalled:
        reader.close()
    assert download_at_once(site, stored, 1) == [PART]


def test_a_download_that_stalls_in_its_last_part_counts_among_the_many(site):
    stored = site.put("b", "k", PART)
    stalled = [site.store.read(stored) for _ in range(100)]
    held = Counter(len(next_pieces(site, [reader])[0]) for reader in stalled)
    whole = FILE_WHOLE_DOWNLOADS_MAX
    assert held == {PART_BYTES: whole, FILE_PIECE_BYTES: 100 - whole}
    for reader in stalled:
        reader.close()
    assert not site.store.parts.large_downloads


def test_each_replica_writes_an_uploaded_byte_once_and_reads_none(site, reads):
    site.put("b", "k", PART * 3)
    site.wait(1_000)
    for index in range(3):
        store = site.ring.node(index).store
        assert list(store.parts.disk.files.values()) == [PART] * 3
        assert store.parts.count == 3  # So their rows are stubs.
    assert not reads


def test_the_coordinator_copies_a_part_once(site, monkeypatch):
    async def drop(*_, **__):
        pass

    monkeypatch.setattr(site.store.parts.ring, "write", drop)
    assert peak_parts(lambda: site.run(site.store.parts.add_part(b"version", 0, PART))) == 1


def test_a_frame_does_not_copy_a_part():
    assert peak_parts(lambda: frame_pieces(1, [PART])) == 0


def test_a_replica_does_not_copy_a_new_part_and_reads_it_into_one_buffer(tmp_path):
    value = row.encode([row.cell(b"data", PART, 10)])
    change = mutation.one_row(1, prefix(0), mutation.ROW, value)
    store = open_parts(tmp_path)

    def write():
        store.parts.stage_mutation(change, lambda: store.apply(change, looks=False))

    try:
        assert peak_parts(write) == 0
        assert peak_parts(lambda: store.parts.read_value(key_of(0))) == 1
        assert store.get(key_of(0)) == value
    finally:
        store.close()
