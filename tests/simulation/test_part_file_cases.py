"""Part files on a ring: their gate, what may overtake them, and lost ones (CORRECTNESS 35)."""

from functools import partial

import pytest

from anel.data import mutation
from anel.data.schema.schema import KAFKA, S3
from anel.doors.kafka.logs.parts import LOG_PARTS
from anel.doors.kafka.topics.part_users import offsets_in
from anel.doors.kit.objects.part_users import objects_with
from anel.files.rows import ONLY_ROW, PARTS, cells_of, prefix_of, written
from anel.internode.messages import Origin, Status
from anel.node import lost_parts
from anel.simulation.doors import backend_of
from anel.storage.parts import part_files
from anel.storage.parts.stubs import is_stub
from anel.storage.summary import after
from tests.simulation.parts_storm import hurry
from tests.simulation.test_parts_beside_a_dead_node import VALUE_BYTES, Site, value

pytestmark = pytest.mark.sim


@pytest.fixture
def site(monkeypatch):
    hurry(monkeypatch)
    monkeypatch.setattr(part_files, "PART_FILE_BYTES_MIN", VALUE_BYTES)
    site = Site(3)
    site.wire.wait(partial(site.replace_all, 0))
    return site


def begin_write(node):
    """Give a replica a part; return its key, and the list that gets the answer."""
    prefix, now, answers = prefix_of(node.schema.table(S3, PARTS), b"new"), node.clock.now(), []
    change = mutation.one_row(now, prefix, ONLY_ROW, written({b"data": value(1)}, now))
    node.replica.mutate(
        node.ring.epoch, Origin.CLIENT, change, lambda it, _: answers.append(it)
    )
    return prefix + ONLY_ROW, answers


def test_a_purge_that_passes_while_the_file_is_written_refuses_the_part(site):
    node = site.node(0)
    files = dict(node.store.disk.files)
    key, answers = begin_write(node)
    node.purging.adopt(node.clock.now(), 0)
    site.world.run(200)
    assert (answers, node.store.get(key)) == ([Status.TOO_OLD], None)
    assert node.store.disk.files == files


@pytest.mark.parametrize(
    ("table", "namer", "names"),
    [
        ((S3, PARTS), objects_with, [["s3://b/copy", "s3://b/source"], ["s3://b/object"]]),
        (
            (KAFKA, LOG_PARTS),
            offsets_in,
            [["offsets 0 to 0 in partition 0 of Kafka topic log"]],
        ),
    ],
)
def test_a_part_that_every_replica_has_lost_stays_on_record_with_all_its_users(
    site, table, namer, names
):
    table_id = site.node(0).schema.table(*table).id
    for machine in site.ring.machines:
        machine.store.disk.files.clear()
        machine.store.page(table_id, after(table_id), 100, 1 << 30)
    site.world.run(5_000)
    node = site.node(0)
    lost = [key for key in node.store.parts.lost if key.startswith(table_id)]
    assert sorted(site.wire.wait(partial(namer, backend_of(node), lost)).values()) == names
    assert sum("has lost parts" in each.text for each in node.health.findings()) == 3


def test_a_part_that_is_lost_during_an_attempt_is_not_named_before_it_was_tried(site):
    node, asked = site.node(0), []
    store, table_id = node.store, node.schema.table(S3, PARTS).id
    stubs = store.scan(table_id, after(table_id), 100, 1 << 30).records
    first, *_, last = [key for key, value in stubs if is_stub(value)]
    recover = node.lost_parts._recover

    async def recover_and_lose_another(table, keys):
        await recover(table, keys)
        store.get(first)

    async def name(keys):
        asked.extend(keys)
        return {}

    node.lost_parts._recover, node.lost_parts.namer_of = (
        recover_and_lose_another,
        lambda _: name,
    )
    store.parts._begin_audit = lambda: None
    store.disk.files.clear()
    store.get(last)
    site.world.run(5_000)
    assert (store.parts.losses, len(store.parts.lost), asked) == (2, 0, [])


def test_only_the_first_lost_parts_are_named(site, monkeypatch):
    monkeypatch.setattr(lost_parts, "NAMED_MAX", 1)
    node, asked = site.node(0), []

    async def name(keys):
        asked.append(len(keys))
        return {key: [key.hex(), "a copy"] for key in keys}

    node.lost_parts.namer_of = lambda _: name
    table_id = node.schema.table(S3, PARTS).id
    for machine in site.ring.machines:
        machine.store.disk.files.clear()
        machine.store.page(table_id, after(table_id), 100, 1 << 30)
    site.world.run(5_000)
    assert (len(node.store.parts.lost), max(asked), len(node.lost_parts.names())) == (3, 1, 1)


def test_lost_parts_return_to_all_replicas_when_one_gets_its_files_back(site):
    table_id = site.node(0).schema.table(S3, PARTS).id
    site.node(0).store.expect_tombstones(table_id)  # A stored table may be marked so.
    stores, whole = (
        [it.store for it in site.ring.machines],
        (table_id, after(table_id), 99, 1 << 30),
    )
    files, page = dict(stores[0].disk.files), stores[0].page(*whole)
    for store in stores:
        store.disk.files.clear()
        assert store.page(*whole) != page
    site.world.run(3_000)
    stores[0].disk.files.update(files)
    assert site.world.run(30_000, lambda: not any(it.parts.lost for it in stores))
    assert all(store.page(*whole) == page for store in stores)


@pytest.mark.parametrize("is_of_file", [False, True])
def test_a_part_that_arrives_after_its_sweep_stays_deleted(site, is_of_file):
    parts, write = site.store.parts, site.store.parts._send

    async def write_late(name, key, *rest, **options):
        if name == PARTS:
            await parts.delete_part(key, parts.backend.now())
        await write(name, key, *rest, **options)

    parts._send, parts.shares_equal_parts = write_late, is_of_file
    part = site.wire.wait(partial(parts.put, value(1))).only
    key = prefix_of(parts.table(PARTS), part.digest) + ONLY_ROW
    assert not any(cells_of(it.store.get(key) or b"", 0) for it in site.ring.machines)
