"""Replaced and deleted objects give their bytes back without a sweep or a purge."""

from functools import partial

import pytest

from anel.doors.kit.objects import commands
from anel.doors.kit.objects import store as store_module
from anel.doors.kit.objects.records import Metadata, Rule
from anel.doors.kit.objects.rows import shard_of, versions_in_use
from anel.doors.kit.parts import reclaimer as reclaimer_module
from anel.doors.kit.parts import store as parts_module
from anel.doors.kit.parts.sweeper import Sweeper
from anel.files.rows import LISTS, PART_BYTES, PARTS
from anel.limits import PART_LEASE_MS
from anel.runtime.host.door_backend import DoorBackend
from anel.storage.summary import after
from tests.unit.doors.kit.objects.site import Site

OLD, NEW = b"old bytes " * 100, b"new bytes " * 100
ROUNDS_MS = 1_000


@pytest.fixture
def site():
    site = Site()
    site.bucket("b")
    return site


def records(site, table, node=0):
    table_id = site.store.parts.table(table).id
    return site.ring.node(node).store.page(table_id, after(table_id), 10_000, 1 << 30).records


def holds(site, data):
    """Return whether any disk has some bytes, after the reclaimers have had their time."""
    site.wait(ROUNDS_MS)
    return any(data in raw for node in range(3) for _, raw in records(site, PARTS, node))


def overwrite(site):
    site.put("b", "key", OLD)
    site.put("b", "key", NEW)


def delete(site):
    site.put("b", "key", OLD)
    site.run(site.stores[1].delete("b", "key"))


def expire(site):
    site.put("b", "key", OLD)
    site.run(site.store.configure("b", "lifecycle", b"", rules=[Rule(expire_at_ms=1)]))
    site.run(site.store.run(shard_of("b", "key"), commands.Expire(), type(None)))


def upload_with(site, *parts):
    upload = site.run(site.store.create_upload("b", "key", Metadata()))
    return upload.id, [site.put_part("b", upload, *part) for part in parts]


def abort(site):
    site.run(site.store.abort_upload("b", "key", upload_with(site, (1, OLD))[0]))


def upload_a_part_again(site):
    upload_with(site, (1, OLD), (1, NEW))


def complete_over_an_object_and_without_a_part(site):
    site.put("b", "key", OLD)
    upload_id, parts = upload_with(site, (1, NEW), (2, OLD))
    site.run(site.store.complete_upload("b", "key", upload_id, parts[:1], "tag"))
    assert holds(site, NEW)


@pytest.mark.parametrize(
    "removal",
    [
        overwrite,
        delete,
        expire,
        abort,
        upload_a_part_again,
        complete_over_an_object_and_without_a_part,
    ],
)
def test_bytes_leave_the_disks_with_their_reference(site, removal):
    removal(site)
    assert not holds(site, OLD)


def test_two_small_rows_remain_of_each_part(site, monkeypatch):
    monkeypatch.setattr(parts_module, "_LIST_ROWS_AT_ONCE", 2)
    site.put("b", "key", bytes(2 * PART_BYTES + 1))
    site.run(site.store.delete("b", "key"))
    site.wait(ROUNDS_MS)
    for table in (LISTS, PARTS):
        sizes = [len(key) + len(raw) for key, raw in records(site, table)]
        assert len(sizes) == 3
        assert max(sizes) < 140


def test_a_change_of_the_acl_keeps_the_bytes(site):
    site.put("b", "key", OLD)
    site.run(site.store.set_acl("b", "key", is_public=True))
    assert holds(site, OLD)


def test_bytes_go_when_their_download_has_ended(site):
    reader = site.stores[2].read(site.put("b", "key", OLD))
    site.put("b", "key", NEW)
    assert holds(site, OLD)
    assert site.run(reader.read_all()) == OLD
    assert not holds(site, OLD)


def test_a_reader_that_was_never_closed_is_forgotten(site):
    site.store.read(site.put("b", "key", OLD))
    site.wait(PART_LEASE_MS)
    site.store.read(site.put("b", "key", NEW))
    assert not holds(site, OLD)


def test_a_live_node_that_does_not_answer_is_waited_for(site):
    site.put("b", "key", OLD)
    site.put("b", "key", OLD + NEW)
    site.ring.cut((2, 0))
    site.wait(ROUNDS_MS)
    assert site.ring.ids[2] in site.ring.node(0).door_calls.live_peers()
    assert reclaimer_module.reclaimer_of(site.store.parts).deleted == 0


def writes_are_not_synced(patch):
    patch.setattr(DoorBackend, "waits_for_fsync", False)


def its_parts_are_keyed_by_number(patch):
    """Such a stored version may have a second reference without a renewal."""
    patch.setattr(parts_module, "stamped_key", lambda version, _: version + b"0")


def too_many_versions_wait(patch):
    patch.setattr(reclaimer_module, "_WAITING_MAX", 0)


@pytest.mark.parametrize(
    "reason",
    [
        writes_are_not_synced,
        its_parts_are_keyed_by_number,
        too_many_versions_wait,
    ],
)
def test_what_is_left_to_the_sweeper_goes_without_a_purge(site, monkeypatch, reason):
    reason(monkeypatch)
    overwrite(site)
    assert holds(site, OLD)
    parts = site.store.parts
    parts.lease_ms = 0
    for _ in range(2):
        site.run(Sweeper(parts, partial(versions_in_use, parts), 0).sweep())
        site.wait(1)
    assert not holds(site, OLD)
    assert site.read("b", "key") == NEW


def test_a_source_that_is_replaced_at_every_try_is_copied_byte_by_byte(site, monkeypatch):
    store, other = site.store, site.stores[1]
    versions = [bytes([number]) * (PART_BYTES + 9) for number in range(2)]
    renew = store.parts.renew

    async def renew_too_late(extents):
        await other.put("b", "key", await other.write(versions[1]), "new")
        await store.ring.sleep(ROUNDS_MS)
        await renew(extents)

    monkeypatch.setattr(store_module, "_SHARE_TRIES", 1)
    monkeypatch.setattr(store.parts, "renew", renew_too_late)
    site.put("b", "key", versions[0])
    source, content = site.run(store.share("b", "key"))
    site.run(store.put("b", "copy", content, source.etag))
    site.run(store.delete("b", "key"))
    site.wait(ROUNDS_MS)
    assert (source.etag, site.read("b", "copy")) == ("new", versions[1])
