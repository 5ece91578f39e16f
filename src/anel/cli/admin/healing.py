"""Healing in `anel status`, and `anel ring --suspend-healing`."""

from anel.cli.contact import Contact
from anel.cli.screen import emit
from anel.doors.http.forecast import OF_THREE
from anel.doors.http.ring_status.names import Node, Report, by_number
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


def is_healing_routine(report: Report, nodes: list[Node]) -> bool:
    """Return whether `healing_text` has only a forecast that leaves nothing to do."""
    healing = report["healing"]
    if healing["notes"] or any(node["returns_in_seconds"] >= 0 for node in nodes):
        return False
    forecast = healing["forecast"]
    return (
        not forecast or forecast["would_heal"] is not False or forecast["notes"] == [OF_THREE]
    )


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
