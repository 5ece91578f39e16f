"""Deleted data and its purge in `anel status`, and `anel reclaim`."""

from anel.doors.http.ring_status.names import Report, by_number, names_of
from anel.printable import printable

_AWAY = ("dead", "stopped", "paused")


def purge_text(purge: Report) -> str:
    return "\n".join(map(printable, purge["notes"]))


def reclaim_outcome(status: Report) -> Report:
    """Say what an order to reclaim space frees, by the ring's status just after it."""
    purge, nodes = status["purge"], status["nodes"]
    known = purge["waits_for"]
    unnoticed = [it["id"] for it in nodes if it["state"] in _AWAY and it["id"] not in known]
    away = [*known, *unnoticed]
    text = "the nodes are reclaiming space; `anel status --details` shows how much is left to reclaim"
    if away:
        lines = [
            "the nodes are compacting their stores and sweeping unused parts, but the purge of "
            f"all tables waits for {names_of(away)}",
            *purge["notes"],
            "`anel status` shows how much is left to reclaim, and what to do next",
        ]
        text = "\n".join(printable(by_number(line, nodes)) for line in lines)
    return {"reclaiming": True, "waits_for": away, "text": text}
