"""Make a stored data folder of the present format, for later releases to open.

Run once by each release that writes what no sample has yet: python -m tests.formats.make_store NAME
It leaves `NAME/` as a killed process would (rows in an sstable, in a blob file and in the commit
log, a state in the journal, leaves at a checkpoint and dirty ones) and `NAME.json`: what must be read from it. A name
begins with `store-` and the format's number.
"""

import hashlib
import json
import os
import shutil
import sys
import tempfile
from functools import partial
from pathlib import Path

from anel.data import mutation, row
from anel.data.row import Entry, Kind
from anel.storage.rocks import RocksStore
from anel.storage.rocks_options import STATES_FAMILY
from anel.storage.syncer import ImmediateSyncer
from tests.kit.journals import journaled_store

HERE = Path(__file__).parent
PLAIN, WITH_TOMBSTONES, PARTS = b"p" * 16, b"t" * 16, b"f" * 16
JOURNAL_BYTES = 1_052_672
LONG = 1_000  # Of such values a hash is kept.
NOT_DATA = ("LOG", "LOG.old*", "LOCK", "OPTIONS-*", "IDENTITY", "*.json", "options")


def mutations() -> list[bytes]:
    """Make one mutation of every kind that a store can hold."""
    entries = [
        row.cell(b"plain", b"value", 10),
        row.cell(b"map", b"element", 9, b"path"),
        row.tombstone(b"gone", 8, 7),
        Entry(Kind.EXPIRING, b"soon", b"", 10, b"x", 1_900_000_000_000, 60, 10),
        Entry(Kind.COLLECTION_DELETION, b"map", b"", 9, issued=9),
        row.liveness(10),
        row.row_deletion(5, 5),
    ]
    deletion = mutation.encode_deletion(mutation.Deletion(3, 4))
    many = mutation.prefix_of(WITH_TOMBSTONES, -5, b"many")
    made = [
        mutation.encode(
            10,
            many,
            [
                (mutation.PARTITION_DELETION, deletion),
                (mutation.range_deletion_suffix(b"a", b"c"), deletion),
                (mutation.STATIC, row.encode([row.cell(b"s", b"static", 10)])),
                (mutation.ROW + b"b", row.encode(entries)),
            ],
        )
    ]
    for number in range(20):
        token = number * (1 << 59) - (1 << 63)
        prefix = mutation.prefix_of(PLAIN, token, b"key%d" % number)
        value = row.encode([row.cell(b"value", b"v%d" % number, 100 + number)])
        made.append(mutation.one_row(100 + number, prefix, mutation.ROW, value))
    large = row.encode([row.cell(b"value", b"large" * 20_000, 200)])
    prefix = mutation.prefix_of(PLAIN, 7, b"large")
    long = row.encode([row.cell(b"map", b"value", 200, b"e" * 70_000)])
    members = mutation.prefix_of(PLAIN, 8, b"members")
    first, *later = [
        row.encode([row.cell(b"set", b"", 200 + added[0], b"%d" % each) for each in added])
        for added in (range(100), *((number,) for number in range(100, 110)))
    ]
    return [
        mutation.one_row(200, prefix, mutation.ROW, large),
        mutation.one_row(200, prefix, mutation.ROW + b"c", long),
        mutation.one_row(200, members, mutation.ROW, first),
        *made,
        *(mutation.one_row(200, members, mutation.ROW, change) for change in later),
    ]


def write_parts(store: RocksStore) -> None:
    """Leave a part in a file, one over its own deletion, a deleted one and a lost one."""
    store.parts.takes_table, store.parts.bytes_min = PARTS.__eq__, 100
    cell, deletion = row.cell(b"data", b"part" * 50, 20), row.row_deletion(10, 10)
    rows = [cell], [cell, deletion], [cell], [row.tombstone(b"data", 30, 30)], [cell]
    for number, entries in zip((0, 1, 2, 2, 3), rows, strict=True):
        prefix, value = mutation.prefix_of(PARTS, -number, b"part"), row.encode(entries)
        change = mutation.one_row(30, prefix, mutation.ROW, value)
        store.parts.stage([(prefix + mutation.ROW, value)], partial(store.apply, change))
    store.parts.disk.remove([3])
    assert store.get(prefix + mutation.ROW) is None


def content(store: RocksStore) -> dict[str, object]:
    """Read everything that must survive into a later release, as JSON."""

    def page(table: bytes) -> list[list[str]]:
        records = store.page(table, table + b"\xff" * 20, 1 << 20, 1 << 30).records
        return [[key.hex(), _text(value)] for key, value in records]

    parts = store.parts
    files = {"parts": [parts.count, parts.size_bytes, [key.hex() for key in parts.lost]]}
    return (files if parts.count else {}) | {
        "records": {table.hex(): page(table) for table in store.tables()},
        "fronts": {table.hex(): store.has_tombstones(table) for table in store.tables()},
        "rows": {table.hex(): store.summary(table).rows for table in store.tables()},
        "leaves": {
            table.hex(): f"{store.summary(table).span(0, 1 << 13):032x}"
            for table in store.tables()
        },
        "metas": [[name.hex(), value.hex()] for name, value in store.metas(b"", b"", 1 << 20)],
    }


def _text(value: bytes) -> str:
    return value.hex() if len(value) < LONG else hashlib.sha256(value).hexdigest()


def open_store(path: Path) -> RocksStore:
    """Open a store with imagined time."""
    return RocksStore.open(path, syncer=ImmediateSyncer(), now_ns=lambda: 0, fatal=_die)


def _die(error: BaseException) -> None:
    raise error


def copy_sample(name: str, to: Path) -> Path:
    """Copy a sample, and give its journal back the zeros at its end."""
    shutil.copytree(HERE / name, to)
    if (journal := to / "live/journal").exists():
        os.truncate(journal, JOURNAL_BYTES)
    return to


def main(name: str) -> None:
    """Make both."""
    made = HERE / name
    shutil.rmtree(made, ignore_errors=True)
    changes = mutations()
    with tempfile.TemporaryDirectory() as folder, journaled_store(Path(folder)) as journaled:
        store = journaled.store
        for change in changes[:12]:
            store.apply(change)
        store.put_metas([(b"clock", b"\x01"), (b"hint/1", b"\xff")])
        store.upkeep.checkpoint_all()  # What `work` does each minute.
        store.database.flush()
        # So that the large value is in no commit log.
        store.database.get_column_family(STATES_FAMILY).flush()
        for change in changes[12:]:
            store.apply(change)
        write_parts(store)
        store.put_meta(b"ring", b"view")
        journaled.put(b"group/stale", b"entry")
        store.write_rows({}, [(b"group/stale", None)])
        store.when_durable(lambda: None)
        journaled.put(b"group/journaled", b"entry")
        shutil.copytree(folder, made, ignore=shutil.ignore_patterns(*NOT_DATA))
        journal = made / "live/journal"
        journal.write_bytes(journal.read_bytes().rstrip(b"\0"))
        journaled.store_all()
        text = json.dumps(content(store), indent=1)
        (HERE / f"{name}.json").write_text(text + "\n")


if __name__ == "__main__":
    main(sys.argv[1])
