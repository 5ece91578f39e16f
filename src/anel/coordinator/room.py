"""Which nodes lack disk space, and which writes are refused because of that.

A partition takes new data while a majority of its replicas is up and has room. A full replica keeps
up as long as it can. Once it is *exhausted* it takes only deletions, and lags behind the others.

Source: CORRECTNESS 31; docs/design/space.md#full-disks.
"""

from collections.abc import Sequence
from itertools import groupby

from anel.coordinator.ports import RingPort, SchemaPort
from anel.data import mutation
from anel.data.growth import only_deletes, taking_no_room
from anel.derived.limited import Limited, LimitedTable
from anel.env import NodeId
from anel.registry import DOORS
from anel.storage.store import Record, Store


class Room:
    """One node's view of the ring's disk space. `anel.node.disk_space` keeps it up to date.

    Attributes:
        full: The live nodes that have no room for new data. While it is empty, which it nearly
            always is, callers need not ask anything else.
        exhausted: Those of them that take only deletions.
        dead: The nodes that are down.
        lacks_room: Whether this node is full or exhausted.
        is_exhausted: Whether it is exhausted.
        limits: The tables in which something has a size limit, by id (`anel.node.size_limits`).
    """

    def __init__(self, ring: RingPort, schema: SchemaPort, store: Store) -> None:
        self._store = store
        self._ring = ring
        self._schema = schema
        self._freeing = {name for door in DOORS.values() for name in door.freeing_space}
        self._parts = {name for door in DOORS.values() for name in door.holding_parts}
        self._replacing = {name for door in DOORS.values() for name in door.replacing_rows}
        self.full: list[NodeId] = []
        self.exhausted: list[NodeId] = []
        self.dead: list[NodeId] = []
        self.lacks_room = self.is_exhausted = False
        self.limits: dict[bytes, LimitedTable] = {}

    def limited(self, prefix: bytes) -> Limited | None:
        """Return the database or bucket to which a partition belongs, if it has a size limit."""
        table = self.limits.get(prefix[: mutation.TABLE_SIZE])
        return None if table is None else table.holding(prefix)

    def are_full(self, replicas: Sequence[NodeId]) -> bool:
        """Return whether full disks leave these replicas without a majority that has room."""
        roomy = sum(node not in self.full and node not in self.dead for node in replicas)
        return 2 * roomy <= len(replicas) and any(node in self.full for node in replicas)

    def is_full(self, prefix: bytes) -> bool:
        """Return whether a partition takes no new data."""
        table = self._schema.table_by_id(prefix[: mutation.TABLE_SIZE]) if self.full else None
        keyspace = None if table is None else self._schema.keyspace(table.keyspace)
        if keyspace is None:
            return False
        token = mutation.token_of_key(prefix)
        return self.are_full(self._ring.replicas(token, keyspace.replication))

    def stands_aside(self, node: NodeId, members: Sequence[NodeId]) -> bool:
        """Return whether a member is exhausted, and its Raft group can commit without it."""
        if node not in self.exhausted:
            return False
        able = sum(each not in self.exhausted and each not in self.dead for each in members)
        return 2 * able > len(members)

    def plight(self, node: NodeId) -> tuple[bool, bool, bool]:
        """Return a key by which nodes sort from the fittest to lead to the least fit."""
        return node in self.dead, node in self.exhausted, node in self.full

    def refuses_programs(self, prefix: bytes) -> bool:
        """Return whether this node, as a partition's leader, must refuse new data."""
        return self.is_exhausted or self.is_full(prefix)

    def refuses(self, change: bytes) -> bool:
        """Return whether a coordinator refuses a plain mutation."""
        table = self._schema.table_by_id(mutation.table_of(change))
        if table is None or table.keyspace in self._replacing:
            return False
        return self.is_full(mutation.decode(change).prefix) and self._adds_data(change)

    def turns_away(self, change: bytes) -> bool:
        """Return whether this replica has no room for a plain mutation.

        Stored tombstones need not be read, since repair sends rows with those that cover them.
        """
        if not (self.is_exhausted and self._adds_data(change)):
            return False
        _, prefix, rows = mutation.decode(change)
        records = [(prefix + suffix, value) for suffix, value in rows]
        return len(list(taking_no_room(prefix, records, self._store.get))) < len(records)

    def admitted(self, records: list[Record]) -> list[Record]:
        """Return those of some records, grouped by partition, for which this replica has room.

        An exhausted replica takes deletions, and also the small rows that they cover: until it has
        those, it differs from the others and holds up the purge.
        """
        if not self.is_exhausted:
            return records
        by_prefix = groupby(records, key=lambda record: mutation.prefix_of_key(record[0]))
        return [
            each for prefix, some in by_prefix for each in self._admitted(prefix, list(some))
        ]

    def _admitted(self, prefix: bytes, records: list[Record]) -> list[Record]:
        if self._frees_space(prefix[: mutation.TABLE_SIZE]):
            return records
        store, size = self._store, len(prefix)
        rows = [key[size:] for key, _ in records if key[size] >= mutation.FIRST_ROW_KIND]
        tombstones = [
            (prefix + suffix, value) for suffix, value in store.tombstones.over(prefix, rows)
        ]
        taken = list(taking_no_room(prefix, [*tombstones, *records], store.get))
        return taken[len(tombstones) :]

    def spares_hint(self, node: NodeId, change: bytes) -> bool:
        """Return whether a hint would only take up space, which no deletion could free."""
        return (self.lacks_room or node in self.exhausted) and self._adds_data(change)

    def rations_hint(self, node: NodeId, change: bytes) -> bool:
        """Return whether a hint is about a part, which may be deleted before a dead node returns."""
        return node in self.dead and self.holds_parts(mutation.table_of(change))

    def holds_parts(self, table_id: bytes) -> bool:
        return self._name_of(table_id) in self._parts

    def _adds_data(self, change: bytes) -> bool:
        """Return whether a plain mutation does more than delete data or prepare its deletion."""
        frees_space = self._frees_space(mutation.table_of(change))
        return not (frees_space or only_deletes(mutation.decode(change).records))

    def _frees_space(self, table_id: bytes) -> bool:
        return self._name_of(table_id) in self._freeing

    def _name_of(self, table_id: bytes) -> str | None:
        table = self._schema.table_by_id(table_id)
        return None if table is None else f"{table.keyspace}.{table.name}"
