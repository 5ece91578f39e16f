"""The journal on a real disk: what is replayed, what counts as damage, and what does not."""

import errno
import os
import shutil
from contextlib import closing
from random import Random

import pytest

from anel.limits import JOURNAL_VALUE_BYTES_MAX
from anel.runtime import journal_thread
from anel.storage.checkpoint import fingerprint
from anel.storage.integrity.triage import Unreadable
from anel.storage.journal import file as journal_file
from anel.storage.journal.records import NUMBER, pack_record, replay
from anel.storage.sync_marker import read_journal_mark, write_journal_mark
from anel.system import files
from tests.kit.journals import JournaledStore, journaled_store
from tests.kit.systems import crash_image
from tests.unit.storage.rows import open_store

STORED, UNSTORED = range(5), range(5, 10)


def name(number):
    return b"group%06d" % number


def value(number, size=300):
    return Random(number).randbytes(size)


def found_in(path):
    """Return the states that a start finds, or the damage that it reports."""
    with closing(open_store(path, must_exist=True)) as store:
        return store.damage or dict(store.metas(b"group", b"", 1 << 20))


def expected(numbers, size=300):
    return {name(number): value(number, size) for number in numbers}


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    """A killed store whose database has five states, and whose journal has five more."""
    top = tmp_path_factory.mktemp("journal")
    with journaled_store(top / "store") as opened:
        for number in STORED:
            opened.put(name(number), value(number))
        opened.store_all()
        early_marker = (top / "store/live/synced").read_bytes()
        for number in UNSTORED:
            opened.put(name(number), value(number))
        return crash_image(top / "store", top / "killed"), early_marker


@pytest.fixture
def killed(image, tmp_path):
    return shutil.copytree(image[0], tmp_path / "store")


def change(path, number, how):
    """Change the bytes of a record's value."""
    data = bytearray(path.read_bytes())
    at = data.index(value(number))
    data[at : at + 300] = how(data[at : at + 300])
    path.write_bytes(data)


def flipped(data):
    return bytes((data[0] ^ 1, *data[1:]))


WHOLLY = {
    "deleted": lambda path: path.unlink(),
    "cut": lambda path: os.truncate(path, 6_000),
    "zeroed": lambda path: path.write_bytes(bytes(path.stat().st_size)),
}
PARTLY = {
    "a bit of the first": lambda path: change(path, UNSTORED[0], flipped),
    "a bit of the last": lambda path: change(path, UNSTORED[-1], flipped),
    "one zeroed": lambda path: change(path, UNSTORED[2], lambda data: bytes(len(data))),
}


def test_a_start_replays_what_only_the_journal_has_and_so_does_the_next(killed):
    assert found_in(killed) == expected([*STORED, *UNSTORED])
    assert found_in(killed) == expected([*STORED, *UNSTORED])


@pytest.mark.parametrize("harm", WHOLLY | PARTLY)
def test_a_journal_that_has_lost_an_entry_sets_the_store_aside(killed, harm):
    (WHOLLY | PARTLY)[harm](killed / "live/journal")
    assert found_in(killed).startswith("the journal ")
    assert (killed / "damaged-1/db").exists()


@pytest.mark.parametrize("harm", WHOLLY)
def test_the_loss_of_the_whole_file_shows_also_if_the_sync_marker_lags(killed, image, harm):
    (killed / "live/synced").write_bytes(image[1])
    WHOLLY[harm](killed / "live/journal")
    assert found_in(killed).startswith("the journal ")


def test_damage_in_stale_records_and_free_space_is_no_damage(killed):
    change(journal := killed / "live/journal", STORED[1], flipped)
    with journal.open("r+b") as file:
        file.write(b"?" * 100)
        file.seek(-9_000, os.SEEK_END)
        file.write(Random(0).randbytes(9_000))
    assert found_in(killed) == expected([*STORED, *UNSTORED])


@pytest.mark.parametrize("torn", UNSTORED)
def test_a_power_loss_leaves_the_records_before_a_torn_one(killed, image, torn):
    (killed / "live/synced").write_bytes(image[1])
    change(killed / "live/journal", torn, lambda data: data[:100] + bytes(200))
    assert found_in(killed) == expected(range(torn))


def test_the_records_behind_a_torn_one_never_come_back(killed, image, tmp_path):
    (killed / "live/synced").write_bytes(image[1])
    change(killed / "live/journal", UNSTORED[0], flipped)
    with journaled_store(killed) as opened:
        opened.put(name(20), value(20))
        again = crash_image(killed, tmp_path / "again")
    assert found_in(again) == expected([*STORED, 20])


def test_a_stale_record_does_not_undo_a_later_write(tmp_path):
    with journaled_store(tmp_path / "store") as opened:
        opened.put(name(0), b"first")
        opened.put(name(1), b"deleted")
        assert opened.store.get_meta(name(0)) == b"first"
        opened.store.write_rows({}, [(name(0), b"second"), (name(1), None)])
        opened.store_all()
        killed = crash_image(tmp_path / "store", tmp_path / "killed")
    assert found_in(killed) == {name(0): b"second"}


def test_a_kill_loses_nothing_however_often_the_halves_were_reused(tmp_path):
    size = JOURNAL_VALUE_BYTES_MAX
    with journaled_store(tmp_path / "store") as opened:
        for number in range(130):
            opened.put(name(number), value(number, size))
            if number % 31 == 0:
                killed = crash_image(tmp_path / "store", tmp_path / f"killed{number}")
                assert found_in(killed) == expected(range(number + 1), size)


def test_a_full_half_is_not_overwritten_before_the_database_has_synced_it(tmp_path):
    with journaled_store(tmp_path / "store") as opened:
        size, count = JOURNAL_VALUE_BYTES_MAX, 0
        while opened.store.put_journaled(name(count), value(count, size), None):
            count += 1
        assert count == 31


def test_a_clean_stop_leaves_no_journal_and_needs_none(tmp_path):
    with journaled_store(tmp_path) as opened:
        opened.put(name(0), value(0))
    assert not (tmp_path / "live/journal").exists()
    assert found_in(tmp_path) == expected([0])


def test_nothing_is_journaled_while_a_backup_holds_the_syncs(tmp_path):
    with journaled_store(tmp_path) as opened:
        opened.store.hold_syncs()
        assert not opened.store.put_journaled(name(0), value(0), None)
        opened.store.release_syncs()
        opened.put(name(0), value(0))


def test_a_journal_that_cannot_be_read_is_not_taken_for_lost(killed, monkeypatch):
    def fail(_):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with monkeypatch.context() as patch:
        patch.setattr(journal_file, "read_journal_mark", fail)
        with pytest.raises(Unreadable, match="journal cannot be read"):
            open_store(killed)
    assert found_in(killed) == expected([*STORED, *UNSTORED])


def no_space(*_):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def test_a_store_without_room_for_a_journal_does_without(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(journal_file, "write_at", no_space)
    with journaled_store(tmp_path) as opened:
        assert not opened.store.put_journaled(name(0), value(0), None)
    assert "No space left" in caplog.text


def test_short_writes_leave_whole_marks(tmp_path, monkeypatch):
    monkeypatch.setattr(
        files, "_write_some", lambda file, data, at: os.pwrite(file, data[:5], at)
    )
    marker = files.open_descriptor(tmp_path / "synced", os.O_WRONLY | os.O_CREAT)
    write_journal_mark(marker, 7, 1)
    os.close(marker)
    assert read_journal_mark(tmp_path / "synced") == 7


def test_a_failed_sync_acknowledges_nothing_and_stops_the_node(tmp_path, monkeypatch):
    opened = JournaledStore(tmp_path)
    opened.open_journal()
    monkeypatch.setattr(journal_thread, "sync_data", no_space)
    acknowledged = []
    assert opened.store.put_journaled(name(0), value(0), lambda: acknowledged.append(0))
    with pytest.raises(AssertionError, match="the journal cannot be written"):
        opened.posted.get(timeout=60)()  # It calls the kit's `die`.
    assert opened.thread.close()
    opened.store.close(flush=False)
    assert not acknowledged


def test_a_hung_sync_shows_in_the_times_of_the_store(tmp_path, monkeypatch):
    with journaled_store(tmp_path) as opened:
        seen = []
        monkeypatch.setattr(
            journal_thread, "sync_data", lambda _: seen.append(opened.store.take_sync_times())
        )
        opened.put(name(0), value(0))
        assert seen[0][1] is not None
        ended_ns, running_ns = opened.store.take_sync_times()
        assert (ended_ns is None, running_ns is None) == (False, True)


def test_a_value_that_has_the_next_number_is_no_record():
    first = pack_record(8, b"name", b"..." + NUMBER.pack(9) + b"x" * 30)
    assert replay(first + bytes(50), NUMBER.pack(7)).number == 8
    assert replay(first + pack_record(9, b"n", b"v"), NUMBER.pack(8)).states == [(b"n", b"v")]


def test_a_new_number_in_front_of_a_stale_record_makes_no_record():
    """A power loss may tear a write there, and so may a flipped bit change a number."""
    stale = pack_record(1, b"name", b"stale")
    assert replay(NUMBER.pack(9) + stale[NUMBER.size :], NUMBER.pack(8)).states == []


def test_a_listing_has_the_journaled_states(tmp_path):
    with journaled_store(tmp_path) as opened:
        opened.put(name(0), value(0))
        assert dict(opened.store.metas(b"group", b"", 10)) == expected([0])


def test_a_journaled_write_changes_the_fingerprint(tmp_path):
    with journaled_store(tmp_path) as opened:
        before = fingerprint(tmp_path / "live/db")
        opened.put(name(0), value(0))
        assert fingerprint(tmp_path / "live/db") != before
