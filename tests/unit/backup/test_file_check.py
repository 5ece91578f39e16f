"""A node finds a flipped bit in each kind of file that a restore would read."""

import shutil
from contextlib import closing
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest
from rocksdict import Options, Rdict

from anel.backup.node.file_check import DamagedFileError, check_file
from anel.errors import DiskFailed
from anel.storage.integrity import table_check
from anel.storage.rocks_options import STRICT, write_options
from anel.storage.store_copy import StoreCopy

VALUES = {
    name: Random(name).randbytes(size)
    for name, size in {"table": 900, "blob": 40_000, "obsolete": 40_000, "log": 900}.items()
}


@pytest.fixture
def folder(tmp_path):
    write_options(folder := tmp_path / "db", STRICT)
    options, families = Options.load_latest(str(folder))
    options.create_if_missing(True)
    options.create_missing_column_families(True)
    database = Rdict(str(folder), options, families)
    for name in ("table", "blob", "obsolete"):
        database[name.encode()] = VALUES[name]
    database.flush()
    database[b"obsolete"], database[b"log"] = b"later", VALUES["log"]
    database.flush_wal(True)
    shutil.copytree(folder, copy := tmp_path / "copy" / "db", ignore=lambda *_: ["LOCK"])
    database.close()
    return copy


def damaged_in(folder):
    found = []
    for path in sorted(folder.iterdir()):
        try:
            check_file(path)
        except DamagedFileError:
            found.append(path.suffix)
    return found


@pytest.mark.parametrize(
    ("value", "suffix", "is_harmful"),
    [
        ("table", ".sst", True),
        ("blob", ".blob", True),
        ("obsolete", ".blob", False),
        ("log", ".log", True),
    ],
)
def test_a_flipped_bit_is_found_unless_its_value_is_obsolete(folder, value, suffix, is_harmful):
    assert damaged_in(folder) == []
    piece = VALUES[value][400:464]
    (path,) = (each for each in folder.glob(f"*{suffix}") if piece in each.read_bytes())
    path.write_bytes(path.read_bytes().replace(piece, bytes([piece[0] ^ 1]) + piece[1:]))
    assert damaged_in(folder) == [suffix] * is_harmful
    assert [each.name for each in folder.parent.iterdir()] == ["db"]


def test_a_commit_log_may_end_within_a_record(folder):
    path = max(folder.glob("*.log"))
    path.write_bytes(path.read_bytes()[:-10])
    assert damaged_in(folder) == []


def flip(path, at):
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)


def test_a_flipped_bit_is_found_all_over_a_table(folder):
    (path,) = folder.glob("*.sst")
    for at in range(900, 1_400, 50):  # The end of the rows, then the filter and the indexes.
        flip(path, at)
        is_damaged = path.suffix in damaged_in(folder)
        assert is_damaged or read_all(folder), at
        flip(path, at)


def read_all(folder):
    with closing(StoreCopy(folder)) as store:
        return list(store.records(b"a", b"z"))


def test_a_value_whose_key_is_damaged_does_not_pass_for_obsolete(folder):
    (path,) = folder.glob("*.blob")
    flip(path, path.read_bytes().index(b"blob"))
    assert damaged_in(folder) == [".blob"]


def test_a_table_is_not_called_sound_or_bad_if_rocksdb_could_not_write_its_verdict(
    folder, monkeypatch
):
    def repair(scratch, _):
        next(Path(scratch).glob("*.sst")).unlink()
        Path(scratch, "LOG").touch()

    monkeypatch.setattr(table_check, "Rdict", SimpleNamespace(repair=repair))
    with pytest.raises(DiskFailed):
        check_file(next(folder.glob("*.sst")))
