"""The verdict on the whole ring: the gravest of those that its nodes give."""

from collections.abc import Iterable, Sequence

from anel import manual
from anel.doors.http.ring_status.names import Node, Report, by_number, names_of

UP = "up"
COUNTED = (UP, "suspect")  # States in which other nodes still send requests to a node.
DOWN = ("stopped", "paused")  # States that `anel up` knows before the other nodes notice.
UNANSWERING = ("silent", "suspect", "dead")
_STATES = ("well", "at risk", "failing")
# What is seen of a node's process, or of its silence, before the other nodes notice.
_UNNOTICED = {"stopped": "is stopped", "paused": "is paused", "silent": "does not answer"}


def trouble_in(report: Report) -> tuple[int, bool]:
    """Return a key by which the report of the node that sees most trouble is the greatest."""
    return _STATES.index(report["health"]["state"]), bool(report["problems"])


def joined_verdict(gravest: Report, reports: Iterable[Report], nodes: list[Node]) -> Report:
    """Return the verdict of the gravest report, with what no node has noticed yet."""
    health: Report = gravest["health"]
    alike = (each["health"] for each in reports)
    # A node that has restarted does not know for how long the ring has been like this.
    since_s = max(each["since_seconds"] for each in alike if each["state"] == health["state"])
    unnoticed = [
        cause_of([node["id"]], _UNNOTICED[node["state"]])
        for node in nodes
        if node["state"] in _UNNOTICED and node["seen_as"] == "up"
    ]
    if unnoticed and health["state"] == "well":
        effect = "the other nodes have not yet noticed a failure"
        health, since_s = health | {"state": "at risk", "effect": effect}, 0
    return health | {
        "since_seconds": since_s,
        "effect": by_number(health["effect"], nodes),
        "causes": numbered_causes((*health["causes"], *unnoticed), nodes),
    }


def cause_of(absent: Sequence[str], predicate: str, remedy: str = "") -> Report:
    """Return a cause that joining the reports has found, in the form of those that nodes report."""
    names = names_of(absent)
    return {
        "text": f"{names} {predicate}",
        "remedy": remedy or f"start {names} again, or check why the others get no answer",
        "absent": list(absent),
        "splits_ring": False,
        "page": "" if remedy else manual.DEAD_NODE,
    }


def numbered_causes(causes: Iterable[Report], nodes: list[Node]) -> list[Report]:
    return [
        cause | {part: by_number(cause[part], nodes) for part in ("text", "remedy")}
        for cause in causes
    ]


def unnoticed_ones(nodes: list[Node]) -> list[Node]:
    """List the nodes that do not serve, although the others still count on them."""
    return [
        node
        for node in nodes
        if node["state"] in (*DOWN, *UNANSWERING) and node.get("seen_as") in COUNTED
    ]
