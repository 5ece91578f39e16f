"""A topic whose batches are in parts is restored with them, and no part is left without a log."""

from contextlib import ExitStack

import pytest

from anel.data import row
from anel.data.schema.schema import KAFKA
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.logs.parts import LOG_PARTS
from anel.doors.kafka.logs.rows import part_row
from anel.doors.kit.backups.objects import Wanted
from anel.limits import KAFKA_LARGE_BYTES
from anel.storage.summary import after
from tests.clients.all_ports.test_restore_collisions import Site
from tests.kit.kafka import checked
from tests.process.kit.waiting import wait_until

VALUES = [
    b"%d" % number for number in range(20)
]  # A part each, in two partitions of their table.


def live_keys(site, name):
    def scan():
        node = site.node.server.node
        table = node.schema.table(KAFKA, name)
        found = (
            node.store.page(table.id, after(table.id), 999, 1 << 30).records if table else []
        )
        return [key for key, raw in found if row.live(row.decode(raw), 0).exists]

    return site.ring.call(scan)


def stored_parts(site):
    return len(live_keys(site, LOG_PARTS))


def values(site, topic="events"):
    return [record.value for record in site.kafka.read(topic)]


def fill(site):
    site.kafka.create("events", segment_bytes=14)
    for value in VALUES:
        site.kafka.append("events", value)
    last_part = part_row(len(VALUES) - 1)  # A part is stored before its log uses it.
    wait_until(lambda: any(key.endswith(last_part) for key in live_keys(site, LOGS)))
    wait_until(lambda: stored_parts(site) == len(VALUES))


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    """One from before any batch had moved, and one with the topic."""
    folder = tmp_path_factory.mktemp("backups")
    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        site.kafka.append(site.kafka.create("other"), b"in a row")
        early = site.back_up(folder / "early")
        fill(site)
        return early, site.back_up(folder / "late")


@pytest.fixture
def site(backups):
    with ExitStack() as stack:
        site = Site(stack, "memory")
        site.restore(backups[1])
        yield site


def test_a_copy_has_parts_of_its_own(site, backups):
    site.restore(backups[1], only=Wanted("topic", "events", "copy"))
    assert (values(site), stored_parts(site)) == (VALUES, 2 * len(VALUES))
    site.kafka.delete("events")
    wait_until(lambda: stored_parts(site) == len(VALUES))
    assert values(site, "copy") == VALUES


def test_parts_come_back_over_their_own_deletion(site, backups):
    site.kafka.delete("events")
    wait_until(lambda: not stored_parts(site))
    site.restore(backups[1], only=Wanted("topic", "events"))
    assert values(site) == VALUES


def test_a_merge_adds_no_part_that_the_rings_log_has_given_up(site, backups):
    checked(site.kafka.delete_records("events", 15))
    wait_until(lambda: stored_parts(site) == 5)
    site.restore(backups[1], merge=True)
    assert (values(site), stored_parts(site)) == (VALUES[15:], 5)


def test_a_backup_without_parts_replaces_those_of_the_ring(site, backups):
    site.restore(backups[0], KAFKA, replace=True)
    assert (values(site, "other"), stored_parts(site)) == ([b"in a row"], 0)


def test_large_appends_are_parts_at_once_and_return_from_a_backup(tmp_path):
    large = [bytes([number]) * KAFKA_LARGE_BYTES for number in range(8)]
    sent = [b"before", *large, b"between", *large]
    with ExitStack() as stack:
        first = Site(stack, "rocksdb")
        first.kafka.create("events")
        for value in sent:
            first.kafka.append("events", value)
        assert stored_parts(first)  # Rows would move only from 16 MiB on.
        assert values(first) == sent
        backup = first.back_up(tmp_path / "backup")
    with ExitStack() as stack:
        second = Site(stack, "memory")
        second.restore(backup)
        for value in large:
            second.kafka.append("events", value)
        assert values(second) == sent + large
