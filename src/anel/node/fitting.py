"""Estimates whether the nodes have room for the rows that a ring change would bring them.

Rows are taken to be equally large, and to be spread evenly over the tokens.
"""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from anel.data.replication import Replication, target_of
from anel.env import NodeId, short
from anel.node.disk_space import DiskSpace
from anel.printable import bytes_text
from anel.repair.services import RepairServices
from anel.ring.ring_view import Change, RingView
from anel.ring.token_map import TokenMap


def shortage(
    services: RepairServices,
    disks: DiskSpace,
    view: RingView,
    change: Change,
    newcomers: Mapping[NodeId, int],
) -> str:
    """Describe a node that lacks the room for a change, or return "" if none is known to.

    Args:
        newcomers: The room of the nodes that ask to join, in bytes.
    """
    known = {each.node: space for each in view.members if (space := disks.of(each.node))}
    if not known:
        return ""
    present = TokenMap(replace(view, change=None))
    placed = {each.keyspace: each.replication for each in change.placed}
    rows_before, rows_after = [], []
    for keyspace in services.schema().keyspaces():
        replication = keyspace.replication
        rows = 1.0  # A node without tokens has no sample, and takes all keyspaces to be alike.
        if services.node in present.owners:
            share = present.share(services.node, replication)
            held = sum(services.store.summary(each.id).rows for each in keyspace.tables)
            rows = held / share if share else 0
        rows_before.append((replication, rows))
        rows_after.append((placed.get(keyspace.name, target_of(replication)), rows))
    before = _rows_by_node(present, rows_before)
    coming = TokenMap(replace(view, members=change.members, change=None))
    after = _rows_by_node(coming, rows_after)
    live_bytes = sum(
        max(0, s.used_bytes - s.reclaimable_bytes - s.waiting_bytes) for s in known.values()
    )
    row_bytes = live_bytes / max(1, sum(before[node] for node in known))
    rooms = {node: space.room_bytes for node, space in known.items()} | dict(newcomers)
    for node, room_bytes in rooms.items():
        gain_bytes = int((after.get(node, 0) - before.get(node, 0)) * row_bytes)
        if gain_bytes > room_bytes:
            return (
                f"node {short(node)} would get about {bytes_text(gain_bytes)} of data, and has "
                f"room for {bytes_text(room_bytes)}: delete data, or give it more disk space"
            )
    return ""


def _rows_by_node(
    tokens: TokenMap, keyspaces: Sequence[tuple[Replication, float]]
) -> dict[NodeId, float]:
    return {
        node: sum(rows * tokens.share(node, replication) for replication, rows in keyspaces)
        for node in tokens.nodes
    }
