"""Checks idle nodes after the liveness phase: their memory must not grow with the work they have done.

    sizes(node)                the size of every list, dict, deque and set of a node, by path
    oversized(ring)            collections that are too large for an idle node
    toiling(ring, before, ms)  nodes that send too many requests for an idle node
    disagreements(ring)        nodes with a different ring view, or that consider a peer dead
    strays(ring)               rows on a node that is not their replica, which deletions miss
    stray_entries(ring)        index entries without a row, and rows without their entries

There is no list of queues to check, because a new queue could be missing from it. Instead, the
node's objects are walked through their attributes, and every collection must shrink to a few
elements. Only collections that are bounded in another way are exempt (`BOUNDED`).

The check is motivated by leaks of callbacks and hints in Cassandra and Riak.
"""

from collections import deque
from collections.abc import Iterator
from types import BuiltinMethodType, FunctionType, MethodType, ModuleType
from typing import Any

from anel.data.dynamodb_rows import KEYSPACE as DYNAMODB
from anel.data.schema.schema import AWS, KAFKA, REDIS, S3
from anel.data.schema.table_shape import shape_of
from anel.derived.index_entries import IndexEntries
from anel.limits import LOG_SLOTS
from anel.node.node import Node
from anel.repair.anti_entropy import ROUND_MS
from anel.simulation.ring import SimulatedRing
from anel.storage.summary import after

ALLOWANCE = 12  # For what is always in flight: callbacks, probes and gossip.
QUESTIONS_PER_S = 10  # Two or three are probes; anti-entropy with each peer comes on top.
EVENTS_PER_NODE = 40  # Half for timers, half for Raft heartbeats between distant sites.
GROUPS_MAX = 60  # Extra allowance in `node.groups`: each recent ring change leaves groups.
WALK_MAX = 200_000  # A node has a few hundred objects, and its schema adds more.

BOUNDED = {
    "env": "of the world",
    "timers": "the env of a job",
    "jobs": "one for each kind of work, with the rows on which it has lately failed",
    "settings": "never change",
    "records": "clients' data",
    "files": "clients' data",
    "states": "what the disk keeps; of a member, bounded by STATES_MAX",
    "versions": "as the states of a member",
    "undo": "what the simulated disk has not synced, which it does each second",
    "syncing_keys": "the writes of the sync that is running, such as the last of a purge",
    "sums": "by SPANS_KEPT_MAX",
    "tombstones": "the store's cache of them, by CACHE_BYTES_MAX",
    "gaps": "the store's ranges of deleted rows, by GAPS_BYTES_MAX",
    "kept_gaps": "its ranges of records that stay for a grace, likewise",
    "partial_repairs": "the partitions that were marked within MARK_S of the last mark",
    "sampled": "the hot keys of the last hour",
    "counts": "the hot keys of this minute",
    "losses": "by PROBES_KEPT for each peer",
    "trend": "the free space of the last half hour",
    "leaves": "by leaves of a table",
    "purgeable": "by leaves of a table",
    "missed_keys": "by MEMORY_BYTES_MAX, while a member is behind",
    "blocks": "by leaves of a table",
    "handlers": "one for each type of message",
    "answerers": "one for each type of call",
    "listeners": "wired once",
    "token_map": "by ranges of the ring",
    "of": "by ranges of the ring",
    "spans": "by ranges of the ring",
    "spans_of": "by ranges of the ring",
    "ends": "by ranges of the ring",
    "known_ranges": "by KNOWN_RANGES_MAX",
    "view": "by members of the ring",
    "compared": "by tables and members",
    "quiet": "by tables and members",
    "swept": "by tables and members",
    "pulled": "by tables and members",
    "ledger": "of a partition, by members",
    "known_rows": "of the ring's log, by PAXOS_CACHE_BYTES_MAX",
    "schema": "by tables",
    "by_id": "by tables",
    "defined": "by tables",
    "encoder": "by tables",
    "listed": "by tables and members",
    "placements": "by keyspaces",
    "came": "forwarded programs of the last twenty seconds, by PAXOS_REPEATS_MAX",
    "appliers": "the schema",
    "ages": "entries of a group's log, of the last ten seconds",
    "of_entry": "answers of these entries",
    "retained": "older answers, of the last half minute and by _RETAINED_BYTES_MAX",
    "large_results": "some of those",
    "last_sent": "heartbeats of the last two seconds",
    "duplicates": "forwarded writes of the last six seconds",
    "recent": "entries of the ring's log, by LOG_SLOTS",
    "owners": "by ranges of the ring",
    "assignments": "by ranges of the ring",
    "starts": "by ranges of the ring, or tables",
    "last_opened": "by groups that gave ranges away",
    "backlog": "by members of a group",
    "foreign": "by groups that others took this node for a member of",
    "audience": "the Redis door, which is no part of the node",
    "news_ids": "of messages and events, by _IDS_REMEMBERED",
    "recent_news": "those themselves, by _HISTORY_BYTES_MAX",
}
OWN = (
    REDIS,
    DYNAMODB,
    AWS,
    S3,
    KAFKA,
)  # The keyspaces of other doors, which have other indexes.
_ATOMS = (int, float, str, bytes, bytearray, bool, type(None))
_CODE = (FunctionType, MethodType, BuiltinMethodType, ModuleType, type)
_COLLECTIONS = (list, dict, deque, set)  # Tuples never grow.


def sizes(node: Node) -> dict[str, int]:
    """Count the elements of every collection that a node holds, by the shortest path to it.

    Collections with the same path in several objects, such as one queue per peer, are summed.
    """
    found: dict[str, int] = {}
    seen = {id(node): True}
    ahead: deque[tuple[object, str]] = deque([(node, "")])
    while ahead:
        value, path = ahead.popleft()
        if isinstance(value, _COLLECTIONS):
            found[path] = found.get(path, 0) + len(value)
        for each, name in _inside(value, path):
            if not isinstance(each, (*_ATOMS, *_CODE)) and id(each) not in seen:
                seen[id(each)] = True
                ahead.append((each, name))
        assert len(seen) < WALK_MAX, f"too many objects to inspect: {path}"
    return found


def _inside(value: object, path: str) -> Iterator[tuple[object, str]]:
    if isinstance(value, dict):
        yield from ((each, f"{path}[]") for each in value.values())
    elif isinstance(value, list | tuple | deque | set | frozenset):
        yield from ((each, f"{path}[]") for each in value)
    elif type(value).__module__.startswith("anel."):
        for name, each in sorted(_attributes(value), key=lambda attribute: attribute[0]):
            if name.lstrip("_") not in BOUNDED:
                yield each, f"{path}.{name}".lstrip(".")


def _attributes(value: object) -> Iterator[tuple[str, Any]]:
    yield from getattr(value, "__dict__", {}).items()
    for kind in type(value).__mro__:
        names = kind.__dict__.get("__slots__", ())
        for name in (names,) if isinstance(names, str) else names:
            if name not in ("__dict__", "__weakref__") and hasattr(value, name):
                yield name, getattr(value, name)


def oversized(ring: SimulatedRing) -> list[str]:
    """Return complaints about collections that are too large for an idle node."""
    bound = ALLOWANCE + len(ring.present)
    events, events_max = ring.world.waiting, EVENTS_PER_NODE * len(ring.present)
    complaints = (
        [f"{events} timers wait at rest, more than {events_max}"] if events > events_max else []
    )
    return complaints + [
        f"node {machine.index} keeps {size} in {path} at rest, more than {most}"
        for machine in ring.living()
        if machine.node is not None
        for path, size in sizes(machine.node).items()
        if size > (most := bound + _more_allowed(machine.node, path))
    ]


def _more_allowed(node: Node, path: str) -> int:
    # Only what belongs to dropped tables and indexes would be left over.
    tables = [table for keyspace in node.schema.keyspaces() for table in keyspace.tables]
    if path == "store._tables":
        return len(tables)
    if path in ("indexes._known", "indexes._followed[]"):
        return sum(len(table.indexes) + len(table.views) for table in tables)
    if path == "proposers._proposers[].lead.rows":  # The slots, head and snapshot of each log.
        return (LOG_SLOTS + 2) * len(node.proposers._proposers)
    if (
        path == "health.relays._tried[]"
    ):  # A count for each helper of each peer that fell silent.
        return len(node.ring.view.everyone) ** 2
    return GROUPS_MAX * path.startswith("groups.")


def strays(ring: SimulatedRing) -> list[str]:
    """Complain about nodes that have finished cleanup but still hold other nodes' rows."""
    return [
        f"node {machine.index} keeps rows of {keyspace.name}.{table.name} that belong to other nodes"
        for machine in ring.living()
        if (node := machine.node) is not None and node.unowned_rows.is_clean
        for keyspace in node.schema.keyspaces()
        for table in keyspace.tables
        if any(
            machine.store.summary(table.id).span(part.leaves.start, part.leaves.stop - 1)
            for part in node.ring.token_map.ranges(keyspace.replication)
            if machine.settings.node not in part.replicas
        )
    ]


def stray_entries(ring: SimulatedRing) -> list[str]:
    """List the entries of CQL indexes that have no row, and those that are missing."""
    found = []
    for machine in ring.living():
        node = machine.node
        assert node is not None
        for keyspace in node.schema.keyspaces():
            for table in keyspace.tables if keyspace.name not in OWN else ():
                entries = IndexEntries(shape_of(table, keyspace.type), table.indexes)
                rows = node.store.page(table.id, after(table.id), 1 << 30, 1 << 60).records
                due = {name: None for row in rows for name, _ in entries.of(*row)}
                here = dict(node.store.entries(table.id, after(table.id), 1 << 30))
                found += [f"{machine.index} lacks {n.hex()}" for n in due if n not in here]
                found += [f"{machine.index} has {n.hex()}" for n in here if n not in due]
    return found


def asked(ring: SimulatedRing) -> dict[int, int]:
    """Return each running node's next request id, for `toiling`."""
    ids = {}
    for machine in ring.living():
        if machine.node is not None:
            ids[machine.index] = machine.node.requests._next_id
    return ids


def toiling(ring: SimulatedRing, before: dict[int, int], ms: int) -> list[str]:
    """Return complaints about nodes that keep sending requests in a healed ring.

    Args:
        before: The result of `asked`, `ms` milliseconds ago.
    """
    most = QUESTIONS_PER_S * ms / 1000 + len(ring.present) * ms / ROUND_MS
    return [
        f"node {index} began {following - before[index]} requests within {ms} ms of rest"
        for index, following in asked(ring).items()
        if following - before[index] > most
    ]


def disagreements(ring: SimulatedRing) -> list[str]:
    """Return complaints about nodes whose ring view differs or that consider a live peer dead."""
    complaints = []
    serving = [machine for machine in ring.living() if machine.node is not None]
    nodes = [machine.node for machine in serving if machine.node is not None]
    for machine, node in zip(serving, nodes, strict=True):
        if not (node.ring.is_formed and nodes[0].ring.is_formed):
            complaints.append("a node has no ring")
        elif node.ring.view != nodes[0].ring.view:
            complaints.append(f"node {machine.index} has another view of the ring")
        alive = {*node.membership.live_peers(), node.settings.node}
        complaints += [
            f"node {machine.index} considers node {other.index} dead"
            for other in serving
            if other.settings.node not in alive
        ]
    return complaints
