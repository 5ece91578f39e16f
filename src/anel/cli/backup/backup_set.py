"""A backup opened for reading: the copies of all its nodes as one sorted run of rows.

::

    node0  a b   d         each record once, merged as replicas merge theirs: what
    node1  a   c d    ->   a quorum acknowledged is on one of them at least
    node2    b c d

Of serial tables a value may have been chosen and be in no rows yet. Where rounds decide, an
accepted one that no later commit has overtaken is taken in, as the next proposer would have;
where Raft groups do, see `anel.cli.backup.groups`.

Source: CORRECTNESS 1, 12 and 16.
"""

import heapq
import json
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any, NamedTuple

from anel.cli.backup.groups import late_rows
from anel.cli.failures import CommandFailed
from anel.data.log_entry import decode_snapshot
from anel.data.mutation import TABLE_SIZE, decode, merge_record, prefix_of_key
from anel.data.replication import Replication
from anel.data.schema.schema import Schema, Table
from anel.data.schema.schema import decode as decode_schema
from anel.doors.resp.server.script_texts import META as SCRIPTS
from anel.env import NodeId
from anel.metadata.log_store import META as LOG_META
from anel.metadata.roles import META as ROLES_META
from anel.metadata.schema import META as SCHEMA_META
from anel.paxos.acceptor_state import unpack_state
from anel.paxos.ballot import NO_BALLOT, Ballot
from anel.paxos.state_store import STATE
from anel.paxos.value import records_of, unpack_value
from anel.repair.batch_log import PREFIX as BATCHES
from anel.repair.batch_log import unpack_batch
from anel.repair.hint_store import PREFIX as HINTS
from anel.ring.ring import META as RING_META
from anel.ring.ring_view import RingView
from anel.ring.ring_view import decode as decode_view
from anel.ring.token_map import TokenMap
from anel.storage.store import Record
from anel.storage.store_copy import StoreCopy
from anel.storage.summary import after

FORMAT = 1  # Of manifest.json and the folder around it. On disk since format 1.
WITH_CHANGES = 2  # The same; earlier releases would miss the changes beside large rows.
MANIFEST = "manifest.json"


def opened_schema(store: StoreCopy) -> Schema:
    """Read the schema that a copy has."""
    kept = store.get_meta(SCHEMA_META)
    return Schema() if kept is None else decode_schema(kept)


def opened_view(store: StoreCopy) -> RingView:
    """Read the ring that a copy's node belonged to."""
    kept = store.get_meta(RING_META)
    if kept is None:
        raise CommandFailed("the node had not joined a ring yet: there is nothing to back up")
    return decode_view(kept)


class NodeCopy(NamedTuple):
    """One node's part of a backup."""

    node: NodeId
    store: StoreCopy
    schema: Schema
    view: RingView


class _Place(NamedTuple):
    """Where a keyspace's copies were at one epoch."""

    token_map: TokenMap
    replication: Replication

    @property
    def ends(self) -> list[int]:
        """The last token of each range."""
        return [part.end for part in self.token_map.ranges(self.replication)]

    def holders(self, token: int) -> tuple[NodeId, ...]:
        """List who had all rows of a token; new replicas may still lack some."""
        sides = self.token_map.sides(token, self.replication)
        return self.token_map.replicas(token, self.replication) if sides is None else sides.old


class BackupSet:
    """All copies below a folder.

    Attributes:
        schema: What all of them know together, and where the ring had keyspaces.
        taken_at: When the first copy was begun.
        is_database_0_single: The ring kept Redis's database 0 in one partition.

    Args:
        folder: The backup, or the folder of one node's copy.

    Raises:
        CommandFailed: There is none, or it is not whole.
        StorageError: A copy cannot be read.
    """

    def __init__(self, folder: Path) -> None:
        found = sorted([*folder.glob(MANIFEST), *folder.glob(f"*/{MANIFEST}")])
        if not found:
            raise CommandFailed(f"there is no backup in {folder}: no {MANIFEST} in it")
        self.schema = Schema()
        self.taken_at = ""
        self.copies: list[NodeCopy] = []
        for path in found:
            manifest = _manifest(path)
            self.taken_at = min(self.taken_at or manifest["taken_at"], manifest["taken_at"])
            store = StoreCopy(path.parent / "db")
            copy = NodeCopy(
                NodeId(bytes.fromhex(manifest["node_id"])),
                store,
                opened_schema(store),
                opened_view(store),
            )
            self.copies.append(copy)
            self.schema = self.schema.merge(copy.schema)
        latest = max((copy.view for copy in self.copies), key=lambda view: view.epoch)
        self.is_database_0_single = latest.is_database_0_single
        self._defined = self.schema
        self.schema = _as_placed(self._defined, latest)
        self._late = late_rows([copy.store for copy in self.copies])

    def close(self) -> None:
        """Give the files back."""
        for copy in self.copies:
            copy.store.close()

    def tables(self) -> list[Table]:
        """List the tables, in order of keyspace and name."""
        return [table for keyspace in self.schema.keyspaces() for table in keyspace.tables]

    def roles(self) -> bytes:
        """Return the roles of the copy that is furthest in the ring's log; b"" if it has none."""
        return max(self.copies, key=_place_in_log).store.get_meta(ROLES_META) or b""

    def scripts(self) -> list[bytes]:
        """List the Lua scripts that were loaded on any node."""
        found = {name: text for copy in self.copies for name, text in copy.store.metas(SCRIPTS)}
        return list(found.values())

    def gap(self, table: Table) -> str:
        """Say whose copies are missing so that rows of a table may be; "" when none are.

        Where the ring changed between two copies a row may have moved from the one made later
        to the one made before. So a copy speaks for what its node held at that moment.
        """
        views = {copy.view.epoch: copy.view for copy in self.copies}
        places = {epoch: self._place(table, views[epoch]) for epoch in sorted(views)}
        there = {
            copy.node: places[copy.view.epoch]
            for copy in self._holders(table)
            if not copy.store.is_recovering
        }
        for token in sorted({end for place in places.values() for end in place.ends}):
            missing: list[NodeId] = []
            for place in places.values():  # The latest last.
                holders = place.holders(token)
                missing = [
                    node
                    for node in holders
                    if node not in there or node not in there[node].holders(token)
                ]
                if len(missing) <= len(holders) // 2:
                    break
            else:
                return ", ".join(node.hex()[:8] for node in missing)
        return ""

    def _place(self, table: Table, view: RingView) -> "_Place":
        keyspace = _as_placed(self._defined, view).keyspace(table.keyspace)
        assert keyspace is not None
        return _Place(TokenMap(view), keyspace.replication)

    def _holders(self, table: Table) -> list[NodeCopy]:
        """List the copies made after the table was last emptied: the others have older rows."""
        holders = []
        for copy in self.copies:
            keyspace = copy.schema.keyspace(table.keyspace)
            known = None if keyspace is None else keyspace.table(table.name)
            if known is not None and (known.id, known.truncated_at) == (
                table.id,
                table.truncated_at,
            ):
                holders.append(copy)
        return holders

    def records(self, table: Table, start: bytes = b"") -> Iterator[Record]:
        """Read a table's merged records in key order, keys without the table's id.

        Args:
            table: Which.
            start: Go on after this key; b"" for all.
        """
        first = table.id + start + (b"\0" if start else b"")
        end = after(table.id)
        runs = [copy.store.records(first, end) for copy in self._holders(table)]
        runs.append(iter(self._of_groups(table, first)))
        if table.is_serial:
            runs.append(iter(self._uncommitted(table, first)))
        key, value = b"", b""
        for found, other in heapq.merge(*runs):
            if found == key:
                value = merge_record(key[len(prefix_of_key(key)) :], value, other)
                continue
            if key:
                yield key[TABLE_SIZE:], value
            key, value = found, other
        if key:
            yield key[TABLE_SIZE:], value

    def waiting(self) -> Iterator[tuple[Table, list[Record]]]:
        """Read what hints and logged batches had not brought to all replicas, in no order."""
        plain = {table.id: table for table in self.tables() if not table.is_serial}
        for copy in self.copies:
            hints = ([value[1:]] for _, value in copy.store.metas(HINTS))
            batches = (unpack_batch(value) for _, value in copy.store.metas(BATCHES))
            for mutation in chain.from_iterable(chain(hints, batches)):
                issued, prefix, records = decode(mutation)
                table = plain.get(prefix[:TABLE_SIZE])
                if table is not None and issued > table.truncated_at:
                    yield (
                        table,
                        [(prefix[TABLE_SIZE:] + suffix, value) for suffix, value in records],
                    )

    def _of_groups(self, table: Table, first: bytes) -> list[Record]:
        """Return the records that are in the logs of groups alone."""
        return sorted(
            (key, value)
            for stamp, key, value in self._late
            if key[:TABLE_SIZE] == table.id and key >= first and stamp > table.truncated_at
        )

    def _uncommitted(self, table: Table, first: bytes) -> list[Record]:
        """Return the records of values that were accepted, and by no commit overtaken."""
        accepted: dict[bytes, tuple[Ballot, bytes]] = {}
        stores = [copy.store for copy in self._holders(table)]
        for store in stores:
            for name, data in store.metas(STATE + table.id):
                state = unpack_state(data)
                if state.accepted_value is not None:
                    prefix = name[len(STATE) :]
                    known = accepted.get(prefix, (NO_BALLOT, b""))
                    accepted[prefix] = max(known, (state.accepted, state.accepted_value))
        found: list[Record] = []
        for prefix, (ballot, value) in accepted.items():
            states = [store.get_meta(STATE + prefix) for store in stores]
            committed = max(unpack_state(data).committed for data in states if data is not None)
            if ballot > committed:
                records = records_of(unpack_value(value), table.truncated_at)
                found += [(prefix + suffix, record) for suffix, record in records.items()]
        return sorted(record for record in found if record[0] >= first)


def _place_in_log(copy: NodeCopy) -> tuple[int, int]:
    kept = copy.store.get_meta(LOG_META)
    if kept is None:
        return 0, 0
    position = decode_snapshot(kept).position
    return position.at, position.index


def _as_placed(schema: Schema, view: RingView) -> Schema:
    """Return a schema with the copies that keyspaces have since the ring moved them."""
    for placed in view.placed:
        state = schema.states.get(placed.keyspace)
        if state is not None and state.creation is not None and state.drops == placed.drops:
            schema = schema.alter_keyspace(
                placed.keyspace, state.creation[0], replication=placed.replication
            )
    return schema


def _manifest(path: Path) -> dict[str, Any]:
    """Read a manifest and see that its files are there.

    Raises:
        CommandFailed: It cannot be read, or a file is missing or cut short.
    """
    try:
        manifest = json.loads(path.read_bytes())
        if manifest["format"] not in (FORMAT, WITH_CHANGES):
            raise CommandFailed(
                f"{path} has a format unknown to this release; use the release that created "
                f"the backup, {manifest.get('release', 'unknown')}"
            )
        files: dict[str, int] = manifest["files"]
        for name, size in files.items():
            found = (path.parent / "db" / name).stat().st_size
            if found != size:
                raise CommandFailed(
                    f"{path.parent / 'db' / name} has {found} bytes, not {size}"
                )
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise CommandFailed(f"the backup in {path.parent} is incomplete: {error}") from error
    return dict(manifest)
