"""The verdict in `anel status`: the gravest of those that the nodes give, and their measurements."""

from collections.abc import Iterable, Sequence
from typing import Any, TypeAlias

from anel import manual
from anel.cli.node_numbers import Node, by_number
from anel.printable import duration_text, percent_text

Report: TypeAlias = dict[str, Any]

_LOSS_SHOWN = 0.2  # A peer that pauses for a moment loses less.
_STATES = ("well", "at risk", "failing")
# What the command sees of a node's process, or of its HTTP port, before the other nodes notice.
_UNNOTICED = {"stopped": "is stopped", "paused": "is paused", "silent": "does not answer"}


def trouble_in(report: Report) -> tuple[int, bool]:
    """Return a key by which the report of the node that sees most trouble is the greatest."""
    return _STATES.index(report["health"]["state"]), bool(report["problems"])


def joined_verdict(gravest: Report, reports: Iterable[Report], nodes: list[Node]) -> Report:
    """Return the verdict of the gravest report, with what only the command has noticed."""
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
    """Return a cause that the command has found itself, in the form of those that nodes report."""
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


def names_of(ids: Iterable[str]) -> str:
    return " and ".join(f"node {each[:8]}" for each in ids)


def effect_lines(health: Report) -> list[str]:
    """Return the sentence under the title, if the ring is not well."""
    if not (effect := health["effect"]):
        return []
    since_s = health["since_seconds"]
    since = (
        f" It has been {health['state']} for {duration_text(since_s)}." if since_s > 1 else ""
    )
    return [f"{effect[0].upper()}{effect[1:]}.{since}"]


def measurements_text(report: Report, nodes: list[Node]) -> str:
    """Describe the worst disk and the worst link."""
    measured = {id_[:8]: own for id_, own in report["measurements"].items()}
    slowest = max(measured, key=lambda id_: measured[id_]["fsync_ms"])
    lines = [
        f"the longest recent fsync is {measured[slowest]['fsync_ms']:,.1f} ms, on node {slowest}"
    ]
    links = [
        (link, f"from node {id_} to node {link['node'][:8]}")
        for id_, own in measured.items()
        for link in own["links"]
    ]
    if timed := [each for each in links if each[0]["round_trip_ms"] is not None]:
        link, ends = max(timed, key=lambda each: each[0]["round_trip_ms"])
        lines.append(f"the longest round trip is {link['round_trip_ms']:,.1f} ms, {ends}")
    if lossy := [each for each in links if each[0]["loss"] >= _LOSS_SHOWN]:
        link, ends = max(lossy, key=lambda each: each[0]["loss"])
        lines.append(f"{percent_text(link['loss'])} of the probes {ends} are lost")
    return by_number("\n".join(lines), nodes)


def pages_for(report: Report) -> list[str]:
    """Return the pages of the manual that an operator may need now."""
    causes = report["health"]["causes"]
    if not causes and report["backup"]:  # No node can tell that a deletion was a mistake.
        return [f"if something was deleted: {manual.DELETION}"]
    return list(dict.fromkeys(cause["page"] for cause in causes if cause["page"]))
