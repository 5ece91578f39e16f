"""The scrub and the backup find a flipped byte in a blob file unless it is in an obsolete record."""

import shutil
from contextlib import closing

import pytest

from anel.backup.node.file_check import DamagedFileError, check_file
from anel.errors import CorruptData
from anel.storage.rocks_files.blob_format import blob_records
from anel.storage.store_copy import StoreCopy
from anel.storage.syncer import ImmediateSyncer
from tests.unit.storage.rows import open_store, put

LARGE = bytes(33_000)  # It takes 140 bytes in the file.
FAMILY_AT, COMPRESSION_AT = 8, 13


@pytest.fixture(params=["records", "states"])
def blob(request, tmp_path):
    """Make a blob file with two values, of which one is obsolete."""
    store = open_store(tmp_path / "sound")
    store.apply(put(0))  # The scrub begins with a table.
    for stamp, numbers, value in (1, [1, 2], LARGE), (2, [1], b"later"):
        for number in numbers:
            if request.param == "records":
                store.apply(put(number, value, stamp))
            else:
                store.put_meta(b"%d" % number, value)
        for family in store.families():
            family.flush()
    store.close()
    (path,) = tmp_path.glob("sound/live/db/*.blob")
    return path


def flips(blob, step):
    """Flip one byte of each field that matters, and then every `step`-th one."""
    sound = blob.read_bytes()
    with blob.open("rb") as file:
        fields = [at for it in blob_records(file) for at in (it.start, it.key, it.value)]
    places = FAMILY_AT, COMPRESSION_AT, *fields, *range(len(sound) - 1, -1, -step)
    for at, mask in ((COMPRESSION_AT, 4), *((at, 1) for at in places)):
        blob.write_bytes(sound[:at] + bytes([sound[at] ^ mask]) + sound[at + 1 :])
        yield at


def values_in(database):
    try:
        with closing(StoreCopy(database)) as copy:
            return [*copy.records(b"", b"\xff"), *copy.metas(b"1"), *copy.metas(b"2")]
    except CorruptData:
        return None


def backup_finds(blob):
    try:
        check_file(blob)
    except DamagedFileError:
        return True
    return False


def scrub_finds(blob):
    root, ns = blob.parents[2], 0
    store = open_store(copy := shutil.copytree(root, root.with_name("copy")), now_ns=lambda: ns)
    store.keep_side_files(ImmediateSyncer(), lambda: ns / 1e9)
    store.side_files.file_scrub.begin()
    while not (store.upkeep.scrubs_finished or store.must_restart):
        ns += 10**9
        store.work(ns + 1)
    store.close(flush=False)
    shutil.rmtree(copy)
    return store.found_corrupt


def require_exact(finds, blob, step):
    sound, harmless = values_in(blob.parent), 0
    assert sound
    assert not finds(blob)
    for at in flips(blob, step):
        is_harmless = values_in(blob.parent) == sound
        harmless += is_harmless
        is_unread = 14 <= at < 30 or at == 12  # RocksDB ignores some of the header's bits.
        assert finds(blob) == (not is_harmless or is_unread), at
    assert harmless > 2


@pytest.mark.parametrize("finds", [backup_finds, scrub_finds])
def test_a_flip_in_each_field_is_found_unless_every_value_reads_right(blob, finds):
    require_exact(finds, blob, 1_000)


def test_a_flip_of_each_byte_is_found_unless_every_value_reads_right(blob):
    require_exact(backup_finds, blob, 1)


def test_the_check_of_a_sound_file_does_not_open_the_checkpoint(blob):
    before = {path: path.stat().st_mtime_ns for path in blob.parent.iterdir()}
    check_file(blob)
    assert {path: path.stat().st_mtime_ns for path in blob.parent.iterdir()} == before
