"""Whatever writes a store or a backup from another keeps the format of its source."""

import json
import shutil
from contextlib import closing

import pytest

from anel.backup.manifest import MANIFEST
from anel.backup.salvaging.salvage import Salvage
from anel.cli.backup.backup import backup
from anel.cli.backup.branch import branch_ring
from anel.data.schema.built_in import redis_schema
from anel.data.schema.schema import Schema, encode
from anel.storage.folder import recorded_format
from anel.storage.layout.formats import PACKED_HASHES_FLAG, SERVING_FORMAT, StoreFormat
from anel.storage.opening import create_from_copy
from tests.unit.backup.test_backup_set import schema
from tests.unit.backup.test_salvage import ROWS, Node, flip
from tests.unit.storage.rows import open_store

PACKED = StoreFormat.PART_FILES_AND_PACKED_HASHES
# What the file FORMAT says, whether release 0.8 has set its flag, and the true format.
SOURCES = pytest.mark.parametrize(
    ("recorded", "has_flag", "expected"),
    [*((each, False, each) for each in StoreFormat), (2, True, PACKED), (1, True, PACKED)],
)


def stopped_node(top, recorded, has_flag, members=1, metas=()):
    node = Node(top, members=members)
    node.write(metas=[*metas, *[(PACKED_HASHES_FLAG, b"\1")] * has_flag])
    (node.home / "store/FORMAT").write_text(f"anel store format {recorded}\n")
    return node


def numbers_in(folder):
    (path,) = folder.rglob(MANIFEST)
    manifest = json.loads(path.read_text())
    return manifest["format"], manifest["store_format"]


@SOURCES
def test_a_backup_and_a_twin_keep_it(tmp_path, recorded, has_flag, expected):
    with_redis = encode(Schema({**schema().states, **redis_schema(1).states}))
    node = stopped_node(tmp_path, recorded, has_flag, metas=[(b"schema", with_redis)])
    backup(str(node.home), None, str(tmp_path / "backup"), as_json=True)
    assert numbers_in(tmp_path / "backup") == (5 if expected > PACKED else expected, expected)
    branch_ring(str(tmp_path / "twin"), str(node.home), as_json=True)
    assert recorded_format(tmp_path / "twin/node0/store") == expected


@SOURCES
def test_a_salvage_keeps_it(tmp_path, recorded, has_flag, expected):
    node = stopped_node(tmp_path, recorded, has_flag)
    node.flip(ROWS[b"k7"])
    node.salvage()
    assert (node.live / "LOST.txt").exists()
    assert recorded_format(node.home / "store") == expected
    with closing(open_store(node.home / "store")) as store:
        assert store.format == max(expected, SERVING_FORMAT)


@SOURCES
def test_a_salvaged_backup_has_it_beside_its_own_number(tmp_path, recorded, has_flag, expected):
    node = stopped_node(tmp_path, recorded, has_flag, members=3)
    backup(str(node.home), None, str(tmp_path / "backup"), as_json=True)
    for source in (None, tmp_path / "backup"):
        shutil.rmtree(tmp_path / "out", ignore_errors=True)
        node.salvage(source=source, to=tmp_path / "out", accept_older=True)
        assert numbers_in(tmp_path / "out") == (6 if expected > PACKED else 4, expected)


def test_a_salvage_that_cannot_read_the_flag_assumes_it(tmp_path):
    node = stopped_node(tmp_path, 1, has_flag=True)
    (table,) = (
        it for it in node.live.glob("db/*.sst") if PACKED_HASHES_FLAG in it.read_bytes()
    )
    flip(table, table.read_bytes().find(PACKED_HASHES_FLAG))
    node.salvage(to=tmp_path / "out", accept_older=True)
    assert numbers_in(tmp_path / "out")[1] >= PACKED


def test_a_copy_that_has_lost_its_manifest_gets_the_newest_format(tmp_path):
    node = stopped_node(tmp_path, 1, has_flag=False)
    backup(str(node.home), None, str(tmp_path / "backup"), as_json=True)
    (tmp_path / "out").mkdir()
    with Salvage(tmp_path / "out", None, accepts_older=True) as job:
        job.add_unlisted_copy(tmp_path / "backup" / node.home.name)
        job.copy()
        job.complete(job.judge(0, is_whole_ring=True), 0)
    assert numbers_in(tmp_path / "out")[1] == SERVING_FORMAT


def test_a_copy_with_the_flag_raises_the_format_that_its_manifest_has_lowered(tmp_path):
    database = stopped_node(tmp_path, 1, has_flag=True).live / "db"
    names = [each.name for each in database.iterdir()]
    create_from_copy(tmp_path / "new", database, names, {}, StoreFormat.FIRST)
    assert recorded_format(tmp_path / "new") == PACKED


@pytest.mark.parametrize("is_damaged", [False, True])
@pytest.mark.parametrize("recorded", StoreFormat)
def test_an_older_store_is_raised_before_its_first_write(tmp_path, recorded, is_damaged):
    node = stopped_node(tmp_path, recorded, has_flag=False)
    if is_damaged:
        (node.live / "synced").unlink()
    with closing(open_store(node.home / "store")) as store:
        assert (recorded_format(node.home / "store"), store.recovering) == (
            max(recorded, SERVING_FORMAT),
            is_damaged,
        )


def test_a_store_is_raised_on_demand_and_its_database_tells_so(tmp_path):
    node = stopped_node(tmp_path, SERVING_FORMAT, has_flag=True)
    root = node.home / "store"
    for expected in (SERVING_FORMAT, max(StoreFormat)):
        with closing(open_store(root)) as store:
            assert store.format == recorded_format(root) == expected
            store.raise_format()
    names = [each.name for each in (node.live / "db").iterdir()]
    create_from_copy(tmp_path / "new", node.live / "db", names, {}, StoreFormat.FIRST)
    assert recorded_format(tmp_path / "new") == max(StoreFormat)


def test_tables_have_the_format_that_earlier_releases_read(tmp_path):
    footers = {it.read_bytes()[-12:-8] for it in Node(tmp_path).live.glob("db/*.sst")}
    assert footers == {(6).to_bytes(4, "little")}
