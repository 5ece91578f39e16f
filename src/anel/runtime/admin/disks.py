"""What the status and the metrics say about disk space and size limits."""

from collections.abc import Iterator
from math import inf

from anel.data.size_limits import Limitable
from anel.env import NodeId, short
from anel.limits import DISK_FULL_SOON_S
from anel.node.disk_space import Level, Space
from anel.node.node import Node
from anel.printable import bytes_text, duration_text

_LIMITS_NAMED_MAX = 5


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


def limit_warnings(node: Node, *, names_buckets: bool) -> list[str]:
    """Return warnings for what is near its size limit, or is stopped by its garbage.

    Args:
        names_buckets: Whoever may read the status may also know the names of all buckets.
    """
    near = [each for each in node.size_limits.all() if each.is_near or each.garbage_warning]
    named = [each for each in near if names_buckets or each.kind is Limitable.DATABASE]
    del named[_LIMITS_NAMED_MAX:]
    warnings = [
        each.garbage_warning
        or f"{each.kind} {each.name} has {bytes_text(each.used_bytes)}, and refuses to grow beyond "
        f"{bytes_text(each.limit.size_bytes)}: {each.remedy}"
        for each in named
    ]
    if others := len(near) - len(named):
        warnings.append(
            f"{others} of the size limits that `anel limit` lists will soon refuse writes"
        )
    return warnings
