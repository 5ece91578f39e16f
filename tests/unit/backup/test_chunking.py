"""Chunks cover a file, and those of a large value do not depend on its place."""

from random import Random

import pytest

from anel.backup.node.chunking import chunk_sizes
from anel.limits import BACKUP_CHUNK_BYTES, KIB, MIB
from tests.unit.storage.rows import open_store, put

SIZES = [70 * KIB, MIB, 300 * KIB, 100 * KIB, 90 * KIB, 3 * MIB + 5, 256 * KIB]
VALUES = [Random(size).randbytes(size) for size in SIZES]


def blob_files(folder, *flushes):
    store = open_store(folder)
    for numbers in flushes:
        for number in numbers:
            store.apply(put(number, VALUES[number]))
        store.database.flush()
    store.close()
    return sorted(folder.rglob("*.blob"))


def chunks_of(paths):
    found = set()
    for path in paths:
        with path.open("rb") as file:
            chunks = [file.read(size) for size in chunk_sizes(path)]
        assert [*map(len, chunks)] == [*chunk_sizes(path)]
        assert b"".join(chunks) == path.read_bytes()
        assert all(0 < len(chunk) < 2 * BACKUP_CHUNK_BYTES for chunk in chunks)
        found.update(chunks)
    return found


def test_replicas_share_their_large_values_however_they_flushed(tmp_path):
    one = blob_files(tmp_path / "one", range(7))
    other = blob_files(tmp_path / "other", [5, 0], [1, 3, 6], [2, 4])
    shared_bytes = sum(map(len, chunks_of(one) & chunks_of(other)))
    large_bytes = sum(size for size in SIZES if size >= 256 * KIB)
    assert large_bytes < shared_bytes


@pytest.mark.parametrize("size", [0, 29, 62, 94, MIB, 2 * MIB - 1, 2 * MIB, 5 * MIB + 1])
def test_chunks_cover_a_damaged_file(tmp_path, size):
    [path] = blob_files(tmp_path, range(7))
    whole = path.read_bytes()
    for damaged in (whole[:size], Random(size).randbytes(size), bytes(size)):
        path.write_bytes(damaged)
        assert bool(chunks_of([path])) == bool(size)
