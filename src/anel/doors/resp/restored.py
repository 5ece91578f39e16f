"""Some Redis keys of a backup, read as if the backup held nothing else."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby

from msgspec.structs import replace

from anel.data.mutation import ROW, STATIC, TABLE_SIZE
from anel.data.schema.schema import REDIS, REDIS_TABLE, Schema, Table
from anel.doors.kit.backups.objects import Missing, Source, records_within
from anel.doors.kit.backups.rows import head_key, key_of, living, partition_of, partition_prefix
from anel.doors.resp.databases import DATABASES, SINGLE, database_of
from anel.doors.resp.layout import NO_ELEMENT
from anel.doors.resp.protocol.glob import check_patterns, matcher
from anel.errors import CommandFailed
from anel.storage.store import Record
from anel.storage.summary import after


def named_key(record_key: bytes) -> tuple[int, bytes] | None:
    """Return the database and the name of the key whose head row this is; else None."""
    database = database_of(key_of(partition_of(record_key)))
    name = database.key_of(bytes(TABLE_SIZE) + record_key)
    return None if name is None else (database.number, name)


class SomeKeys:
    """A view of a backup with the keys of one database that have a name or match a pattern.

    Keys that are given by name are found without reading the others.

    Args:
        new_name: The name under which the view shows its only key.
    """

    def __init__(
        self,
        backup: Source,
        number: int,
        names: Sequence[bytes],
        patterns: Sequence[bytes],
        *,
        is_database_0_single: bool,
        new_name: bytes | None = None,
    ) -> None:
        check_patterns(patterns)
        if number >= len(DATABASES):
            raise CommandFailed(f"invalid database {number}: use 0 to {len(DATABASES) - 1}")
        self._backup = backup
        self._database = (SINGLE if is_database_0_single else DATABASES)[number]
        self._names = set(names)
        self._matchers = list(map(matcher, patterns))
        self._new_head = None if new_name is None else self._head_of(new_name)
        self.gap = backup.gap
        if backup.schema.table(REDIS, REDIS_TABLE) is None:
            raise Missing("the backup has no Redis keys")
        state = backup.schema.states[REDIS]
        state = replace(state, tables={REDIS_TABLE: state.tables[REDIS_TABLE]})
        self.schema = Schema({REDIS: state}, backup.schema.created_until)

    def tables(self) -> list[Table]:
        return list(self.schema.keyspaces()[0].tables)

    def records(self, table: Table, start: bytes = b"", end: bytes = b"") -> Iterator[Record]:
        if (new := self._new_head) is None:
            return self._chosen(table, start, end)
        # Tombstones are applied first, because they would not cover the new name.
        rows = living(table, self._chosen(table, b"", b""), now_ms=0)
        renamed = (
            (_stem(new) + key.removeprefix(_stem(head_key(key))), raw) for key, raw in rows
        )
        return ((key, raw) for key, raw in renamed if start < key and (not end or key < end))

    def _head_of(self, name: bytes) -> bytes:
        head = b"".join(self._database.place(bytes(TABLE_SIZE), name))[TABLE_SIZE:]
        if named_key(head) != (self._database.number, name):
            raise CommandFailed("that name is reserved; choose another one for --as")
        return head

    def _chosen(self, table: Table, start: bytes, end: bytes) -> Iterator[Record]:
        for head, rows in groupby(self._candidates(table, start, end), key=_owner):
            if not head or self._is_chosen(head):  # Tombstones may cover the chosen keys.
                yield from rows

    def waiting(self) -> Iterator[tuple[Table, list[Record]]]:
        return iter(())  # Only plain tables have hints.

    def _candidates(self, table: Table, start: bytes, end: bytes) -> Iterable[Record]:
        database, spans = self._database, list[tuple[bytes, bytes]]()
        if not self._matchers:
            for name in sorted(self._names):
                prefix = partition_prefix(database.tag_of(name))
                stem = _stem(prefix + database.suffix_of(name))
                spans += (prefix, prefix + STATIC), (stem, after(stem))  # Tombstones, and rows.
        elif database.tag is not None:
            spans.append((prefix := partition_prefix(database.tag), prefix + b"\xff"))
        else:
            return self._backup.records(table, start, end)
        return records_within(self._backup, table, sorted(dict.fromkeys(spans)), start, end)

    def _is_chosen(self, head: bytes) -> bool:
        number, name = named_key(head) or (None, b"")
        return number == self._database.number and (
            name in self._names or any(matches(name) for matches in self._matchers)
        )


def _stem(head: bytes) -> bytes:
    """Return what the record keys of a Redis key's head and elements begin with."""
    return head.removesuffix(NO_ELEMENT)


def _owner(record: Record) -> bytes:
    """Return the key of the head row that a row belongs to; b"" for other records."""
    key = record[0]
    return head_key(key) if key.startswith(partition_of(key) + ROW) else b""
