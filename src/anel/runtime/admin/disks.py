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
_MOST_PERCENT = 50


def disk_warnings(node: Node) -> list[str]:
    """Return one warning for the nodes of each host whose disks will soon be full."""
    by_host: dict[str, dict[NodeId, Space]] = {}
    for each, space in sorted(live_spaces(node)):
        if space.level < Level.FULL and 0 <= space.full_in_s < DISK_FULL_SOON_S:
            endpoint = node.membership.endpoint(each)
            host = str(endpoint.states.get("host", "")) if endpoint else ""
            by_host.setdefault(host or each.hex(), {})[each] = space
    return list(map(_filling_text, by_host.values()))


def _filling_text(spaces: dict[NodeId, Space]) -> str:
    *others, last = (f"node {short(each)}" for each in spaces)
    names = f"{', '.join(others)} and {last}" if others else last
    in_s = min(space.full_in_s for space in spaces.values())
    text = f"{names} will be full in about {duration_text(in_s)} at the present pace"
    percents = [space.own_percent for space in spaces.values()]
    if min(percents) < 0:
        return text
    if sum(percents) >= _MOST_PERCENT:  # Nodes that share a disk each cause a part.
        return f"{text}, mostly because the ring's data grows"
    return (
        f"{text}, mostly because of files that are not the ring's data, such as other programs'"
    )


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
