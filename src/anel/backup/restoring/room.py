"""Refuses a restore for which some node of the ring has no room.

The estimate spreads each keyspace's copies by the nodes' shares of the tokens. A keyspace that the
ring already has keeps its replication, and any other gets the one that it has in the backup. If the
ring keeps Redis in one Raft group, each of its replicas gets all of it.

Source: CORRECTNESS 31; decision 0095.
"""

from collections.abc import Callable, Mapping
from typing import Any

from anel.data.schema.schema import REDIS
from anel.errors import CommandFailed
from anel.limits import DISK_HEADROOM_BYTES
from anel.printable import bytes_text
from anel.ring.placement import MANY_GROUPS_COMMAND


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
    keeps_one_group = bool((status.get("redis") or {}).get("keeps_one_group"))

    def shortage(sizes: Mapping[str, float], *, is_one_group: bool = keeps_one_group) -> str:
        even = dict(sizes)
        group_bytes = even.pop(REDIS, 0) if is_one_group else 0
        placed = [(size, present.get(name, copies[name])) for name, size in even.items()]
        return _shortage(status["nodes"], placed, group_bytes, overlaps=overlaps)

    held = {name: min(count, members) for name, count in copies.items()}
    # At worst, all that was stored belongs to the one keyspace that takes the most room.
    if not any(shortage({name: stored_bytes / count}) for name, count in held.items()):
        return
    live = live_bytes()
    plain_bytes = sum(size * held[name] for name, size in live.items())
    compression = min(1, stored_bytes / max(1, plain_bytes))
    compressed = {name: size * compression for name, size in live.items()}
    if lack := shortage(compressed):
        remedy = "add disk space or nodes"
        if keeps_one_group and compressed.get(REDIS):
            spread = f"spread Redis over all nodes with {MANY_GROUPS_COMMAND}"
            remedy = (
                f"add disk space, or add nodes and {spread}"
                if shortage(compressed, is_one_group=False)
                else spread
            )
        raise CommandFailed(
            f"nothing was restored: {lack}; {remedy}, or add --partial to try anyway"
        )


def _shortage(
    nodes: list[dict[str, Any]],
    placed: list[tuple[float, int]],
    group_bytes: float,
    *,
    overlaps: bool,
) -> str:
    """Describe the first node that lacks room for data given as (bytes, copies), or return "".

    Args:
        group_bytes: What each replica of Redis's one group gets beside that.
    """
    shares = sum(node.get("share", 0) for node in nodes)
    for node in nodes:
        if node.get("free_bytes", -1) >= 0 and node["share"]:  # Earlier releases do not tell.
            share = node["share"] / shares
            need_bytes = int(sum(size * min(1, copies * share) for size, copies in placed))
            need_bytes += int(group_bytes * node.get("redis_share", 0))
            freed_bytes = node["disk_bytes" if overlaps else "reclaimable_bytes"]
            room_bytes = max(0, node["free_bytes"] + freed_bytes - DISK_HEADROOM_BYTES)
            if need_bytes > room_bytes:
                return (
                    f"node {node['id'][:8]} would get about {bytes_text(need_bytes)} of data, and "
                    f"has room for {bytes_text(room_bytes)}"
                )
    return ""
