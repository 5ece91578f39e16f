"""A store copied under its owner: one moment's rows, and never a store to serve from."""

import shutil
from pathlib import Path
from random import Random

import pytest

from anel.errors import CorruptData, DiskFailed
from anel.storage import checkpoint
from anel.storage.checkpoint import copy_database, sizes
from anel.storage.rocks import RocksStore
from anel.storage.store_copy import StoreCopy
from anel.storage.summary import after
from anel.storage.sync_marker import manifest_in_use
from tests.unit.storage.rows import TABLE, open_store, put


def filled(folder: Path, count: int = 50) -> RocksStore:
    store = open_store(folder)
    for number in range(count):
        store.apply(put(number))
    store.put_meta(b"name", b"state")
    store.when_durable(lambda: None, forced=True)
    return store


def test_a_copy_has_what_was_synced_while_the_store_is_open(tmp_path: Path) -> None:
    store = filled(tmp_path / "store")
    copy_database(tmp_path / "store" / "live" / "db", tmp_path / "copy")
    store.apply(put(99))
    copy = StoreCopy(tmp_path / "copy")
    assert sum(1 for _ in copy.records(TABLE, after(TABLE))) == 50
    assert copy.get_meta(b"name") == b"state"
    assert list(copy.metas(b"na")) == [(b"name", b"state")]
    assert not copy.is_recovering
    copy.close()
    store.close()
    assert "CURRENT" in sizes(tmp_path / "copy")


def test_a_copy_has_the_files_of_large_values(tmp_path: Path) -> None:
    store = filled(tmp_path / "store")
    large = Random(1).randbytes(100_000)
    store.apply(put(1, large, 2))
    store.database.flush()
    copy_database(tmp_path / "store" / "live" / "db", tmp_path / "copy")
    store.close()
    copy = StoreCopy(tmp_path / "copy")
    assert any(large in value for _, value in copy.records(TABLE, after(TABLE)))
    copy.close()
    for path in (tmp_path / "copy").glob("*.blob"):
        path.unlink()
    with pytest.raises(CorruptData, match="large values"):
        StoreCopy(tmp_path / "copy")


def test_files_that_go_away_or_grow_meanwhile_make_it_begin_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = filled(tmp_path / "store")
    database = tmp_path / "store" / "live" / "db"
    manifests = iter([3, 4])  # The second look finds another manifest.
    monkeypatch.setattr(
        checkpoint, "manifest_in_use", lambda path: next(manifests, manifest_in_use(path))
    )
    copy_database(database, tmp_path / "copy")
    copy = StoreCopy(tmp_path / "copy")
    assert sum(1 for _ in copy.records(TABLE, after(TABLE))) == 50
    copy.close()
    store.close()


def test_a_copy_put_in_the_stores_place_counts_as_damage(tmp_path: Path) -> None:
    filled(tmp_path / "store").close()
    live = tmp_path / "store" / "live"
    copy_database(live / "db", tmp_path / "copy")
    shutil.rmtree(live)
    live.mkdir()
    shutil.copytree(tmp_path / "copy", live / "db")
    store = open_store(tmp_path / "store", must_exist=True)
    assert store.recovering
    store.close()


def test_a_store_that_is_gone_is_told(tmp_path: Path) -> None:
    with pytest.raises(DiskFailed, match="cannot be copied"):
        copy_database(tmp_path / "nothing", tmp_path / "copy")


def test_a_checkpoint_is_of_the_moment_when_it_was_pinned(tmp_path: Path) -> None:
    store = filled(tmp_path / "store")
    taken = checkpoint.Checkpoint(tmp_path / "store/live/db", tmp_path / "copy")
    taken.prepare()
    store.database.flush()
    store.apply(put(50))  # Not synced.
    store.write_log()
    taken.pin()
    store.apply(put(51))
    store.database.flush()
    store.database.compact_range(None, None)
    taken.complete()
    copy = StoreCopy(tmp_path / "copy")
    assert sum(1 for _ in copy.records(TABLE, after(TABLE))) == 51
    copy.close()
    store.close()


def test_a_table_that_is_still_being_written_stays_out(tmp_path: Path) -> None:
    """Its link would grow after the backup's manifest has noted its size."""
    store = filled(tmp_path / "store")
    database = tmp_path / "store/live/db"
    for name in ("000900.sst", "000901.blob"):
        (database / name).write_bytes(bytes(100))
    copy_database(database, tmp_path / "copy")
    store.close()
    assert not list((tmp_path / "copy").glob("0009*"))
