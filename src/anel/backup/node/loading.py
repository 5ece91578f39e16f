"""Writes a batch of a backup's rows into the ring.

::

    plain table    a write at QUORUM with the rows' own timestamps: later writes and deletes
                   win, and repeating it is harmless
    parts          likewise, but with a new timestamp, which wins over their deletion
    serial table   a program for each partition that writes only the missing rows
                   (`anel.programs.restore`)
    Redis keys     likewise, but key by key (`anel.programs.restore_keys`)

The programs of one Raft group travel as one bundle, so that a batch costs one request and one log
entry, however many partitions it has.

Tombstones are reissued, as if the deletion were repeated now: a purge then waits until all
replicas have them. The old ring's logs, hints and clocks are not restored.

Source: CORRECTNESS 8, 15 and 19; docs/design/backups.md#restoring-objects.
"""

from collections.abc import Sequence
from functools import partial
from itertools import chain

import msgspec

from anel.data import row
from anel.data.clustering import decode_bytes
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import (
    FIRST_ROW_KIND,
    ROW,
    TABLE_SIZE,
    decode_deletion,
    encode,
    encode_deletion,
    prefix_of,
    restamp_record,
)
from anel.data.schema.schema import FILES, Table
from anel.data.schema.table_claims import table_version_of
from anel.data.token import murmur3_token
from anel.doors.kit.backups.restore_orders import Outcome, Put, Staged
from anel.doors.kit.backups.rows import key_of, name_of, partition_of
from anel.doors.kit.parts.sweeper import MARK
from anel.doors.kit.peer_calls import tell_own_door
from anel.doors.kit.ring import call
from anel.errors import AnelError, InvalidRequest
from anel.files.rows import LISTS
from anel.flow import gather
from anel.node.node import Node
from anel.programs import restore as absent_rows
from anel.programs.partitions import REFUSED
from anel.programs.program import Language, Program
from anel.programs.restore_keys import Keys, RestoredKeys
from anel.programs.transactions.bundles import Part, bundle, decode_answers
from anel.storage.store import Record

type _Partitions = dict[bytes, list[Record]]  # Rows by their suffixes, by prefix.
_NO_TABLE = bytes(TABLE_SIZE)
_HEAD_END = b"\0\0"  # The empty element.
_PART_IS_GONE = (
    "a large key was deleted or purged while it was being restored; run the same command again: "
    "it resumes with that key"
)

_encode = msgspec.msgpack.Encoder().encode
_decode_keys = msgspec.msgpack.Decoder(RestoredKeys).decode


class Loader:
    """Writes rows as this node's own requests."""

    def __init__(self, node: Node) -> None:
        self._node = node

    async def put(self, table: Table, put: Put) -> Outcome:
        """Write records, and count them.

        Raises:
            InvalidRequest: A record is malformed, or the sender does not hold the table's claim.
        """
        if put.life != (table_version_of(table) if table.claim else ""):
            raise InvalidRequest(
                f"another restore has taken over the table {name_of(table)}, or it was dropped; "
                "`anel status` shows the restores that have not ended"
            )
        partitions = _partitions(table, put.records)
        if not partitions:
            return Outcome()
        if table.has_elements:
            try:
                return await self._put_keys(table, partitions, put)
            finally:  # For clients' caches and blocked clients, also if only some were written.
                tell_own_door("resp", self._node.door_calls, "any_written")
        if table.is_serial:
            return await self._put_rows(table, partitions)
        await self._write(table, partitions, is_new=put.is_new)
        return Outcome(len(put.records))

    async def run(self, table: Table, program: Program) -> bytes:
        levels = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
        return await call(partial(self._node.programs.run, table, program, *levels))

    async def _write(self, table: Table, partitions: _Partitions, *, is_new: bool) -> None:
        issued = self._node.clock.now()

        def stamped(suffix: bytes, raw: bytes) -> bytes:
            # With its old timestamp, a mark would let the sweeper delete a replaced file's parts at
            # once, before the lists of the files that share them have arrived.
            if is_new or (table.keyspace, table.name, suffix) == (FILES, LISTS, MARK):
                return restamp_record(suffix, raw, issued, issued)
            return _issued(suffix, raw, issued)

        mutations = [
            (table, encode(issued, prefix, [(at, stamped(at, raw)) for at, raw in rows]))
            for prefix, rows in partitions.items()
        ]
        batch = partial(self._node.coordinator.batch, server_stamped=is_new, logged=False)
        await call(partial(batch, mutations, ConsistencyLevel.QUORUM))

    async def _put_rows(self, table: Table, partitions: _Partitions) -> Outcome:
        # The claim may be released before the programs run, so they check it too.
        claimed = table if table.claim else None
        parts = [
            Part(
                prefix,
                tuple(suffix for suffix, _ in rows),
                [(Language.RESTORE, absent_rows.payload_of(rows, claimed=claimed))],
            )
            for prefix, rows in partitions.items()
        ]
        return _total(list(map(absent_rows.answer_of, await self._run_all(table, parts))))

    async def _put_keys(self, table: Table, partitions: _Partitions, put: Put) -> Outcome:
        issued = self._node.clock.now()
        life, follows = issued, b""
        if put.staged is not None:
            # A purge cannot finish without this node, which first waits for requests in flight.
            # So only a purge that this node knows of can have removed the earlier parts as
            # leftovers.
            purges = self._node.purging, self._node.serial_purging
            if max(each.progress.instant for each in purges) >= put.staged.issued:
                raise InvalidRequest(_PART_IS_GONE)
            life, follows = put.staged.life, put.staged.last
            _head_of(follows)
        parts = [
            Part(
                prefix,
                _heads(rows),
                [(Language.RESTORE_KEYS, _encode(Keys(rows, life, follows, put.has_more)))],
            )
            for prefix, rows in partitions.items()
        ]
        answers = list(map(_decode_keys, await self._run_all(table, parts)))
        if any(answer.is_part_gone for answer in answers):
            raise InvalidRequest(_PART_IS_GONE)
        outcome = _total(answers)
        if kept_keys := sum(answer.kept_keys for answer in answers):
            outcome.kept_keys = kept_keys
        if put.has_more:
            last = put.records[-1][0]
            outcome.staged = Staged(life, issued, last[len(partition_of(last)) :])
        return outcome

    async def _run_all(self, table: Table, parts: list[Part]) -> list[bytes]:
        """Run one program on each of some partitions, and return the answers in any order."""
        groups = self._node.transactions.by_group([part.prefix for part in parts])
        by_prefix = {part.prefix: part for part in parts}
        flows = [
            partial(self._run_in_group, table, [by_prefix[prefix] for prefix in group])
            for group in groups
        ]
        return list(chain.from_iterable(await gather(self._node.env, flows)))

    async def _run_in_group(self, table: Table, parts: list[Part]) -> list[bytes]:
        if len(parts) > 1:
            run = self._node.transactions.run_in_group
            answer: bytes = await call(partial(run, table, bundle(parts, writes=True), ()))
            if answer != REFUSED:  # It is refused while ranges move, or if it meets a lock.
                return [own for (own,) in decode_answers(answer).by_part]
        flows = [
            partial(self.run, table, Program(Language(language), prefix, named, payload, True))
            for prefix, named, ((language, payload),) in parts
        ]
        return await gather(self._node.env, flows)


def check_key(key: bytes) -> bytes:
    """Return the partition's part of a record's key, if it has a valid token and a suffix."""
    prefix = partition_of(key)
    own = key_of(prefix)
    if key == prefix or prefix_of(_NO_TABLE, murmur3_token(own), own)[TABLE_SIZE:] != prefix:
        raise InvalidRequest(f"{key[:40].hex()} is not a record key")
    return prefix


def check_record(suffix: bytes, value: bytes) -> None:
    """Reject a record that readers could not decode."""
    try:
        (row.check if suffix[0] >= FIRST_ROW_KIND else decode_deletion)(value)
    except AnelError as error:
        raise InvalidRequest(
            f"the record {suffix[:40].hex()} cannot be read: {error}"
        ) from error


def _partitions(table: Table, records: Sequence[Record]) -> _Partitions:
    partitions: _Partitions = {}
    for key, value in records:
        prefix = check_key(key)
        suffix = key[len(prefix) :]
        check_record(suffix, value)
        partitions.setdefault(table.id + prefix, []).append((suffix, value))
    return partitions


def _total(answers: Sequence[absent_rows.Restored | RestoredKeys]) -> Outcome:
    return Outcome(
        sum(answer.written for answer in answers),
        sum(answer.same for answer in answers),
        sum(answer.kept for answer in answers),
    )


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
    try:
        element_at = decode_bytes(suffix, 1)[1]
        if suffix[:1] == ROW and decode_bytes(suffix, element_at)[1] == len(suffix):
            return suffix[:element_at] + _HEAD_END
    except ValueError, IndexError:
        pass
    raise InvalidRequest(f"{suffix[:40].hex()} names neither a Redis key nor an element")


def _issued(suffix: bytes, value: bytes, issued: int) -> bytes:
    """Return a record with its tombstones marked as issued at `issued`.

    Its write timestamps stay unchanged.
    """
    if suffix[0] >= FIRST_ROW_KIND:
        return row.restamp(value, row.stamp_of(value), issued)
    return encode_deletion(decode_deletion(value)._replace(issued=issued))
