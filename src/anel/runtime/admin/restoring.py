"""A node as `anel restore` uses it: rows of a backup come in as ordinary requests.

::

    plain table    a write at QUORUM with the rows' own timestamps: what was written or deleted
                   later stays, and doing it twice is once
    serial table   a program for each partition that puts rows where there are none
                   (`anel.programs.restore`)

Tombstones are issued anew, as if the deletion were repeated now: a purge then waits until all
replicas have them. No promise, ballot, hint or clock of the old ring comes along.

Source: CORRECTNESS 8 and 15.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import groupby

from anel.coordinator.merged_page import MergedPage
from anel.coordinator.page import Extent
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import (
    FIRST_ROW_KIND,
    PREFIX_HEAD_SIZE,
    TABLE_SIZE,
    decode_deletion,
    encode,
    encode_deletion,
    prefix_of_key,
    suffix_in,
    token_of_key,
)
from anel.data.schema.schema import Schema, Table, decode
from anel.data.token import murmur3_token
from anel.doors.http.restore import Begun, Outcome, Put, TableFacts
from anel.errors import AnelError, InvalidRequest, Unconfirmed, UnknownTable
from anel.limits import RANGE_RECORDS_MAX
from anel.node.node import Node
from anel.programs import restore as absent_rows
from anel.programs.program import Language, Program
from anel.programs.restore import Restored
from anel.storage.store import Record
from anel.storage.summary import after


class Restoring:
    """One node's side.

    Args:
        node: The node.
    """

    def __init__(self, node: Node) -> None:
        self._node = node

    def begin(
        self, schema: bytes, may_hold: Sequence[str], done: Callable[[Begun | AnelError], None]
    ) -> None:
        """Make what is missing of a backup's schema; refuse tables that hold rows.

        Args:
            schema: As `anel.data.schema.schema.encode` writes it.
            may_hold: Tables (KEYSPACE.TABLE) that may; "*": all.
            done: Called once.
        """
        wanted = decode(schema)

        def made(error: AnelError | None) -> None:
            if error is not None and not isinstance(error, Unconfirmed):
                done(error)
                return
            tables = list(self._tables_of(wanted))
            looked = [
                table
                for table in tables
                if "*" not in may_hold and f"{table.keyspace}.{table.name}" not in may_hold
            ]
            self._look(looked, lambda found: done(found or self._begun(tables)))

        self._node.schema.restore(wanted, made)

    def _tables_of(self, wanted: Schema) -> Iterator[Table]:
        for keyspace in wanted.keyspaces():
            for table in keyspace.tables:
                known = self._node.schema.table(keyspace.name, table.name)
                if known is not None:
                    yield known

    def _begun(self, tables: Sequence[Table]) -> Begun:
        return Begun(
            self._node.ring.view.ring_id.hex(),
            {
                f"{table.keyspace}.{table.name}": TableFacts(
                    f"{table.id.hex()}-{table.truncated_at}", table.is_serial
                )
                for table in tables
            },
        )

    def _look(self, tables: list[Table], done: Callable[[AnelError | None], None]) -> None:
        """Look for rows in one table after the other."""
        if not tables:
            done(None)
            return
        table = tables[0]
        now_ms = self._node.coordinator.now_ms()
        held: list[bytes] = []

        def take(page: MergedPage) -> bool:
            held.extend(
                key for key, raw in page.rows if row.live(row.decode(raw), now_ms).exists
            )
            return not held

        def looked(error: AnelError | None) -> None:
            if error is None and held:
                error = InvalidRequest(
                    f"table {table.keyspace}.{table.name} is not empty: truncate it first, "
                    "or merge both with --merge"
                )
            if error is not None:
                done(error)
            else:
                self._look(tables[1:], done)

        extent = Extent(
            table.id, after(table.id), backward=False, records_max=RANGE_RECORDS_MAX
        )
        level = ConsistencyLevel.QUORUM
        self._node.coordinator.walk(table, level, extent, on_page=take, done=looked)

    def put(self, put: Put, done: Callable[[Outcome | AnelError], None]) -> None:
        """Write rows; `done` gets how many, or why not all of them are sure to be written.

        Raises:
            UnknownTable: There is no such table.
            InvalidRequest: A record is none of the table.
        """
        keyspace, _, name = put.table.partition(".")
        table = self._node.schema.table(keyspace, name)
        if table is None:
            raise UnknownTable(f"there is no table {put.table}")
        for key, value in put.records:
            _check(key, value)
        records = [(table.id + key, value) for key, value in put.records]
        partitions = [
            (prefix, [(key[len(prefix) :], value) for key, value in rows])
            for prefix, rows in groupby(records, key=lambda record: prefix_of_key(record[0]))
        ]
        if not partitions:
            done(Outcome())
        elif table.is_serial:
            self._run(table, partitions, done)
        else:
            self._write(table, partitions, done)

    def _write(
        self,
        table: Table,
        partitions: Sequence[tuple[bytes, list[Record]]],
        done: Callable[[Outcome | AnelError], None],
    ) -> None:
        issued = self._node.clock.now()
        mutations = [
            (
                table,
                encode(
                    issued,
                    prefix,
                    [(suffix, _issued(suffix, raw, issued)) for suffix, raw in rows],
                ),
            )
            for prefix, rows in partitions
        ]
        written = sum(len(rows) for _, rows in partitions)

        def ended(error: AnelError | None) -> None:
            done(error or Outcome(written))

        level = ConsistencyLevel.QUORUM
        self._node.coordinator.batch(
            mutations, level, ended, server_stamped=False, logged=False
        )

    def _run(
        self,
        table: Table,
        partitions: Sequence[tuple[bytes, list[Record]]],
        done: Callable[[Outcome | AnelError], None],
    ) -> None:
        waiting = len(partitions)
        outcomes: list[Restored] = []
        errors: list[AnelError] = []

        def ended(answer: bytes | AnelError) -> None:
            nonlocal waiting
            waiting -= 1
            if isinstance(answer, AnelError):
                errors.append(answer)
            else:
                outcomes.append(absent_rows.answer_of(answer))
            if not waiting:
                done(errors[0] if errors else Outcome(*map(sum, zip(*outcomes, strict=True))))

        levels = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
        run = partial(self._node.programs.run, table)
        for prefix, rows in partitions:
            suffixes = tuple(suffix for suffix, _ in rows)
            payload = absent_rows.payload_of(rows)
            run(
                Program(Language.RESTORE, prefix, suffixes, payload, writes=True),
                *levels,
                ended,
            )


def _check(key: bytes, value: bytes) -> None:
    """Refuse what no reader of the table would find or could read."""
    whole = bytes(TABLE_SIZE) + key  # A key here begins with its token.
    partition_key, suffix = prefix_of_key(whole)[PREFIX_HEAD_SIZE:], suffix_in(whole)
    if not suffix or murmur3_token(partition_key) != token_of_key(whole):
        raise InvalidRequest(f"{key[:40].hex()} is not a record key")
    try:
        (row.decode if suffix[0] >= FIRST_ROW_KIND else decode_deletion)(value)
    except AnelError as error:
        raise InvalidRequest(f"the record {key[:40].hex()} cannot be read: {error}") from error


def _issued(suffix: bytes, value: bytes, issued: int) -> bytes:
    """Return a record with its own timestamps, issued now."""
    if suffix[0] >= FIRST_ROW_KIND:
        return row.restamp(value, row.stamp_of(value), issued)
    return encode_deletion(decode_deletion(value)._replace(issued=issued))
