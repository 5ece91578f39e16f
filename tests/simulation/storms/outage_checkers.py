"""Two checkers of CORRECTNESS 33, which go by the disks and the clients and ask no node's opinion.

::

    DropChecker     a node removes a live row only if a majority of its replicas has that row or a
                    later change of it
    Counters        once all nodes are back, every key can be read and written
"""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

import msgspec

from anel.data import row
from anel.data.mutation import token_of_key
from anel.data.replication import target_of
from anel.data.schema.keyspace import Table
from anel.limits import LEAVES
from anel.node.node import Node
from anel.raft.log import GROUP
from anel.raft.messages import items_in, step_in
from anel.raft.ranges.ownership import RangeOwnership
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.workloads.redis_logs import RedisClients
from anel.storage.memory import MemoryStore
from anel.storage.store import Record
from anel.storage.summary import leaf_bounds, leaf_of

COUNTER = b"counter"
_COUNTERS = 12  # So that nearly every group of a small ring has one.
_KIND_AT = len(GROUP) + 8  # In the name of a group's state.
_ALL = 1 << 30


class DropChecker:
    """Looks at all disks whenever passing or moving removes rows from one.

    Args:
        is_live: Returns whether no client has begun to delete a record, and it does not expire.
    """

    def __init__(self, ring: SimulatedRing, is_live: Callable[[Record], bool]) -> None:
        self._ring = ring
        self._is_live = is_live
        self.counts: Counter[str] = Counter()
        ring.preparations.append(self._watch)

    def _watch(self, node: Node) -> None:
        store = node.store

        def remove(table: bytes, first: int, last: int) -> bool:
            start, end = leaf_bounds(table, first)[0], leaf_bounds(table, last)[1]
            if (known := node.schema.table_by_id(table)) is not None:
                for record in filter(self._is_live, store.page(start, end, _ALL, _ALL).records):
                    self._check(node, known, record)
            return type(store).remove(store, table, first, last)

        store.remove = remove  # type: ignore[method-assign]

    def _check(self, node: Node, table: Table, record: Record) -> None:
        keyspace, token_map = node.schema.keyspace(table.keyspace), node.ring.token_map
        assert keyspace is not None
        replicas = token_map.replicas(token_of_key(record[0]), keyspace.replication)
        number = node.groups.number_of(table.keyspace)

        def is_replica(machine: Machine) -> bool:
            own = machine.settings.node
            if own == node.settings.node or (table.is_serial and own in token_map.passed):
                return False
            if own in replicas or number is None:
                return own in replicas
            return _owns(machine.store, number * LEAVES + leaf_of(record[0]))

        machines = filter(is_replica, self._ring.machines)
        holders = [each.index for each in machines if _has(each.store, record)]
        how = "passing" if table.is_serial and node.replica.bounds.is_passed else "moving"
        self.counts[f"live rows dropped by {how}"] += 1
        if 2 * len(holders) <= target_of(keyspace.replication).total:
            index = next(each.index for each in self._ring.machines if each.node is node)
            flaw = f"{how} drops a live row of {table.name} on node {index}, which only {holders} have"
            self._ring.complaints += [flaw] * (flaw not in self._ring.complaints)


def _group_states(store: MemoryStore, kind: bytes) -> Iterator[bytes]:
    """Yield one kind of state of all Raft groups on a disk; see `anel.raft.log`."""
    states = store.metas(GROUP, GROUP, _ALL)
    return (value for name, value in states if name[_KIND_AT : _KIND_AT + 1] == kind)


def _owns(store: MemoryStore, leaf: int) -> bool:
    decode = partial(msgspec.msgpack.decode, type=RangeOwnership)
    spans = (span for each in _group_states(store, b"o") for span in decode(each).spans)
    return any(first <= leaf <= last for first, last in spans)


def _has(store: MemoryStore, record: Record) -> bool:
    """Return whether a disk has a record or a later change of it, as a row or in a Raft log."""
    key, stamp = record[0], row.stamp_of(record[1])
    if (stored := store.get(key)) and row.stamp_of(stored) >= stamp:
        return True
    return any(
        prefix + suffix == key and row.stamp_of(value) >= stamp
        for entry in _group_states(store, b"e")
        if step_in(entry) is None
        for _, _, prefix, records in items_in(entry)
        for suffix, value in records
    )


class Counters(RedisClients):
    """Redis keys in all ranges, which are incremented on both sides of a cut and never deleted."""

    def __init__(self, ring: SimulatedRing) -> None:
        super().__init__(ring)
        self.keys = [f"{COUNTER.decode()}{number}" for number in range(_COUNTERS)]
        self._sent: Counter[str] = Counter()
        self._acknowledged: Counter[str] = Counter()

    async def increment(self, machine: Machine, key: str) -> bool:
        """Increment a key and read it; return whether both were answered."""
        least = self._acknowledged[key] + 1
        self._sent[key] += 1
        connection = await self.connect(Random(0), machine.index)
        await connection.send(["INCR", key], ["GET", key])
        replies = connection.replies
        if not connection.is_answered or any(isinstance(it, Exception) for it in replies):
            return False
        written, read = map(int, replies)
        self._acknowledged[key] = max(written, self._acknowledged[key])
        if not least <= written <= read <= self._sent[key]:
            expected = f"from {least} to {self._sent[key]}"
            self._ring.complaints.append(f"{key} is {written} and then {read}, not {expected}")
        return True

    def are_served(self, machine: Machine) -> bool:
        """Return whether every key can be written and read through a node."""
        return all(self.wait(partial(self.increment, machine, key)) for key in self.keys)
