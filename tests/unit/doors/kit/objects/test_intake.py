"""Uploads count while they are in flight, and a refused one gives its bytes back at once."""

from functools import partial

import pytest

from anel.data.size_limits import Limitable, LimitChange
from anel.doors.kit.body import Incoming
from anel.doors.kit.objects.records import Condition, Metadata
from anel.doors.kit.ring import spawn
from anel.errors import OverLimit, Overloaded
from anel.files.rows import PART_BYTES
from anel.limits import MIB, SIZE_REPORT_MS
from tests.unit.doors.kit.objects.site import Site, refused
from tests.unit.doors.kit.objects.test_reclaiming import NEW, OLD, holds


@pytest.fixture
def site():
    site = Site()
    set_limit(site, site.bucket("b"), 40 * MIB)
    return site


def set_limit(site, bucket, size_bytes):
    site.run(site.store.change_limit(LimitChange(Limitable.BUCKET, bucket, size_bytes)))
    site.wait(3 * SIZE_REPORT_MS)


def upload(site, data, commit):
    with site.store.intake("b") as intake:
        return site.run(intake.commit(commit(site.run(intake.write(data)), "etag")))


def test_only_the_put_whose_condition_fails_loses_its_bytes(site):
    put = partial(site.store.put, "b", "key", condition=Condition(is_absent=True))
    upload(site, OLD, put)
    with refused("PreconditionFailed"):
        upload(site, NEW, put)
    assert (holds(site, OLD), holds(site, NEW)) == (True, False)


def test_a_part_that_the_leader_refuses_goes_and_the_acknowledged_one_stays(site):
    upload_id = site.run(site.store.create_upload("b", "key", Metadata())).id
    upload(site, OLD, partial(site.store.put_part, "b", "key", upload_id, 1))

    def put_beyond_the_limit(*arguments):
        set_limit(site, "b", 1)
        return site.store.put_part("b", "key", upload_id, 2, *arguments)

    with pytest.raises(OverLimit):
        upload(site, NEW, put_beyond_the_limit)
    assert (holds(site, OLD), holds(site, NEW)) == (True, False)


def test_a_long_upload_that_breaks_off_loses_even_the_parts_under_way(site):
    parts, add_part = site.store.parts, site.store.parts.add_part

    async def add_late(*arguments):
        await parts.ring.sleep(500)
        return await add_part(*arguments)

    parts.lease_ms, parts.add_part = 2_400, add_late  # The lease is renewed within a second.
    with site.store.intake("b") as intake:
        writer = intake.writer(Incoming(None, list, list))
        writer.take(OLD.ljust(PART_BYTES))
        site.wait(500)
        assert holds(site, OLD)
        writer.take(OLD.ljust(PART_BYTES))
        assert writer._under_way
    assert not holds(site, OLD)


def test_of_a_crowd_at_all_nodes_only_one_upload_begins_and_the_others_are_told_to_retry(site):
    outcomes = []
    for store in site.stores * 3:
        spawn(partial(store.intake("b").reserve, 30 * MIB), outcomes.append)
    assert site.world.run(20_000, lambda: len(outcomes) == 9)
    assert outcomes.count(None) == 1
    assert {type(each) for each in outcomes if each} == {Overloaded}


def test_an_upload_gets_the_room_that_another_gives_up(site):
    outcomes = []
    with site.store.intake("b") as first:
        site.run(first.reserve(30 * MIB))
        spawn(partial(site.stores[1].intake("b").reserve, 30 * MIB), outcomes.append)
        site.wait(2_000)
        assert outcomes == []
    assert site.world.run(5_000, lambda: outcomes == [None])


def test_a_body_of_unknown_size_ends_at_the_limit_unless_that_is_removed(site):
    with site.store.intake("b") as intake:
        for size_mib in range(40):
            site.run(intake.reserve(size_mib * MIB))
        with pytest.raises(OverLimit):
            site.run(intake.reserve(40 * MIB))
        set_limit(site, "b", 0)
        site.run(intake.reserve(80 * MIB))


def test_only_replaced_bytes_are_garbage_which_stops_new_uploads_alone(site):
    (limited,) = site.ring.node(0).size_limits.all()
    data = bytes(50_000)
    opened = site.run(site.store.create_upload("b", "key", Metadata()))
    part = site.put_part("b", opened, 1, data)
    site.wait(
        SIZE_REPORT_MS
    )  # A follower that applies both entries together never has the part.
    site.run(site.store.complete_upload("b", "key", opened.id, [part], "etag-1"))
    site.run(site.store.set_tags("b", "key", {"a": "b"}))
    site.wait(SIZE_REPORT_MS)
    assert limited.obsolete_bytes // len(data) == 0
    site.put("b", "key", data)
    site.wait(SIZE_REPORT_MS)
    assert limited.obsolete_bytes // len(data) == 1
    with site.stores[1].intake("b") as earlier:
        site.run(earlier.reserve(0))
        limited.crowds_disk = True
        site.wait(3 * SIZE_REPORT_MS)
        site.run(earlier.reserve(MIB))
    with pytest.raises(Overloaded, match="deleted and expired data"):
        site.run(site.stores[1].intake("b").reserve(0))
