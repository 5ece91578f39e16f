"""The row cache evicts in order, and never outlives a row."""

import pytest

from anel.limits import LEAVES
from anel.storage.row_cache import CACHED_ROW_BYTES_MAX, RowCache
from tests.unit.storage.rows import TABLE, key_of, open_store, put


def cache_over(disk, bytes_max):
    reads = []

    def read(key):
        reads.append(key)
        return disk.get(key)

    return RowCache(read, bytes_max), reads


def test_the_least_recently_used_row_is_evicted():
    disk = {key: key * 1000 for key in (b"a", b"b", b"c")}
    cache, reads = cache_over(disk, 2500)
    for key in (b"a", b"b", b"a", b"c", b"a", b"b"):
        assert cache.get(key) == disk[key]
        assert cache.size_bytes <= 2500
    assert reads == [b"a", b"b", b"c", b"b"]


def test_a_row_that_grows_too_large_or_is_removed_leaves_the_cache():
    disk = {}
    cache, reads = cache_over(disk, 1 << 20)
    for value in (b"small", b"longer", b"x" * (CACHED_ROW_BYTES_MAX + 1), b"small", None):
        disk[b"k"] = value
        cache.put(b"k", value)
        assert cache.get(b"k") == value
    assert len(reads) == 2
    cache.put(b"k", None)
    assert cache.size_bytes == 0


def test_a_missing_row_is_looked_for_once_until_it_is_written():
    cache, reads = cache_over({}, 1 << 20)
    assert [cache.get(b"k"), cache.get(b"k")] == [None, None]
    cache.put(b"k", b"absent")
    assert cache.get(b"k") == b"absent"
    assert len(reads) == 1


@pytest.mark.parametrize(
    ("method", "leaves"), [("truncate", ()), ("drop", ()), ("remove", (0, LEAVES - 1))]
)
def test_a_cached_row_goes_with_its_range(tmp_path, method, leaves):
    store = open_store(tmp_path)
    store.apply(put(1))
    assert store.get(key_of(1)) is not None
    getattr(store, method)(TABLE, *leaves)
    assert store.get(key_of(1)) is None
    store.close()
