"""Which nodes lack disk space, and which writes are refused because of that.

A partition takes new data while a majority of its replicas is up and has room. A full replica keeps
up as long as it can. Once it is *exhausted* it takes only deletions, and lags behind the others.

Source: CORRECTNESS 31; decision 0095.
"""

from collections.abc import Sequence

from anel.coordinator.ports import RingPort, SchemaPort
from anel.data import mutation
from anel.data.growth import only_deletes
from anel.data.schema.schema import FILES, KAFKA, S3
from anel.env import NodeId
from anel.files.rows import LISTS

# These hold the leases and marks without which no deleted part is swept.
_LISTS_OF_PARTS = ((FILES, LISTS), (S3, LISTS))


class Room:
    """One node's view of the ring's disk space. `anel.node.disk_space` keeps it up to date.

    Attributes:
        full: The live nodes that have no room for new data. While it is empty, which it nearly
            always is, callers need not ask anything else.
        exhausted: Those of them that take only deletions.
        dead: The nodes that are down.
        is_exhausted: Whether this node is exhausted.
    """

    def __init__(self, ring: RingPort, schema: SchemaPort) -> None:
        self._ring = ring
        self._schema = schema
        self.full: list[NodeId] = []
        self.exhausted: list[NodeId] = []
        self.dead: list[NodeId] = []
        self.is_exhausted = False

    def are_full(self, replicas: Sequence[NodeId]) -> bool:
        """Return whether full disks leave these replicas without a majority that has room."""
        return self._lack_majority(replicas, self.full)

    def is_full(self, prefix: bytes) -> bool:
        """Return whether a partition takes no new data."""
        return bool(self.full) and self.are_full(self._replicas_of(prefix))

    def takes_only_deletions(self, prefix: bytes) -> bool:
        """Return whether every majority of a partition's live replicas has an exhausted one."""
        return bool(self.exhausted) and self._lack_majority(
            self._replicas_of(prefix), self.exhausted
        )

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
        if table is None or table.keyspace == KAFKA:  # A log's parts replace larger rows.
            return False
        return self.is_full(mutation.decode(change).prefix) and self._adds_data(change)

    def turns_away(self, change: bytes) -> bool:
        """Return whether this replica has no room for a plain mutation."""
        return self.is_exhausted and self._adds_data(change)

    def spares_hint(self, node: NodeId, change: bytes) -> bool:
        """Return whether a hint would only take up space, which no deletion could free."""
        return (self.is_exhausted or node in self.exhausted) and self._adds_data(change)

    def _lack_majority(self, replicas: Sequence[NodeId], without: list[NodeId]) -> bool:
        able = sum(node not in without and node not in self.dead for node in replicas)
        return 2 * able <= len(replicas) and any(node in without for node in replicas)

    def _replicas_of(self, prefix: bytes) -> Sequence[NodeId]:
        table = self._schema.table_by_id(prefix[: mutation.TABLE_SIZE])
        keyspace = None if table is None else self._schema.keyspace(table.keyspace)
        if keyspace is None:
            return ()
        return self._ring.replicas(mutation.token_of_key(prefix), keyspace.replication)

    def _adds_data(self, change: bytes) -> bool:
        """Return whether a plain mutation does more than delete data or prepare its deletion."""
        table = self._schema.table_by_id(mutation.table_of(change))
        if table is not None and (table.keyspace, table.name) in _LISTS_OF_PARTS:
            return False
        return not only_deletes(mutation.decode(change).records)
