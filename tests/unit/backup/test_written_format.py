"""A store, a backup, a twin and a salvage are written in the current format, whatever their source."""

import json
import os
import shutil
from contextlib import closing

import pytest

from anel.backup.manifest import MANIFEST, is_salvaged, read_manifests
from anel.backup.salvaging.salvage import Salvage
from anel.cli.backup.backup import backup
from anel.cli.backup.branch import branch_ring
from anel.data.schema.built_in import redis_schema
from anel.data.schema.schema import Schema, encode
from anel.errors import CommandFailed, DiskFailed, UnknownFormat
from anel.storage.folder import recorded_format
from anel.storage.layout.formats import StoreFormat
from anel.storage.store_copy import StoreCopy
from tests.unit.backup.test_backup_set import schema
from tests.unit.backup.test_salvage import ROWS, Node
from tests.unit.storage.rows import open_store

each_format = pytest.mark.parametrize("recorded", StoreFormat)


def stopped_node(top, recorded, members=1, metas=()):
    node = Node(top, members=members)
    node.write(metas=list(metas))
    (node.home / "store/FORMAT").write_text(f"anel store format {recorded}\n")
    return node


def numbers_in(folder):
    (path,) = folder.rglob(MANIFEST)
    manifest = json.loads(path.read_text())
    return manifest["format"], manifest["store_format"]


@pytest.mark.parametrize("is_damaged", [False, True])
@each_format
def test_a_store_is_raised_before_its_first_write(tmp_path, recorded, is_damaged):
    node = stopped_node(tmp_path, recorded)
    if is_damaged:
        (node.live / "synced").unlink()
    with closing(open_store(node.home / "store")) as store:
        assert (node.home / "store/FORMAT").read_text() == "anel store format 6\n"
        assert store.recovering == is_damaged


def test_a_store_that_cannot_be_raised_stays_closed_and_whole(tmp_path, monkeypatch):
    root, replace = stopped_node(tmp_path, 3).home / "store", os.replace

    def refuse_format(source, target):
        if os.path.basename(target) == "FORMAT":
            raise OSError("no room")
        replace(source, target)

    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", refuse_format)
        with pytest.raises(DiskFailed, match="no room"):
            open_store(root)
    assert recorded_format(root) == 3
    with closing(open_store(root)) as store:
        assert (recorded_format(root), store.recovering) == (6, False)


@each_format
def test_a_backup_and_a_twin_have_it_and_leave_their_source_as_it_is(tmp_path, recorded):
    with_redis = encode(Schema({**schema().states, **redis_schema(1).states}))
    node = stopped_node(tmp_path, recorded, metas=[(b"schema", with_redis)])
    backup(str(node.home), None, str(tmp_path / "backup"), as_json=True)
    assert numbers_in(tmp_path / "backup") == (9, 6)
    branch_ring(str(tmp_path / "twin"), str(node.home), as_json=True)
    assert recorded_format(tmp_path / "twin/node0/store") == 6
    StoreCopy(node.live / "db").close()
    assert recorded_format(node.home / "store") == recorded


@each_format
def test_a_store_that_is_salvaged_in_place_has_it(tmp_path, recorded):
    node = stopped_node(tmp_path, recorded)
    node.flip(ROWS[b"k7"])
    node.salvage()
    assert (node.live / "LOST.txt").exists()
    assert recorded_format(node.home / "store") == 6


@each_format
def test_a_salvaged_backup_has_its_own_number(tmp_path, recorded):
    node = stopped_node(tmp_path, recorded, members=3)
    backup(str(node.home), None, str(tmp_path / "backup"), as_json=True)
    for source in (None, tmp_path / "backup"):
        shutil.rmtree(tmp_path / "out", ignore_errors=True)
        node.salvage(source=source, to=tmp_path / "out", accept_older=True)
        assert numbers_in(tmp_path / "out") == (10, 6)
    assert recorded_format(node.home / "store") == recorded


def test_a_copy_that_has_lost_its_manifest_has_it(tmp_path):
    node = stopped_node(tmp_path, 1)
    backup(str(node.home), None, str(tmp_path / "backup"), as_json=True)
    (tmp_path / "out").mkdir()
    with Salvage(tmp_path / "out", None, accepts_older=True) as job:
        job.add_unlisted_copy(tmp_path / "backup" / node.home.name)
        job.copy()
        job.complete(job.judge(0, is_whole_ring=True), 0)
    assert numbers_in(tmp_path / "out")[1] == 6


def test_a_store_of_a_later_format_is_neither_backed_up_nor_salvaged(tmp_path):
    node = stopped_node(tmp_path, 7)
    with pytest.raises(UnknownFormat):
        backup(str(node.home), None, str(tmp_path / "backup"), as_json=True)
    with pytest.raises(UnknownFormat):
        node.salvage(to=tmp_path / "out", accept_older=True)


def test_manifests_of_all_formats_are_read_and_a_later_one_is_refused(tmp_path):
    backup(str(stopped_node(tmp_path, 6).home), None, str(tmp_path / "backup"), as_json=True)
    (path,) = (tmp_path / "backup").rglob(MANIFEST)

    def read_as(number):
        path.write_text(json.dumps(json.loads(path.read_text()) | {"format": number}))
        return read_manifests(tmp_path / "backup")[0][path.parent]

    assert [number for number in range(1, 11) if is_salvaged(read_as(number))] == [4, 6, 8, 10]
    with pytest.raises(CommandFailed, match="a format unknown to this release"):
        read_as(11)


def test_tables_have_format_6_whatever_the_default_of_rocksdb(tmp_path):
    footers = {it.read_bytes()[-12:-8] for it in Node(tmp_path).live.glob("db/*.sst")}
    assert footers == {(6).to_bytes(4, "little")}
