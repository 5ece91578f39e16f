"""What the status and the metrics say about purges, and about the members that hold them up."""

from collections.abc import Iterator, Sequence

from anel.doors.http.backend import PurgeReport
from anel.env import NodeId, short
from anel.node.node import Node
from anel.printable import bytes_text, duration_text
from anel.runtime.admin.disks import live_spaces

_PLAIN = "deleted data of plain tables (CQL, multi-value maps)"


def purge_report(node: Node) -> PurgeReport:
    away = node.passing.away()
    report = PurgeReport(waits_for=[each.hex() for each in away])
    if not away:
        return report
    passed = node.ring.token_map.passed
    for each in away:
        name = f"node {short(each)}"
        if each in passed and node.membership.is_alive(each):
            report.notes.append(f"{name} stays passed until it has dropped its serial rows")
        elif obstacle := node.passing.obstacle(each):
            report.obstacle = obstacle
            report.notes.append(f"deleted data cannot be purged without {name}: {obstacle}")
        elif each in passed:
            report.notes.append(
                f"{name} is passed: the others free space without it, and it copies its data "
                "again when it returns"
            )
        else:
            in_s = node.passing.in_s(each)
            report.passes_in_seconds = max(in_s, report.passes_in_seconds or 0)
            when = _when(in_s, is_wanted=node.passing.is_purge_wanted())
            report.notes.append(
                f"{when}, the others purge deleted data without {name}, which must then copy its data again"
            )
    if report.obstacle:
        report.passes_in_seconds = None
    elif node.passing.is_last_resort() and not node.passing.is_purge_wanted():
        report.notes.append(
            "in a node's first day away, that happens only if deleted data threatens a disk "
            "or far outweighs the live data, or after `anel reclaim`"
        )
    report.notes.append(_waiting(node, away, "deleted data" if report.obstacle else _PLAIN))
    return report


def _when(in_s: int, *, is_wanted: bool) -> str:
    if is_wanted:
        return f"in {duration_text(in_s)}" if in_s > 1 else "now"
    return "if space is needed" + (
        f", and in {duration_text(in_s)} at the earliest" if in_s > 1 else ""
    )


def _waiting(node: Node, away: Sequence[NodeId], what: str) -> str:
    """Say how much garbage waits, and when it fills a disk, as far as the nodes have measured that."""
    text = f"{what} waits for " + " and ".join(f"node {short(each)}" for each in away)
    spaces = {each: space for each, space in live_spaces(node) if each not in away}
    most = max(spaces, key=lambda each: spaces[each].waiting_bytes, default=None)
    if most is None or not spaces[most].waiting_bytes:
        return text
    text += f": about {bytes_text(spaces[most].waiting_bytes)} on node {short(most)}"
    if len(spaces) > 1:
        text += ", which has the most"
    if filling := [each for each, space in spaces.items() if space.full_in_s > 0]:
        first = min(filling, key=lambda each: spaces[each].full_in_s)
        when = duration_text(spaces[first].full_in_s)
        text += f". At the present pace, node {short(first)} is full in {when}"
    return text


def purge_measures(node: Node) -> Iterator[tuple[str, str, float]]:
    purges, bounds = (node.purging, node.serial_purging), node.replica.bounds
    passed = node.ring.token_map.passed if node.ring.is_formed else ()
    yield "anel_purge_rounds_total", "", sum(each.rounds for each in purges)
    yield "anel_purge_removed_total", "", sum(each.removed for each in purges)
    yield "anel_purge_removed_bytes_total", "", sum(each.removed_bytes for each in purges)
    yield "anel_purge_refused_total", "", bounds.refused
    is_waiting = node.passing.away() or any(each.waiting_for for each in purges)
    yield "anel_purge_waiting", "", bool(is_waiting)
    space = node.disk_space.own
    yield "anel_purge_waiting_bytes", "", space.waiting_bytes if space else 0
    yield "anel_purged_to_seconds", "", bounds.dropped_to / 1e6
    yield "anel_serial_purged_to_seconds", "", bounds.serial_dropped_to / 1e6
    yield "anel_nodes_passed", "", len(passed)
    yield "anel_serial_rows_lacking", "", bounds.lacks_serial
