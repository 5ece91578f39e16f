"""Deleted data and its purge in `anel status`, and `anel reclaim`."""

from collections.abc import Iterable

from anel.cli.admin.verdict import Report, names_of
from anel.cli.node_numbers import Node, by_number
from anel.printable import printable

_AWAY = ("dead", "stopped", "paused")


def joined_purge(reports: Iterable[Report], nodes: list[Node]) -> Report:
    """Return the outlook of the node that will act first.

    A node that is cut off takes all others for dead, so the one that misses the fewest counts.
    """

    def rank(report: Report) -> tuple[int, bool, int, int]:
        purge = report["purge"]
        away = len(purge["waits_for"])
        return -report["epoch"], not away, away, purge["passes_in_seconds"] or 0

    purge: Report = min(reports, key=rank)["purge"]
    return purge | {"notes": [by_number(line, nodes) for line in purge["notes"]]}


def joined_deleted(reports: Iterable[Report], nodes: list[Node]) -> list[Report]:
    """Return, for each stage of deletion, the entry of the node at which most waits."""
    most: dict[str, Report] = {}
    for entry in (each for report in reports for each in report["deleted"]):
        if (entry["bytes"] or 0) > (most.setdefault(entry["stage"], entry)["bytes"] or 0):
            most[entry["stage"]] = entry
    return [each | {"text": by_number(each["text"], nodes)} for each in most.values()]


def purge_text(purge: Report) -> str:
    return "\n".join(map(printable, purge["notes"]))


def reclaim_outcome(status: Report) -> Report:
    """Say what an order to reclaim space frees, by the ring's status just after it."""
    purge, nodes = status["purge"], status["nodes"]
    known = purge["waits_for"]
    unnoticed = [it["id"] for it in nodes if it["state"] in _AWAY and it["id"] not in known]
    away = [*known, *unnoticed]
    text = "the nodes are reclaiming space; `anel status` shows how much is left to reclaim"
    if away:
        lines = [
            "the nodes are compacting their stores and sweeping unused parts, but the purge of "
            f"all tables waits for {names_of(away)}",
            *purge["notes"],
            "`anel status` shows how much is left to reclaim, and what to do next",
        ]
        text = "\n".join(printable(by_number(line, nodes)) for line in lines)
    return {"reclaiming": True, "waits_for": away, "text": text}
