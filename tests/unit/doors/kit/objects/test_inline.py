"""A small object lies in its own row, and has neither a list nor a part."""

import pytest

from anel.data.mutation import prefix_of_key
from anel.doors.kit.objects.records import Metadata
from anel.doors.kit.objects.rows import OBJECTS
from anel.doors.kit.objects.sizes import BucketBytes
from anel.files.rows import LISTS, PARTS
from anel.limits import MIB, OBJECT_INLINE_BYTES_MAX
from anel.raft.retries import ResultCache
from anel.storage.summary import after
from tests.unit.doors.kit.objects.site import Site

SMALL = bytes(range(256)) * (OBJECT_INLINE_BYTES_MAX // 256)


@pytest.fixture
def site():
    site = Site()
    site.bucket("b")
    return site


def put(site, key, data):
    async def upload():
        with site.store.intake("b") as intake:
            content = await intake.write(data, may_inline=True)
            return await intake.commit(site.store.put("b", key, content, "etag"))

    return site.run(upload())


def rows_of(site, name):
    found = {}
    site.run(site.store.parts.scan(name, found.__setitem__))
    return found


def versions(site):
    return len(set(map(prefix_of_key, rows_of(site, LISTS))))


def test_only_an_object_beyond_the_limit_gets_a_part(site):
    put(site, "small", SMALL)
    assert (rows_of(site, LISTS), rows_of(site, PARTS)) == ({}, {})
    put(site, "large", SMALL + b"!")
    assert (versions(site), len(rows_of(site, PARTS))) == (1, 1)
    assert [site.read("b", key) for key in ("small", "large")] == [SMALL, SMALL + b"!"]
    assert site.read("b", "small", 250, 260) == SMALL[250:260]


def test_a_copy_outlives_its_source_and_neither_writes_a_list(site):
    put(site, "source", SMALL)
    _, content = site.run(site.store.share("b", "source"))
    site.run(site.store.put("b", "copy", content, "etag"))
    site.run(site.store.delete("b", "source"))
    site.wait(1_000)
    assert (site.read("b", "copy"), rows_of(site, LISTS)) == (SMALL, {})


def test_a_part_that_is_copied_from_a_small_object_is_not_inline(site):
    """Or the row of an object with 10,000 such parts would have 40 MB."""
    put(site, "source", SMALL)
    upload = site.run(site.store.create_upload("b", "k", Metadata()))
    _, content = site.run(site.store.share("b", "source", lambda _: range(5, 300)))
    part = site.run(site.store.put_part("b", "k", upload.id, 1, content, "etag"))
    site.run(site.store.complete_upload("b", "k", upload.id, [part], "etag-1"))
    assert (site.read("b", "k"), versions(site)) == (SMALL[5:300], 1)


def test_a_deletion_removes_its_bytes_without_waiting_for_a_purge(site):
    def copies():
        table = site.store.parts.table(OBJECTS).id
        pages = (site.ring.node(n).store.page(table, after(table), 99, MIB) for n in range(3))
        return sum(SMALL in raw for page in pages for _, raw in page.records)

    put(site, "small", SMALL)
    site.wait(1_000)
    assert copies() == 3
    site.run(site.store.delete("b", "small"))
    site.wait(1_000)
    assert copies() == 0


def test_its_bytes_count_once_towards_a_size_limit(site):
    put(site, "small", SMALL)
    size_bytes = sum(BucketBytes.size_of(*each) for each in rows_of(site, OBJECTS).items())
    assert len(SMALL) < size_bytes < len(SMALL) + 512


def test_the_result_that_raft_logs_and_retains_has_none_of_the_bytes(site, monkeypatch):
    results, add = [], ResultCache.add

    def note(cache, index, items):
        results.extend(result for _, result, _, _ in items)
        add(cache, index, items)

    monkeypatch.setattr(ResultCache, "add", note)
    assert put(site, "k", SMALL) == site.run(site.store.get("b", "k"))
    assert 0 < max(len(each) for each in results if b"etag" in each) < 100
