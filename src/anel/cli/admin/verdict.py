"""The lines of `anel status` on the verdict, the nodes' measurements and the manual."""

from anel import manual
from anel.doors.http.ring_status.names import Node, Report, by_number
from anel.printable import duration_text, percent_text

_LOSS_SHOWN = 0.2  # A peer that pauses for a moment loses less.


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
