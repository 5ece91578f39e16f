"""`anel restore`: writes a backup's rows into a running ring, as a client of it.

::

    open all copies -> make missing tables -> each table's rows in key order -> what hints held
                       refuse ones with rows  500 at a time, one request after another

The ring may be the same one or another, of any size. Where the restore has got to is kept in
the backup's folder, so that the same command goes on after whatever stopped it; a table emptied
since then begins anew. Writing a row twice changes nothing.

Source: CORRECTNESS 8.
"""

import json
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from anel.cli.backup.backup_set import BackupSet
from anel.cli.backup.restore_link import RestoreLink
from anel.cli.backup.rows import living
from anel.cli.contact import Contact
from anel.cli.failures import CommandFailed
from anel.cli.screen import emit, table_text
from anel.data.schema.keyspace import Table
from anel.data.schema.schema import Schema, encode
from anel.errors import AnelError
from anel.limits import KIB, MIB, RANGE_RECORDS_MAX
from anel.storage.folder import write_durably
from anel.storage.store import Record

_BATCH_BYTES = 256 * KIB  # Or one row.
_TOLD_S = 2.0  # Between two lines about progress, and two notes of it on disk.
_ALL = "*"


class RestoreOptions(NamedTuple):
    """What `anel restore` was told.

    Attributes:
        backup: The backup's folder.
        keyspaces: Only these; none: all.
        merge: Tables of the ring may hold rows.
        partial: Rows may be missing in the backup.
        check: Read all of the backup and write nothing.
        mib_per_s: Bound on what is sent; None: as fast as the ring takes it.
    """

    backup: Path
    keyspaces: tuple[str, ...]
    merge: bool
    partial: bool
    check: bool
    mib_per_s: float | None


class Progress:
    """How far each table is, in a file of the backup's folder.

    Attributes:
        tables: By KEYSPACE.TABLE: its life in the ring, and the last key written, in
            hexadecimal; None once it is done.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._is_refused = False
        self.tables: dict[str, list[Any]] = {}
        if path.exists():
            self.tables = json.loads(path.read_bytes())

    def save(self) -> None:
        """Note it durably, if there is something to note and the folder can be written to."""
        if not self.tables or self._is_refused:
            return
        try:
            write_durably(self._path, json.dumps(self.tables) + "\n")
        except OSError as error:
            self._is_refused = True
            sys.stderr.write(
                f"{error}: if this restore is interrupted, the next one starts "
                "from the beginning\n"
            )

    def end(self, names: Iterable[str]) -> None:
        """Forget tables that are done; another keyspace's may have been stopped half-way."""
        for name in names:
            self.tables.pop(name, None)
        if self.tables:
            self.save()
        else:
            self._path.unlink(missing_ok=True)


class _Pace:
    """Tells of progress now and then, and waits where a rate was asked for."""

    def __init__(self, mib_per_s: float | None) -> None:
        self._bytes_per_s = None if mib_per_s is None else mib_per_s * MIB
        self._begun_s = self._told_s = time.monotonic()
        self._sent_bytes = 0

    def sent(self, size_bytes: int) -> None:
        self._sent_bytes += size_bytes
        if self._bytes_per_s is not None:
            due_s = self._begun_s + self._sent_bytes / self._bytes_per_s
            time.sleep(max(0.0, due_s - time.monotonic()))

    def is_time(self) -> bool:
        now_s = time.monotonic()
        if now_s - self._told_s < _TOLD_S:
            return False
        self._told_s = now_s
        return True


def restore(contact: Contact, options: RestoreOptions, *, as_json: bool) -> None:
    """Restore a backup.

    Raises:
        CommandFailed: It is not whole, or the ring's tables hold rows.
        AnelError: The ring refused, or does not answer; the same command goes on.
    """
    backup = BackupSet(options.backup)
    try:
        tables = _chosen(backup, options)
        if options.check:
            counts = {_name(table): {"rows": _count(backup, table)} for table in tables}
        else:
            counts = _Restore(backup, tables, contact, options).run()
    finally:
        backup.close()
    answer = {"taken_at": backup.taken_at, "tables": counts}
    emit(answer, as_json=as_json, text=lambda: _text(counts))


def _chosen(backup: BackupSet, options: RestoreOptions) -> list[Table]:
    unknown = [name for name in options.keyspaces if backup.schema.keyspace(name) is None]
    if unknown:
        raise CommandFailed(f"the backup has no keyspace {', '.join(unknown)}")
    tables = [
        table
        for table in backup.tables()
        if not options.keyspaces or table.keyspace in options.keyspaces
    ]
    for table in tables:
        gap = "" if options.partial else backup.gap(table)
        if gap:
            raise CommandFailed(
                f"rows of {_name(table)} may be missing: the backup lacks nodes {gap}, or "
                "they were being refilled; add --partial to restore what is available"
            )
    return tables


def _name(table: Table) -> str:
    return f"{table.keyspace}.{table.name}"


def _count(backup: BackupSet, table: Table) -> int:
    return sum(1 for _ in backup.records(table))


class _Restore:
    """One run."""

    def __init__(
        self, backup: BackupSet, tables: list[Table], contact: Contact, options: RestoreOptions
    ) -> None:
        self._backup = backup
        self._tables = tables
        self._options = options
        self._link = RestoreLink(contact.own_addresses())
        ring_id = contact.get("/status")["ring_id"]
        self._progress = Progress(options.backup / f"restoring-{ring_id[:16]}.json")
        self._pace = _Pace(options.mib_per_s)
        self._counts = {_name(table): {"written": 0, "same": 0, "kept": 0} for table in tables}

    def run(self) -> dict[str, dict[str, int]]:
        """Write all; where that ends early, the next run goes on there."""
        try:
            self._write_all()
        except (AnelError, KeyboardInterrupt):
            self._progress.save()
            raise
        self._progress.end(self._counts)
        return self._counts

    def _write_all(self) -> None:
        facts = self._begin()
        for table in self._tables:
            name = _name(table)
            life, at = self._progress.tables.setdefault(name, [facts[name]["life"], ""])
            if at is not None:
                self._progress.save()  # Before its first row: a kill leaves no time for it.
                self._copy(table, bytes.fromhex(at))
                self._progress.tables[name] = [life, None]
                self._progress.save()
        names = {_name(table): table for table in self._tables}
        for table, records in self._backup.waiting():
            if _name(table) in names:
                for batch in _batches(records):
                    self._put(table, batch)

    def _begin(self) -> dict[str, dict[str, Any]]:
        """Have the ring make the tables, and see which are as an earlier run left them."""
        chosen = dict.fromkeys(table.keyspace for table in self._tables)
        schema = Schema({name: self._backup.schema.states[name] for name in chosen})
        known = self._progress.tables
        while True:
            begun_before = [name for name in known if name in self._counts]
            may_hold = [_ALL] if self._options.merge else begun_before
            begun = self._link.begin(encode(schema), may_hold)
            facts: dict[str, dict[str, Any]] = begun["tables"]
            emptied = [
                name
                for name in begun_before
                if facts.get(name, {}).get("life") != known[name][0]
            ]
            if not emptied:
                return facts
            for name in emptied:
                del known[name]

    def _copy(self, table: Table, start: bytes) -> None:
        name = _name(table)
        records: Iterable[Record] = self._backup.records(table, start)
        if table.is_serial:
            records = living(table, records, int(time.time() * 1000))
        for batch in _batches(records):
            self._put(table, batch)
            self._progress.tables[name][1] = batch[-1][0].hex()
            if self._pace.is_time():
                self._progress.save()
                done = sum(self._counts[name].values())
                sys.stderr.write(f"{name}: {done:,} rows\n")

    def _put(self, table: Table, batch: list[Record]) -> None:
        outcome = self._link.put(_name(table), batch)
        counts = self._counts[_name(table)]
        for what in counts:
            counts[what] += outcome[what]
        self._pace.sent(sum(len(key) + len(value) for key, value in batch))


def _batches(records: Iterable[Record]) -> Iterator[list[Record]]:
    batch: list[Record] = []
    size = 0
    for key, value in records:
        if batch and (len(batch) == RANGE_RECORDS_MAX or size + len(value) > _BATCH_BYTES):
            yield batch
            batch, size = [], 0
        batch.append((key, value))
        size += len(key) + len(value)
    if batch:
        yield batch


def _text(counts: dict[str, dict[str, int]]) -> str:
    if not counts:
        return "the backup holds no tables"
    names = list(next(iter(counts.values())))
    rows = [(name, *(f"{count[what]:,}" for what in names)) for name, count in counts.items()]
    text = table_text(("table", *names), rows, right=tuple(range(1, len(names) + 1)))
    kept = sum(count.get("kept", 0) for count in counts.values())
    if kept:
        text += (
            f"\n\n{kept:,} rows were not written because the ring's serial tables hold "
            "different values for them"
        )
    return text
