"""Healing in `anel status`, and `anel ring --suspend-healing`."""

from collections.abc import Collection

import msgspec

from anel.cli.admin.verdict import Report
from anel.cli.contact import Contact
from anel.cli.node_numbers import Node, by_number
from anel.cli.screen import emit
from anel.doors.http.forecast import LossReport, forecast_of
from anel.printable import duration_text, printable


def suspend(contact: Contact, seconds: int, *, as_json: bool) -> None:
    """Suspend healing for some seconds and print until when; 0 ends a suspension."""
    answer = contact.change("POST", "/healing", {"suspend_seconds": seconds})
    text = "healing is not suspended any more"
    if seconds:
        text = (
            f"healing is suspended until {printable(answer['suspended_until'])}; `anel ring "
            "--resume-healing` ends that earlier"
        )
    emit(answer | {"text": text}, as_json=as_json, text=lambda: text)


def joined_healing(reports: Collection[Report], nodes: list[Node]) -> Report:
    """Return the outlook of the node that will act first.

    Each node counts for itself how long another has been dead, and begins anew when it restarts.
    """

    def urgency(report: Report) -> tuple[int, bool, bool, int]:
        healing = report["healing"]
        in_s = healing["begins_in_seconds"]
        return -report["epoch"], not healing["nodes"], in_s is None, in_s or 0

    first = min(reports, key=urgency)
    healing: Report = first["healing"]
    notes = [by_number(line, nodes) for line in healing["notes"]]
    current = [each for each in reports if each["epoch"] == first["epoch"]]
    forecast = None if healing["nodes"] else _joined_forecast(current, nodes)
    return healing | {"notes": notes, "forecast": forecast}


def _joined_forecast(reports: Collection[Report], nodes: list[Node]) -> Report | None:
    """Join the nodes' forecasts. Each judges its own loss first, so together they know all."""
    forecasts = [it for each in reports if (it := each["healing"]["forecast"])]
    if not forecasts:
        return None
    told = [msgspec.convert(loss, LossReport) for each in forecasts for loss in each["losses"]]
    # Where nodes differ, the one that sees an obstacle is believed.
    losses = {each.node: each for each in sorted(told, key=lambda each: bool(each.cause))}
    forecast = forecast_of([*losses.values()], forecasts[0]["nodes"])
    forecast.notes = [by_number(line, nodes) for line in forecast.notes]
    joined: Report = msgspec.to_builtins(forecast)
    return joined


def healing_text(report: Report, nodes: list[Node]) -> str:
    """Say whether and when lost nodes' rows are copied, and when returned nodes get their shares."""
    healing, causes = report["healing"], report["health"]["causes"]
    # Such a node counts down to its return, although the ring knows that it cannot serve.
    absent = [node for cause in causes for node in cause["absent"]]
    lines = list(healing["notes"])
    if healing["forecast"]:
        lines += healing["forecast"]["notes"]
    for node in nodes:
        name, seconds = f"node {node['id'][:8]}", node["returns_in_seconds"]
        if node["return_obstacle"]:
            lines.append(f"{name} cannot take its share yet: {node['return_obstacle']}")
        elif seconds >= 0 and node["id"] not in absent:
            when = f"in {duration_text(seconds)}" if seconds > 1 else "as soon as it can"
            lines.append(f"{name} takes its share again {when}")
    return "\n".join(printable(by_number(line, nodes)) for line in lines)
