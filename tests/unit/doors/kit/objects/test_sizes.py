"""A bucket with a size limit counts its objects and open uploads, and refuses to grow beyond it."""

import pytest

from anel.data.size_limits import Limitable, LimitChange
from anel.doors.kit.objects.records import ENABLED, Metadata
from anel.errors import OverLimit
from anel.flow import gather
from anel.limits import SIZE_REPORT_MS
from tests.unit.doors.kit.objects.site import Site, refused

LIMIT, DATA = 105_000, b"x" * 10_000


def limited_site(nodes):
    site = Site(nodes)
    site.bucket("other")
    site.put(site.bucket("full"), "before/0", DATA)
    site.run(site.store.change_limit(LimitChange(Limitable.BUCKET, "full", LIMIT)))
    site.wait(3 * SIZE_REPORT_MS)
    return site


def used(site):
    """Return the number of objects' worth that each node counts."""
    site.wait(3 * SIZE_REPORT_MS)
    tables = (table for each in site.stores for table in each.backend.size_limits.values())
    return {table.named("full").used_bytes // len(DATA) for table in tables}


@pytest.mark.parametrize("nodes", [3, 5])
def test_objects_and_parts_count_until_they_are_deleted(nodes):
    site = limited_site(nodes)
    upload = site.run(site.store.create_upload("full", "large", Metadata()))
    parts = [site.put_part("full", upload, number, DATA) for number in (1, 2, 3)]
    for number in range(6):
        site.put("full", f"{number}/key", DATA)
    assert used(site) == {10}
    for attempt in (
        lambda: site.put("full", "new", DATA),
        lambda: site.put_part("full", upload, 4, DATA),
        lambda: site.run(site.stores[-1].intake("full").reserve(len(DATA))),
    ):
        with pytest.raises(OverLimit, match="bucket full would exceed its size limit"):
            attempt()
    site.put("other", "key", DATA * 20)
    site.run(site.store.complete_upload("full", "large", upload.id, parts[:2], "etag"))
    assert used(site) == {9}
    site.run(site.store.delete("full", "large"))
    site.run(site.stores[-1].intake("full").reserve(3 * len(DATA)))
    assert used(site) == {7}


def test_versions_count_until_they_are_deleted_by_their_ids():
    site = Site(3)
    site.run(site.store.configure(site.bucket("full"), "versioning", b"", versioning=ENABLED))
    first = site.put("full", "key", DATA)
    site.run(site.store.change_limit(LimitChange(Limitable.BUCKET, "full", LIMIT)))
    assert used(site) == {1}
    for _ in range(9):
        site.put("full", "key", DATA)
    site.run(site.store.delete("full", "key"))
    assert used(site) == {10}
    with pytest.raises(OverLimit, match=r"Old versions .* by their ids"):
        site.put("full", "key", DATA)
    site.run(site.store.delete("full", "key", first.version_id))
    assert used(site) == {9}


def test_uploads_that_commit_together_hardly_pass_the_limit():
    site = limited_site(3)
    content = site.run(site.store.write(DATA))
    puts = [lambda n=n: site.store.put("full", f"{n}/key", content, "etag") for n in range(20)]
    with pytest.raises(OverLimit):
        site.run(gather(site.store.backend, puts))
    assert 10 <= max(used(site)) <= 16  # Three leaders hear late of each other's writes.


def test_deleting_a_bucket_does_not_lift_its_limit():
    site = limited_site(3)
    site.run(site.store.delete("full", "before/0"))
    site.run(site.store.delete_bucket("full"))
    site.bucket("full")
    with pytest.raises(OverLimit):
        site.put("full", "key", DATA * 11)


def test_only_a_bucket_that_exists_gets_a_limit():
    site = Site()
    with refused("NoSuchBucket"):
        site.run(site.store.change_limit(LimitChange(Limitable.BUCKET, "typo", LIMIT)))
