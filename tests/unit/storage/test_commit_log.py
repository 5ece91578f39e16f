"""Tears of commit logs that leave every checksum valid (anel.storage.rocks_files.commit_log).

The crash harness meets them too rarely, so they are built here.
"""

import shutil
from pathlib import Path

import pytest

from anel.storage import opening
from anel.storage.rocks_files.log_format import (
    BLOCK_BYTES,
    FIRST,
    HEADER,
    LAST,
    WHOLE,
    masked_crc32c,
)
from anel.storage.rocks_options import STATES_FAMILY
from anel.storage.summary import after
from tests.kit.systems import crash_image
from tests.unit.storage.rows import key_of, numbers_in, open_store, put

SYNCED, ROWS = 3, 8
OTHER_TABLE = b"A" * 16


class Killed:
    """A killed store whose sync marker covers the first rows, and the writes in its commit log."""

    def __init__(self, home: Path) -> None:
        self.path = home / "killed"
        store = open_store(home / "open")
        for number in range(ROWS):
            store.apply(put(number, bytes(100 + number)))
            if number == SYNCED - 1:
                store.when_durable(lambda: None)
        store.database.flush_wal(False)
        crash_image(home / "open", self.path)
        store.close()
        (self.log,) = (self.path / "live/db").glob("*.log")
        self.next_log = self.log.with_stem(f"{int(self.log.stem) + 100:06}")
        self.writes, data = [], self.log.read_bytes()
        while data:
            end = HEADER.size + HEADER.unpack_from(data)[1]
            self.writes.append(data[HEADER.size : end])
            data = data[end:]

    def index_of(self, number: int) -> int:
        """Return which write has a row."""
        (index,) = (at for at, write in enumerate(self.writes) if key_of(number) in write)
        return index

    def before(self, number: int) -> bytes:
        """Return the log up to a row."""
        return b"".join(map(record, self.writes[: self.index_of(number)]))

    def beginning_with(self, number: int) -> bytes:
        """Return the log from a row on."""
        return b"".join(map(record, self.writes[self.index_of(number) :]))

    def outcome(self) -> list[int] | str:
        """Open the store, and return its damage or else its rows."""
        store = open_store(self.path)
        try:
            return store.damage or numbers_in(store)
        finally:
            store.close()


def record(payload: bytes, kind: int = WHOLE) -> bytes:
    return HEADER.pack(masked_crc32c(bytes([kind]) + payload), len(payload), kind) + payload


@pytest.fixture
def killed(tmp_path: Path) -> Killed:
    return Killed(tmp_path)


def end_with_less_of_another_write(killed: Killed, number: int) -> None:
    write, other = killed.writes[killed.index_of(number)], killed.writes[killed.index_of(0)]
    spliced = record(write[:-50], FIRST) + record(other[-20:], LAST)
    killed.log.write_bytes(killed.before(number) + spliced)


def end_with_more_of_another_write(killed: Killed, number: int) -> None:
    write, other = killed.writes[killed.index_of(number)], killed.writes[killed.index_of(0)]
    spliced = record(write[:-50], FIRST) + record(other[-80:], LAST)
    killed.log.write_bytes(killed.before(number) + spliced)


def repeat_an_earlier_write(killed: Killed, number: int) -> None:
    killed.log.write_bytes(killed.before(number) + record(killed.writes[killed.index_of(0)]))


def skip_a_write(killed: Killed, number: int) -> None:
    killed.log.write_bytes(killed.before(number) + killed.beginning_with(number + 1))


def lose_the_end_of_the_older_log(killed: Killed, number: int) -> None:
    killed.log.write_bytes(killed.before(number))
    killed.next_log.write_bytes(killed.beginning_with(number + 1))


def lose_a_log_between_two(killed: Killed, number: int) -> None:
    lose_the_end_of_the_older_log(killed, number)
    killed.log.with_stem(f"{int(killed.log.stem) + 50:06}").touch()


TEARS = (
    end_with_less_of_another_write,
    end_with_more_of_another_write,
    repeat_an_earlier_write,
    skip_a_write,
    lose_the_end_of_the_older_log,
    lose_a_log_between_two,
)


@pytest.mark.parametrize("tear", TEARS)
@pytest.mark.parametrize("number", [SYNCED, SYNCED + 2])
def test_a_tear_beyond_the_marker_leaves_the_rows_before_it(killed, tear, number) -> None:
    tear(killed, number)
    assert killed.outcome() == list(range(number))
    assert killed.outcome() == list(range(number))


@pytest.mark.parametrize("tear", TEARS)
def test_a_tear_that_takes_a_synced_write_is_damage(killed, tear) -> None:
    tear(killed, SYNCED - 1)
    assert "set aside" in killed.outcome()


@pytest.mark.parametrize("tear", TEARS)
def test_rocksdb_alone_would_refuse_the_store_or_leave_a_gap(killed, tear, monkeypatch) -> None:
    monkeypatch.setattr(opening, "torn_logs", lambda *_: {})
    tear(killed, SYNCED)
    assert killed.outcome() != list(range(SYNCED))


def test_a_gap_is_found_after_a_write_that_leaves_a_block_no_room(tmp_path) -> None:
    for room in range(HEADER.size + 1):
        home = tmp_path / str(room)
        store = open_store(home / "open")
        (log,) = (home / "open/live/db").glob("*.log")
        store.database.flush_wal(False)
        overhead = (
            HEADER.size + 19
        )  # A batch's header, a tag, two sizes and a key of two bytes.
        store.database.put(b"A0", bytes(BLOCK_BYTES - log.stat().st_size - overhead - room))
        store.database.flush_wal(False)
        assert log.stat().st_size == BLOCK_BYTES - room
        crash_image(home / "open", home / "killed")
        store.database.put(b"A1", b"lost")
        store.database.flush()  # It begins another log.
        store.database.put(b"A2", b"after the gap")
        store.database.flush_wal(False)
        shutil.copy(max((home / "open/live/db").glob("*.log")), home / "killed/live/db")
        store.close()
        store = open_store(home / "killed")
        assert not store.damage
        assert [key for key in (b"A0", b"A1", b"A2") if key in store.database] == [b"A0"]
        store.close()


def test_logs_that_continue_each_other_are_read_whole(killed) -> None:
    killed.log.write_bytes(killed.before(SYNCED + 1))
    killed.next_log.write_bytes(killed.beginning_with(SYNCED + 1))
    assert killed.outcome() == list(range(ROWS))


def test_the_empty_write_after_a_recovery_may_precede_a_gap(tmp_path) -> None:
    store = open_store(tmp_path / "open")
    (log,) = (tmp_path / "open/live/db").glob("*.log")
    for number in range(ROWS):
        store.apply(put(number, bytes(100)))
    store.when_durable(lambda: None)
    stale_sector = log.read_bytes()[:512]
    for family in store.families():
        family.flush()
    crash_image(tmp_path / "open", tmp_path / "torn")
    store.close()
    (log,) = (tmp_path / "torn/live/db").glob("*.log")
    log.write_bytes(stale_sector)
    store = open_store(tmp_path / "torn")  # Its replay ends at an early sequence number.
    store.apply(put(ROWS))
    store.when_durable(lambda: None)
    crash_image(tmp_path / "torn", tmp_path / "killed")
    store.close()
    store = open_store(tmp_path / "killed")
    assert (store.damage, numbers_in(store)) == ("", list(range(ROWS + 1)))
    store.close()


def test_a_lagging_marker_and_a_log_that_was_not_deleted_cost_no_write(tmp_path) -> None:
    """The sync marker is synced once a second, so acknowledged writes can lie beyond it."""
    store = open_store(tmp_path / "open")
    states = store.database.get_column_family(STATES_FAMILY)
    store.apply(put(0))
    store.database.flush_wal(False)
    (oldest,) = (tmp_path / "open/live/db").glob("*.log")
    undeleted = oldest.read_bytes()
    for number in (1, 2):
        store.database.flush()
        states.flush()
        store.apply(put(number))
    for family in (store.database, states):  # These are all the kinds of change.
        family.put(OTHER_TABLE, bytes(3 * BLOCK_BYTES))
        family.delete(OTHER_TABLE)
        family.delete_range(OTHER_TABLE, after(OTHER_TABLE))
    store.apply(put(3))
    store.database.flush_wal(False)
    crash_image(tmp_path / "open", tmp_path / "killed")
    del family, states
    store.close()
    (tmp_path / "killed/live/db" / oldest.name).write_bytes(undeleted)
    store = open_store(tmp_path / "killed")
    assert (store.damage, numbers_in(store)) == ("", [0, 1, 2, 3])
    store.close()
