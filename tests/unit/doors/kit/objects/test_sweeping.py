"""The sweeper deletes the parts that nothing refers to, and no part that a copy shares."""

from functools import partial

import pytest

from anel.doors.http.files.store import FileStore
from anel.doors.kit.objects.records import Metadata
from anel.doors.kit.objects.rows import versions_in_use
from anel.doors.kit.parts import sweeper as sweeper_module
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.parts.sweeper import Sweeper
from anel.files.rows import LISTS, PARTS, cells_of
from tests.unit.doors.kit.objects.site import Site

LEASE_MS, AGE_MS = 2_000, 4_000


@pytest.fixture
def site():
    site = Site()
    site.store.parts.lease_ms = LEASE_MS
    site.bucket("b")
    return site


def live_rows(site, table):
    found = []
    site.run(site.store.parts.scan(table, lambda _, raw: found.append(bool(cells_of(raw, 0)))))
    return sum(found)


def sweep(site, sweeper, times):
    for _ in range(times):
        site.wait(AGE_MS + 1)
        site.run(sweeper.sweep())


def test_parts_go_with_the_last_object_or_upload_that_has_them(site, monkeypatch):
    monkeypatch.setattr(sweeper_module, "FILES_SWEPT_PARTS_MAX", 1)  # Each version is a batch.
    store = site.store
    sweeper = Sweeper(store.parts, partial(versions_in_use, store.parts), AGE_MS)
    site.put("b", "original", b"shared")
    source, content = site.run(store.share("b", "original"))
    site.run(store.put("b", "copy", content, source.etag))
    site.run(store.delete("b", "original"))
    site.run(store.write(b"never named"))
    upload = site.run(store.create_upload("b", "open", Metadata()))
    site.put_part("b", upload, 1, b"uploaded")
    sweep(site, sweeper, 2)
    assert live_rows(site, PARTS) == 2
    assert site.read("b", "copy") == b"shared"
    site.run(store.delete("b", "copy"))
    site.run(store.abort_upload("b", "open", upload.id))
    sweep(site, sweeper, 2)
    assert (live_rows(site, PARTS), live_rows(site, LISTS)) == (0, 0)


@pytest.mark.parametrize("is_renewed", [True, False], ids=["as it is", "planted bug"])
def test_an_object_that_is_renamed_past_every_scan_keeps_its_parts(
    site, monkeypatch, is_renewed
):
    store, names = site.store, ["a", "b"]

    async def forget(*_):
        pass

    async def scan_that_misses_it():
        source, content = await store.share("b", names[0])
        await store.put("b", names[1], content, source.etag)
        await store.delete("b", names[0])
        names.reverse()
        return set()

    if not is_renewed:
        monkeypatch.setattr(PartStore, "renew", forget)
    site.put("b", "a", b"data")
    sweep(site, Sweeper(store.parts, scan_that_misses_it, AGE_MS), 4)
    # A read would not tell: a node serves its own copy of a deleted part until the purge.
    assert live_rows(site, PARTS) == is_renewed


def test_a_copy_that_commits_after_a_scan_delays_the_sweep_by_its_lease(site):
    """The first scan misses the copy; another copy of it commits just after the second sweep."""
    store = site.store
    sweeper = Sweeper(store.parts, partial(versions_in_use, store.parts), AGE_MS)
    site.put("b", "a", b"data")
    site.wait(AGE_MS)
    _, content = site.run(store.share("b", "a"))
    site.run(store.delete("b", "a"))
    site.run(sweeper.sweep())
    site.run(store.put("b", "b", content, ""))
    site.wait(AGE_MS + 1)
    site.run(
        store.get("b", "b")
    )  # The second copy has read its source, and has yet to renew it.
    site.run(store.delete("b", "b"))
    site.run(sweeper.sweep())
    assert live_rows(site, PARTS) == 1


def test_the_sweeper_of_files_leaves_an_object_with_the_same_bytes(site):
    files = FileStore(site.store.backend, site.store.parts.draw)
    files.make_tables()
    files.lease_ms = 0
    site.run(files.put(b"same"))
    site.put("b", "a", b"same")
    sweep(site, Sweeper(files, files.versions_in_use, AGE_MS), 2)
    left = []
    site.run(files.scan(PARTS, lambda _, raw: left.extend(cells_of(raw, 0))))
    assert (left, live_rows(site, PARTS)) == ([], 1)
