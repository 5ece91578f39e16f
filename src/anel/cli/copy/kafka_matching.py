"""Finds a partition's records among those of its copy, and translates offsets between the two.

A copy has other offsets, since it lacks the gaps of transactions, retention and compaction.
"""

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from hashlib import blake2b

import msgspec

from anel.cli.copy.kafka_server import Record

_DIGEST_BYTES = 16


@dataclass
class Match:
    """How far the source's records were found at the target, in their order.

    Attributes:
        missing: The source's first record that was not found. Later ones were not looked for.
        leading: How many records the target has before the first one that was found.
        surplus: How many others only the target has.
        first_surplus: The offset of the first of those.
        translated: For each given offset of the source, the target's offsets from which a
            consumer goes on with the same record. The last of them is that record's own.
    """

    missing: Record | None = None
    found: int = 0
    leading: int = 0
    surplus: int = 0
    first_surplus: int = 0
    translated: dict[int, range] = field(default_factory=dict)

    def pass_over(self, offset: int) -> None:
        if not self.found:
            self.leading += 1
            return
        if not self.surplus:
            self.first_surplus = offset
        self.surplus += 1


def match_records(
    originals: Iterator[Record], copies: Iterator[Record], offsets: Iterable[int], end: int
) -> Match:
    """Look for each original in turn. What follows a missing one stays in the iterator.

    Args:
        offsets: The source's offsets to translate.
        end: The offset behind the target's last record.
    """
    match, waiting = Match(), sorted(set(offsets), reverse=True)
    earliest = 0  # A consumer that starts before it reads a record that was found earlier.
    for offset, content in originals:
        for copy_offset, other in copies:
            if content == other:
                break
            match.pass_over(copy_offset)
        else:
            match.missing = offset, content
            return match
        while waiting and waiting[-1] <= offset:
            match.translated[waiting.pop()] = range(earliest, copy_offset + 1)
        match.found += 1
        earliest = copy_offset + 1
    for copy_offset, _ in copies:
        match.pass_over(copy_offset)
    match.translated |= dict.fromkeys(waiting, range(earliest, end + 1))
    return match


def match_last_values(
    originals: Iterator[Record], copies: Iterator[Record], offsets: Iterable[int], end: int
) -> Match:
    """Match only what compaction must keep at both sides, which is each key's last record.

    A tombstone counts only if the other side has its key. The keys wait in a temporary file.
    """
    with closing(sqlite3.connect("")) as file:
        for table, records in (("originals", originals), ("copies", copies)):
            file.execute(
                f"CREATE TABLE {table} (key PRIMARY KEY, place, digest, is_live, time) WITHOUT ROWID"
            )
            file.executemany(f"REPLACE INTO {table} VALUES (?, ?, ?, ?, ?)", map(_row, records))

        def kept(table: str, other: str) -> Iterator[Record]:
            rows = file.execute(
                f"SELECT place, key, digest, time FROM {table} "
                f"WHERE is_live OR key IN (SELECT key FROM {other}) ORDER BY place"
            )
            return ((offset, (key, digest, None, time)) for offset, key, digest, time in rows)

        return match_records(
            kept("originals", "copies"), kept("copies", "originals"), offsets, end
        )


def _row(record: Record) -> tuple[bytes, int, bytes, bool, int]:
    offset, (key, value, headers, timestamp) = record
    # A topic that was not always compacted may have records without a key. None replaces another.
    identity = (value, headers, timestamp) if key is None else key
    return _digest(identity), offset, _digest((value, headers)), value is not None, timestamp


def _digest(value: object) -> bytes:
    return blake2b(msgspec.msgpack.encode(value), digest_size=_DIGEST_BYTES).digest()
