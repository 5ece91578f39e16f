"""What the status and the metrics say about disk space (`anel.node.disk_space`)."""

from collections.abc import Iterator
from math import inf

from anel.env import NodeId, short
from anel.limits import DISK_FULL_SOON_S
from anel.node.disk_space import Level, Space
from anel.node.node import Node
from anel.printable import duration_text

_EFFECTS = {
    Level.SHORT: "is short of disk space",
    Level.FULL: "has no room for new data",
    Level.EXHAUSTED: "has no room for new data, and takes only deletions",
}


def lack_of_space(node: Node) -> tuple[str, str] | None:
    """Return what a lack of space does to the ring and how to end it, or None if none lacks it.

    The text has no figures, so that all nodes report the same one.
    """
    short_nodes = [(each, space) for each, space in _spaces(node) if space.level >= Level.SHORT]
    if not short_nodes:
        return None
    text = "; ".join(
        f"node {short(each)} {_EFFECTS[Level(space.level)]}" for each, space in short_nodes
    )
    if _refuses_writes(node):
        text += ": writes that add data are refused"
    remedy = "delete data, add a node, or give the nodes more disk space"
    if away := [each for each in node.ring.members if not node.membership.is_alive(each)]:
        names = " and ".join(f"node {short(each)}" for each in away)
        remedy = (
            f"start {names} again: deleted rows cannot be purged without it. If it is lost, use "
            f"`anel replace`, or `anel remove` if the others have room for its data. Then {remedy}"
        )
    return text, remedy


def disk_warnings(node: Node) -> list[str]:
    """Return a warning for each node whose disk will soon be full."""
    return [
        f"node {short(each)} will be full in about {duration_text(space.full_in_s)}, if it goes "
        "on filling as it has lately"
        for each, space in _spaces(node)
        if space.level < Level.FULL and 0 <= space.full_in_s < DISK_FULL_SOON_S
    ]


def disk_measures(node: Node) -> Iterator[tuple[str, str, float]]:
    space = node.disk_space.own
    yield "anel_disk_free_bytes", "", space.free_bytes if space else inf
    yield "anel_disk_headroom_bytes", "", space.headroom_bytes if space else 0
    yield "anel_disk_reclaimable_bytes", "", space.reclaimable_bytes if space else 0
    is_filling = space is not None and space.full_in_s >= 0
    yield "anel_disk_full_in_seconds", "", space.full_in_s if space and is_filling else inf
    yield "anel_disk_level", "", space.level if space else Level.ROOMY


def _spaces(node: Node) -> list[tuple[NodeId, Space]]:
    live = (each.node for each in node.membership.endpoints() if each.is_alive)
    return [(each, space) for each in live if (space := node.disk_space.of(each))]


def _refuses_writes(node: Node) -> bool:
    room = node.replica.room
    replications = {keyspace.replication for keyspace in node.schema.keyspaces()}
    return bool(room.full) and any(
        room.are_full(part.replicas)
        for replication in replications
        for part in node.ring.token_map.ranges(replication)
    )
