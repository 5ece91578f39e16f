"""What the status and the metrics say about disk space (`anel.node.disk_space`)."""

from collections.abc import Iterator
from math import inf

from anel.env import NodeId, short
from anel.limits import DISK_FULL_SOON_S
from anel.node.disk_space import Level, Space
from anel.node.node import Node
from anel.printable import duration_text


def disk_warnings(node: Node) -> list[str]:
    """Return a warning for each node whose disk will soon be full."""
    return [
        f"node {short(each)} will be full in about {duration_text(space.full_in_s)}, if it goes "
        "on filling as it has lately"
        for each, space in live_spaces(node)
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


def live_spaces(node: Node) -> list[tuple[NodeId, Space]]:
    live = (each.node for each in node.membership.endpoints() if each.is_alive)
    return [(each, space) for each in live if (space := node.disk_space.of(each))]
