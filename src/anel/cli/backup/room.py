"""Refuses a restore for which some node of the ring has no room.

The estimate assumes the default number of copies, spread by the nodes' shares of the tokens.

Source: CORRECTNESS 31; decision 0095.
"""

from collections.abc import Callable
from typing import Any

from anel.cli.failures import CommandFailed
from anel.config.settings import REPLICATION_DEFAULT_MAX
from anel.limits import DISK_HEADROOM_BYTES
from anel.printable import bytes_text


def require_room(
    nodes: list[dict[str, Any]],
    stored_bytes: int,
    live_bytes: Callable[[], int],
    *,
    overlaps: bool,
) -> None:
    """Raise CommandFailed if a node could not hold its share of what is restored.

    Args:
        nodes: As the ring's status describes them.
        stored_bytes: The size of one copy of the whole backup: compressed, but with its garbage.
        live_bytes: Reads what is restored and returns its size, if the first estimate is too high.
        overlaps: What the ring holds may be part of what is restored, or is replaced by it.
    """
    if _shortage(nodes, stored_bytes, overlaps=overlaps) and (
        lack := _shortage(nodes, min(stored_bytes, live_bytes()), overlaps=overlaps)
    ):
        raise CommandFailed(
            f"nothing was restored: {lack}; add disk space or nodes, or add --partial to try anyway"
        )


def _shortage(nodes: list[dict[str, Any]], size_bytes: int, *, overlaps: bool) -> str:
    shares = sum(node.get("share", 0) for node in nodes)
    for node in nodes:
        if node.get("free_bytes", -1) >= 0 and node["share"]:  # Earlier releases do not tell.
            need_bytes = int(
                size_bytes * min(1, REPLICATION_DEFAULT_MAX * node["share"] / shares)
            )
            freed_bytes = node["disk_bytes" if overlaps else "reclaimable_bytes"]
            room_bytes = max(0, node["free_bytes"] + freed_bytes - DISK_HEADROOM_BYTES)
            if need_bytes > room_bytes:
                return (
                    f"node {node['id'][:8]} would get about {bytes_text(need_bytes)} of data, and "
                    f"has room for {bytes_text(room_bytes)}"
                )
    return ""
