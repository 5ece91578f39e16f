"""The node's side of `anel restore`, which writes a backup's rows as ordinary requests.

::

    plain table    a write at QUORUM with the rows' own timestamps: later writes and deletes
                   win, and repeating it is harmless
    parts          likewise, but with a new timestamp, which wins over their deletion
    serial table   a program for each partition that writes only the missing rows
                   (`anel.programs.restore`)
    Redis keys     likewise, but key by key (`anel.programs.restore_keys`)
    other objects  swaps, which the command puts together (`anel.backup.restoring.claims`)

Tombstones are reissued, as if the deletion were repeated now: a purge then waits until all
replicas have them. The old ring's Paxos promises and ballots, its hints and its clocks are not
restored.

Source: CORRECTNESS 8 and 15.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby

import msgspec
from msgspec.structs import replace

from anel.backup.restoring import runs
from anel.coordinator.merged_page import MergedPage
from anel.coordinator.page import Extent
from anel.data import row
from anel.data.clustering import decode_bytes
from anel.data.consistency import ConsistencyLevel
from anel.data.element_lives import head_suffix
from anel.data.mutation import (
    FIRST_ROW_KIND,
    PREFIX_HEAD_SIZE,
    ROW,
    STATIC,
    TABLE_SIZE,
    decode_deletion,
    encode,
    encode_deletion,
    prefix_of,
    prefix_of_key,
    restamp_record,
    suffix_in,
    token_of_key,
)
from anel.data.schema.schema import FILES, OWNERS, RESTORES, Schema, Table, decode
from anel.data.schema.schema import encode as encode_schema
from anel.data.token import murmur3_token
from anel.doors.http.restore import (
    Begun,
    Get,
    Outcome,
    Page,
    Put,
    RestoreReport,
    Results,
    Scan,
    Staged,
    Swaps,
    TableFacts,
    Values,
)
from anel.doors.kit.parts.sweeper import MARK
from anel.doors.kit.peer_calls import SELF
from anel.doors.resp.programs.known_scripts import digest_of
from anel.errors import (
    AnelError,
    CorruptData,
    InvalidRequest,
    NotReady,
    NotSupported,
    Unconfirmed,
    UnknownTable,
)
from anel.files.rows import LISTS
from anel.limits import PROGRAM_ROWS_MAX, RANGE_RECORDS_MAX
from anel.node.node import Node
from anel.programs import restore as absent_rows
from anel.programs.claims import Swap, Swapped
from anel.programs.program import Language, Program
from anel.programs.restore_keys import Keys, Obstacle, RestoredKeys
from anel.security.audit import Actor
from anel.security.role import Role
from anel.security.roles import Changes
from anel.storage.store import Record
from anel.storage.summary import after


class Restoring:
    """Serves the requests that `anel restore` sends to this node."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def begin(
        self, schema: bytes, may_hold: Sequence[str], done: Callable[[Begun | AnelError], None]
    ) -> None:
        """Check that the backup's tables are empty, then create what the ring's schema lacks.

        Args:
            schema: The backup's schema, encoded by `anel.data.schema.schema.encode`.
            may_hold: The tables (KEYSPACE.TABLE) that need not be empty, or "*" for all.
        """
        wanted = decode(schema)

        def made(error: AnelError | None) -> None:
            if error is not None and not isinstance(error, Unconfirmed):
                done(error)
            else:
                done(self._begun(list(self._tables_of(wanted))))

        def looked(error: AnelError | None) -> None:
            if error is None:
                self._node.schema.restore(wanted, made)
            else:
                done(error)

        must_be_empty = [
            table
            for table in self._tables_of(wanted)
            if "*" not in may_hold and f"{table.keyspace}.{table.name}" not in may_hold
        ]
        self._look(must_be_empty, looked)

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
            self._node.ring.view.is_database_0_single,
        )

    def _look(self, tables: list[Table], done: Callable[[AnelError | None], None]) -> None:
        """Check the tables in turn, and fail at the first one that is not empty."""
        if not tables:
            done(None)
            return
        table = tables[0]
        now_ms = self._node.coordinator.now_ms()
        held: list[bytes] = []

        def take(page: MergedPage) -> bool:
            held.extend(key for key, raw in page.rows if _is_held(table, key, raw, now_ms))
            return not held

        def looked(error: AnelError | None) -> None:
            if error is None and held:
                error = InvalidRequest(
                    f"table {table.keyspace}.{table.name} is not empty: add --merge to keep the "
                    "ring's rows, or --replace to delete them first"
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
        """Write a backup's rows; `done` gets their count, or an error if any write failed.

        Raises:
            UnknownTable: There is no such table.
            InvalidRequest: A record is malformed.
        """
        table = self._existing(put.table)
        for key, value in put.records:
            _check(key, value)
        records = [(table.id + key, value) for key, value in put.records]
        partitions = [
            (prefix, [(key[len(prefix) :], value) for key, value in rows])
            for prefix, rows in groupby(records, key=lambda record: prefix_of_key(record[0]))
        ]
        if not partitions:
            done(Outcome())
        elif table.has_elements:
            self._put_keys(table, partitions, put, done)
        elif table.is_serial:
            self._put_rows(table, partitions, done)
        else:
            self._write(table, partitions, done, is_new=put.is_new)

    def get(self, get: Get, done: Callable[[Values | AnelError], None]) -> None:
        """Read rows at QUORUM. A row that a tombstone covers is returned as deleted."""
        ring = self._node.coordinator
        values = [b""] * len(get.rows)
        wanted = [
            (index, table, table.id + key)
            for index, (name, key) in enumerate(get.rows)
            if (table := self._find(name)) is not None
        ]
        for _, _, key in wanted:
            _check_key(key[TABLE_SIZE:])
        outcomes: list[AnelError | None] = []

        def take(index: int, page: MergedPage) -> bool:
            for _, raw in page.rows:
                values[index] = raw
            return True

        def ended(error: AnelError | None) -> None:
            outcomes.append(error)
            if len(outcomes) >= len(wanted):
                done(next(filter(None, outcomes), Values(values)))

        for index, table, key in wanted:
            extent = Extent(key, key + b"\0", backward=False, records_max=RANGE_RECORDS_MAX)
            level = ConsistencyLevel.QUORUM
            ring.walk(table, level, extent, on_page=partial(take, index), done=ended)
        if not wanted:
            ended(None)

    def scan(self, scan: Scan, done: Callable[[Page | AnelError], None]) -> None:
        """Read a page of one partition's live rows at QUORUM."""
        table, ring = self._find(scan.table), self._node.coordinator
        if table is None:
            done(Page())
            return
        start, end = table.id + scan.start, table.id + scan.end
        _check_key(scan.start)
        if not end.startswith(prefix_of_key(start)) or end <= start:
            raise InvalidRequest("a scan must end after its start, in the same partition")

        def on_page(page: MergedPage | AnelError) -> None:
            if isinstance(page, AnelError):
                done(page)
                return
            held = [each for each in page.rows if _is_held(table, *each, ring.now_ms())]
            records = [(key[TABLE_SIZE:], raw) for key, raw in held]
            done(Page(records, page.resume and page.resume[TABLE_SIZE:]))

        level = ConsistencyLevel.QUORUM
        ring.read_page(table, start, end, level, on_page, records_max=RANGE_RECORDS_MAX)

    def swap(self, swaps: Swaps, done: Callable[[Results | AnelError], None]) -> None:
        """Run swaps concurrently, or as one transaction.

        Raises:
            UnknownTable: There is no such table.
            InvalidRequest: A swap is malformed.
        """
        node, name = self._node, swaps.swaps[0][0]
        if name == f"{RESTORES}.{runs.RUNS}" and self._find(name) is None:
            node.schema.found_tables(RESTORES, {runs.RUNS: runs.DEFINITION})
        programs = [
            (table, _swap_program(table, key, swap))
            for each, key, swap in swaps.swaps
            for table in [self._existing(each)]
        ]

        def decoded(answers: Sequence[bytes]) -> list[Swapped]:
            return [msgspec.msgpack.decode(answer, type=Swapped) for answer in answers]

        def commits(answers: list[bytes]) -> bool:
            return all(each.is_done for each in decoded(answers))

        def ended(answers: list[bytes] | AnelError) -> None:
            if isinstance(answers, AnelError):
                done(answers)
            elif swaps.is_atomic and not commits(answers):
                done(Results([replace(each, is_done=False) for each in decoded(answers)]))
            else:
                done(Results(decoded(answers)))

        if swaps.is_atomic:
            home = self._existing(f"{programs[0][0].keyspace}.transactions")
            bare = [program for _, program in programs]
            node.transactions.run(home.id, bare, commits, ended, has_vetoes=True)
        else:
            self._run(programs, ended)

    def unfinished(self) -> list[RestoreReport]:
        node = self._node
        try:
            found = runs.runs_in(node.store, node.schema.schema)
        except CorruptData:  # The status must still work, and it reports the damage.
            return []
        return [
            RestoreReport(
                run.id,
                run.what,
                run.taken_at,
                f"{run.claimed.noun} {run.claimed.name}" if run.claimed else "",
                max(0, node.coordinator.now_ms() - run.active_ms) // 1000,
            )
            for run in found
        ]

    def schema(self) -> Values:
        return Values([encode_schema(self._node.schema.schema)])

    def empty(self, name: str, done: Callable[[Outcome | AnelError], None]) -> None:
        """Truncate a table, which needs all nodes."""
        self._node.coordinator.truncate(
            self._existing(name), lambda error: done(error or Outcome())
        )

    def _find(self, name: str) -> Table | None:
        keyspace, _, table = name.partition(".")
        return self._node.schema.table(keyspace, table)

    def _existing(self, name: str) -> Table:
        table = self._find(name)
        if table is None:
            raise UnknownTable(f"there is no table {name}")
        return table

    def put_roles(
        self, roles: bytes, by: Actor, done: Callable[[Outcome | AnelError], None]
    ) -> None:
        """Create the roles that the ring lacks, and leave existing roles unchanged."""
        wanted = msgspec.msgpack.decode(roles, type=list[Role])
        book = self._node.roles
        outcome = Outcome()

        def missing() -> Changes:
            absent = {role.name: role for role in wanted if book.get(role.name) is None}
            outcome.written = len(absent)
            outcome.same = sum(book.get(role.name) == role for role in wanted)
            outcome.kept = len(wanted) - outcome.written - outcome.same
            return absent

        book.change(
            "restore the roles of a backup",
            missing,
            lambda error: done(error or outcome),
            by=by,
        )

    def put_script(self, text: bytes, done: Callable[[Outcome | AnelError], None]) -> None:
        """Load a script on all live nodes, with the same calls as SCRIPT LOAD."""
        calls = self._node.door_calls
        if "resp" not in calls.answerers:
            raise NotReady("the node's Redis door is not open yet")
        keep = msgspec.msgpack.encode(("keep_script", text))
        save = msgspec.msgpack.encode(("save_script", digest_of(text)))
        for call in (keep, save):
            calls.answerers["resp"](SELF, call)
        calls.ask("resp", keep, lambda _: None)
        calls.ask("resp", save, lambda _: done(Outcome(written=1)))

    def _write(
        self,
        table: Table,
        partitions: Sequence[tuple[bytes, list[Record]]],
        done: Callable[[Outcome | AnelError], None],
        *,
        is_new: bool,
    ) -> None:
        issued = self._node.clock.now()

        def stamped(suffix: bytes, raw: bytes) -> bytes:
            # With its old timestamp, a mark would let the sweeper delete a replaced file's parts at
            # once, before the lists of the files that share them have arrived.
            if is_new or (table.keyspace, table.name, suffix) == (FILES, LISTS, MARK):
                return restamp_record(suffix, raw, issued, issued)
            return _issued(suffix, raw, issued)

        mutations = [
            (
                table,
                encode(
                    issued,
                    prefix,
                    [(suffix, stamped(suffix, raw)) for suffix, raw in rows],
                ),
            )
            for prefix, rows in partitions
        ]
        written = sum(len(rows) for _, rows in partitions)

        def ended(error: AnelError | None) -> None:
            done(error or Outcome(written))

        level = ConsistencyLevel.QUORUM
        self._node.coordinator.batch(
            mutations, level, ended, server_stamped=is_new, logged=False
        )

    def _put_rows(
        self,
        table: Table,
        partitions: Sequence[tuple[bytes, list[Record]]],
        done: Callable[[Outcome | AnelError], None],
    ) -> None:
        def ended(answers: list[bytes] | AnelError) -> None:
            if isinstance(answers, AnelError):
                done(answers)
            else:
                done(_total([absent_rows.answer_of(answer) for answer in answers]))

        programs = [
            Program(
                Language.RESTORE,
                prefix,
                tuple(suffix for suffix, _ in rows),
                absent_rows.payload_of(rows),
                writes=True,
            )
            for prefix, rows in partitions
        ]
        self._run([(table, program) for program in programs], ended)

    def _put_keys(
        self,
        table: Table,
        partitions: Sequence[tuple[bytes, list[Record]]],
        put: Put,
        done: Callable[[Outcome | AnelError], None],
    ) -> None:
        issued = self._node.clock.now()
        life, follows = issued, b""
        if put.staged is not None:
            # A purge cannot finish without this node, which first waits for requests in flight.
            # So only a purge that this node knows of can have removed the earlier parts as
            # leftovers.
            if self._node.purging.progress.instant >= put.staged.issued:
                raise _refusal(Obstacle.PART_IS_GONE)
            life, follows = put.staged.life, put.staged.last
            _head_of(follows)
        programs = [
            Program(
                Language.RESTORE_KEYS,
                prefix,
                _heads(rows),
                msgspec.msgpack.encode(Keys(rows, life, follows, put.has_more)),
                writes=True,
            )
            for prefix, rows in partitions
        ]

        def ended(raw: list[bytes] | AnelError) -> None:
            if isinstance(raw, AnelError):
                done(raw)
                return
            answers = [msgspec.msgpack.decode(each, type=RestoredKeys) for each in raw]
            obstacle = max(answer.obstacle for answer in answers)
            outcome = _total(answers)
            if put.has_more:
                outcome.staged = Staged(life, issued, suffix_in(table.id + put.records[-1][0]))
            done(_refusal(obstacle) if obstacle else outcome)

        self._run([(table, program) for program in programs], ended)

    def _run(
        self,
        programs: Sequence[tuple[Table, Program]],
        done: Callable[[list[bytes] | AnelError], None],
    ) -> None:
        """Run programs concurrently; `done` gets all answers in order, or the first error."""
        answers: dict[int, bytes] = {}
        errors: list[AnelError] = []

        def ended(index: int, answer: bytes | AnelError) -> None:
            if isinstance(answer, AnelError):
                errors.append(answer)
            else:
                answers[index] = answer
            if len(answers) + len(errors) == len(programs):
                done(errors[0] if errors else [answers[at] for at in range(len(programs))])

        levels = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
        for index, (table, program) in enumerate(programs):
            self._node.programs.run(table, program, *levels, partial(ended, index))


def _swap_program(table: Table, key: bytes, swap: Swap) -> Program:
    """Return the program of a swap; raise InvalidRequest if the table could not hold its rows."""
    prefix = prefix_of(table.id, murmur3_token(key), key)
    suffixes = tuple(dict.fromkeys(suffix for suffix, _ in (*swap.seen, *swap.records)))
    is_built_in = table.keyspace in OWNERS and table.is_serial and not table.has_elements
    if not is_built_in or any(suffix[:1] != ROW for suffix in suffixes):
        raise InvalidRequest(f"a swap cannot write these rows of {table.keyspace}.{table.name}")
    for suffix, raw in swap.records:
        if raw:
            _check(prefix[TABLE_SIZE:] + suffix, raw)
    named, payload = suffixes[:PROGRAM_ROWS_MAX], msgspec.msgpack.encode(swap)
    return Program(Language.RESTORE_SWAP, prefix, named, payload, writes=bool(swap.records))


def _total(answers: Sequence[absent_rows.Restored | RestoredKeys]) -> Outcome:
    return Outcome(
        sum(answer.written for answer in answers),
        sum(answer.same for answer in answers),
        sum(answer.kept for answer in answers),
    )


def _refusal(obstacle: Obstacle) -> AnelError:
    if obstacle is Obstacle.NEEDS_GROUPS:
        return NotSupported(
            "the backup holds lists, hashes, sets, sorted sets or streams, which need a ring "
            "that agrees by Raft groups: run `anel ring --use-groups`, then the same command again"
        )
    return InvalidRequest(
        "a large key was deleted or purged while it was being restored; run the same command "
        "again: it resumes with that key"
    )


def _is_held(table: Table, key: bytes, raw: bytes, now_ms: int) -> bool:
    """Return whether a row is live, and so makes its table non-empty.

    Of a Redis key's rows, only its head row counts, not those of its elements.
    """
    if table.row_expiry is None:
        return row.live(row.decode(raw), now_ms).exists
    suffix = suffix_in(key)
    if table.has_elements and (suffix == STATIC or suffix != head_suffix(suffix)):
        return False
    return bool(table.row_expiry.resolved(row.decode(raw), now_ms))


def _heads(rows: Sequence[Record]) -> tuple[bytes, ...]:
    """Return the suffixes of the head rows among the rows of some Redis keys.

    Raises:
        InvalidRequest: An element does not follow its head.
    """
    heads: list[bytes] = []
    for suffix, _ in rows:
        head = _head_of(suffix)
        if suffix == head:
            heads.append(head)
        elif heads[-1:] != [head]:
            raise InvalidRequest(f"the element {suffix[:40].hex()} does not follow its key")
    return tuple(heads)


def _head_of(suffix: bytes) -> bytes:
    """Return the suffix of the head row of the Redis key that a row belongs to.

    Raise `InvalidRequest` if `suffix` is not that of a Redis key or element.
    """
    with suppress(ValueError, IndexError):
        element_at = decode_bytes(suffix, 1)[1]
        if suffix[:1] == ROW and decode_bytes(suffix, element_at)[1] == len(suffix):
            return head_suffix(suffix)
    raise InvalidRequest(f"{suffix[:40].hex()} names neither a Redis key nor an element")


def _check_key(key: bytes) -> bytes:
    """Return the suffix of a record's key, after checking that it has one and a valid token."""
    whole = bytes(TABLE_SIZE) + key  # These keys lack the table id and start with the token.
    partition_key, suffix = prefix_of_key(whole)[PREFIX_HEAD_SIZE:], suffix_in(whole)
    if not suffix or murmur3_token(partition_key) != token_of_key(whole):
        raise InvalidRequest(f"{key[:40].hex()} is not a record key")
    return suffix


def _check(key: bytes, value: bytes) -> None:
    """Reject a record that readers of the table could not find or decode."""
    suffix = _check_key(key)
    try:
        (row.decode if suffix[0] >= FIRST_ROW_KIND else decode_deletion)(value)
    except AnelError as error:
        raise InvalidRequest(f"the record {key[:40].hex()} cannot be read: {error}") from error


def _issued(suffix: bytes, value: bytes, issued: int) -> bytes:
    """Return a record with its tombstones marked as issued at `issued`.

    Its write timestamps stay unchanged.
    """
    if suffix[0] >= FIRST_ROW_KIND:
        return row.restamp(value, row.stamp_of(value), issued)
    return encode_deletion(decode_deletion(value)._replace(issued=issued))
