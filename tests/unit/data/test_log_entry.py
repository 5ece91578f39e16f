"""Entries of the ring's log, configurations and positions: bytes, digests, who votes where."""

import pytest

from anel.data.log_entry import (
    DIGEST_SIZE,
    LOG_TABLE_ID,
    Configuration,
    EntryKind,
    LogEntry,
    Position,
    Snapshot,
    Voter,
    beginning,
    chained,
    configuration_body,
    decode_entry,
    decode_snapshot,
    encode_entry,
    encode_snapshot,
)
from anel.data.schema.schema_state import Stamp
from anel.env import NodeId
from anel.errors import CorruptData, UnknownFormat

NODES = [NodeId(bytes((number,)) * 16) for number in range(5)]
STAMP = Stamp(7, NODES[0])
ENTRY = LogEntry(EntryKind.SCHEMA, STAMP, "create keyspace shop", b"body")


def at(*numbers: int) -> Position:
    return beginning([Voter(NODES[number]) for number in numbers])


def test_an_entry_is_read_as_it_was_written() -> None:
    assert decode_entry(encode_entry(ENTRY)) == ENTRY
    later = LogEntry(99, STAMP, "of a later release", b"")
    assert decode_entry(encode_entry(later)).kind == 99


def test_a_snapshot_is_read_as_it_was_written() -> None:
    snapshot = Snapshot(at(2, 0, 1), {EntryKind.SCHEMA: b"all of it"})
    assert decode_snapshot(encode_snapshot(snapshot)) == snapshot


@pytest.mark.parametrize("data", [b"", b"\x02rest"])
def test_another_format_is_refused(data: bytes) -> None:
    with pytest.raises(UnknownFormat):
        decode_entry(data)
    with pytest.raises(UnknownFormat):
        decode_snapshot(data)


def test_bytes_that_are_none_are_refused() -> None:
    with pytest.raises(CorruptData, match="entry"):
        decode_entry(b"\x01\xc1")
    with pytest.raises(CorruptData, match="state"):
        decode_snapshot(b"\x01\xc1")
    empty = Snapshot(Position(0, bytes(DIGEST_SIZE), 0, ()))
    with pytest.raises(CorruptData, match="no voters"):
        decode_snapshot(encode_snapshot(empty))


@pytest.mark.parametrize("body", [b"\xc1", b"\x90", b"\x01"])
def test_an_entry_that_names_no_voters_is_refused(body: bytes) -> None:
    entry = LogEntry(EntryKind.CONFIGURATION, STAMP, "voters", body)
    with pytest.raises(CorruptData, match="voters"):
        at(0).after(encode_entry(entry), entry)


def test_voters_are_in_order_and_a_majority_decides() -> None:
    made = at(2, 0, 1).configuration
    assert made.nodes == (NODES[0], NODES[1], NODES[2])
    assert [at(*range(count)).configuration.required for count in (1, 2, 3, 5)] == [1, 2, 2, 3]
    assert made.store_of(NODES[0]) == b""
    assert made.store_of(NODES[4]) is None


def test_a_position_counts_entries_and_has_a_digest_over_all_of_them() -> None:
    data = encode_entry(ENTRY)
    before = at(0)
    one = before.after(data, ENTRY)
    two = one.after(data, ENTRY)
    assert (one.index, two.index, two.at) == (1, 2, STAMP.at)
    assert one.digest == chained(before.digest, data)
    assert two.digest != one.digest
    assert two.configurations == before.configurations


def test_a_configuration_begins_with_the_entry_that_names_it_in_a_partition_of_its_own() -> (
    None
):
    body = configuration_body([Voter(NODES[2], b"new"), Voter(NODES[1])])
    entry = LogEntry(EntryKind.CONFIGURATION, STAMP, "voters", body)
    data = encode_entry(entry)
    before = at(0)
    after = before.after(data, entry)
    expected = Configuration(
        1, 1, chained(before.digest, data), (Voter(NODES[1]), Voter(NODES[2], b"new"))
    )
    assert after.configuration == expected
    assert after.configurations == (before.configuration, expected)
    prefixes = [made.prefix for made in after.configurations]
    assert prefixes[0] != prefixes[1]
    assert all(prefix.startswith(LOG_TABLE_ID) for prefix in prefixes)
    for _ in range(20):
        after = after.after(data, entry)
    assert len(after.configurations) <= 9
    assert after.configuration.number == 21
