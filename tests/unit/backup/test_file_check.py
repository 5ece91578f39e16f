"""A node finds a flipped bit in each kind of file that a restore would read."""

import shutil
from random import Random

import pytest
from rocksdict import Options, Rdict

from anel.backup.node.file_check import DamagedFileError, check_file
from anel.storage.integrity.table_check import is_bad_table
from anel.storage.rocks_options import STRICT, write_options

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


def test_a_table_that_cannot_be_verified_is_logged_and_not_called_bad(folder, caplog):
    assert not is_bad_table(folder / "absent.sst")
    assert "absent.sst is backed up unverified" in caplog.text
