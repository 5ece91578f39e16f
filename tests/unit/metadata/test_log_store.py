"""What a node keeps of the log on disk: position, last entries, incarnation of its store."""

from anel.data.log_entry import (
    EntryKind,
    LogEntry,
    Voter,
    beginning,
    decode_entry,
    encode_entry,
)
from anel.data.schema.schema_state import Stamp
from anel.env import NodeId
from anel.limits import LOG_SLOTS
from anel.metadata import log_store as log_book
from anel.metadata.log_store import LogStore
from anel.paxos.acceptor import LOST
from anel.storage.memory import MemoryStore

NODE = NodeId(bytes(16))


def entry(number: int, size: int = 1) -> bytes:
    return encode_entry(
        LogEntry(EntryKind.SCHEMA, Stamp(number, NODE), f"e{number}", bytes(size))
    )


def store() -> MemoryStore:
    return MemoryStore(lambda: 0)


def filled(kept: MemoryStore, count: int) -> LogStore:
    book = LogStore(kept)
    book.load(b"12345678")
    book.move(beginning([Voter(NODE)]))
    for number in range(1, count + 1):
        data = entry(number)
        assert book.position is not None
        book.keep(number, data, book.position.after(data, decode_entry(data)))
    return book


def test_all_is_there_again_after_a_restart() -> None:
    kept = store()
    before = filled(kept, LOG_SLOTS + 5)
    again = LogStore(kept)
    again.load(b"")
    assert (again.position, again.recent) == (before.position, before.recent)
    assert list(again.recent) == list(range(6, LOG_SLOTS + 6))


def test_entries_are_given_while_they_are_kept() -> None:
    book = filled(store(), LOG_SLOTS + 5)
    assert book.entries_after(4, 9) is None
    assert book.entries_after(5, 2) == [entry(6), entry(7)]
    assert book.entries_after(LOG_SLOTS + 5, 9) == []
    assert [index for index, _ in book.last(2)] == [LOG_SLOTS + 5, LOG_SLOTS + 4]


def test_a_position_that_was_jumped_to_leaves_no_entries_of_before() -> None:
    kept = store()
    book = filled(kept, 3)
    assert book.position is not None
    data = entry(9)
    far = book.position.after(data, decode_entry(data)).after(data, decode_entry(data))
    book.move(far)
    assert book.entries_after(3, 9) is None
    again = LogStore(kept)
    again.load(b"")
    assert again.position == far
    assert again.recent == {}


def test_entries_kept_are_bounded_in_bytes(monkeypatch: object) -> None:
    monkeypatch.setattr(log_book, "LOG_WINDOW_BYTES_MAX", 200)  # type: ignore[attr-defined]
    book = filled(store(), 20)
    assert 1 <= len(book.recent) < 10
    assert 20 in book.recent


def test_only_a_store_that_was_lost_gets_an_incarnation() -> None:
    whole = LogStore(store())
    whole.load(b"12345678")
    assert whole.incarnation == b""
    kept = store()
    kept.put_meta(LOST, b"")
    lost = LogStore(kept)
    lost.load(b"12345678")
    again = LogStore(kept)
    again.load(b"87654321")
    assert (lost.incarnation, again.incarnation) == (b"12345678", b"12345678")
