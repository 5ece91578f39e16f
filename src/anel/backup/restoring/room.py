"""Refuses a restore for which some node of the ring has no room.

The estimate spreads each keyspace's copies by the nodes' shares of the tokens. A keyspace that the
ring already has keeps its replication, and any other gets the one that it has in the backup.

Source: CORRECTNESS 31; decision 0095.
"""

from collections.abc import Callable, Mapping
from typing import Any

from anel.errors import CommandFailed
from anel.limits import DISK_HEADROOM_BYTES
from anel.printable import bytes_text


def require_room(
    status: dict[str, Any],
    copies: Mapping[str, int],
    stored_bytes: int,
    live_bytes: Callable[[], Mapping[str, int]],
    *,
    members: int,
    overlaps: bool,
) -> None:
    """Raise CommandFailed if a node could not hold its share of what is restored.

    Args:
        status: The status of the ring that is restored into.
        copies: For each keyspace that is restored, its replication factor in the backup.
        stored_bytes: What all nodes of the backup's ring stored: compressed, but with its garbage.
        live_bytes: Reads what is restored, and returns the size of one copy by keyspace. It is
            called only if the first estimate is too high.
        members: How many nodes that ring had, and so how many copies at most.
        overlaps: What the ring holds may be part of what is restored, or is replaced by it.
    """
    present = {each["name"]: each["replication"] for each in status["keyspaces"]}

    def shortage(sizes: Mapping[str, float]) -> str:
        placed = [(size, present.get(name, copies[name])) for name, size in sizes.items()]
        return _shortage(status["nodes"], placed, overlaps=overlaps)

    held = {name: min(count, members) for name, count in copies.items()}
    # At worst, all that was stored belongs to the one keyspace that takes the most room.
    if not any(shortage({name: stored_bytes / count}) for name, count in held.items()):
        return
    live = live_bytes()
    plain_bytes = sum(size * held[name] for name, size in live.items())
    compression = min(1, stored_bytes / max(1, plain_bytes))
    if lack := shortage({name: size * compression for name, size in live.items()}):
        raise CommandFailed(
            f"nothing was restored: {lack}; add disk space or nodes, or add --partial to try anyway"
        )


def _shortage(
    nodes: list[dict[str, Any]], placed: list[tuple[float, int]], *, overlaps: bool
) -> str:
    """Describe the first node that lacks room for data given as (bytes, copies), or return ""."""
    shares = sum(node.get("share", 0) for node in nodes)
    for node in nodes:
        if node.get("free_bytes", -1) >= 0 and node["share"]:  # Earlier releases do not tell.
            share = node["share"] / shares
            need_bytes = int(sum(size * min(1, copies * share) for size, copies in placed))
            freed_bytes = node["disk_bytes" if overlaps else "reclaimable_bytes"]
            room_bytes = max(0, node["free_bytes"] + freed_bytes - DISK_HEADROOM_BYTES)
            if need_bytes > room_bytes:
                return (
                    f"node {node['id'][:8]} would get about {bytes_text(need_bytes)} of data, and "
                    f"has room for {bytes_text(room_bytes)}"
                )
    return ""
