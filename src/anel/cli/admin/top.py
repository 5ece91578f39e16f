"""`anel top`: the hottest keys, and which tables, queues, topics and buckets take the space."""

from typing import Any

from anel.cli.contact import Contact
from anel.cli.screen import bytes_text, emit, nodes_text, table_text
from anel.printable import printable

_KEY_CHARS_MAX = 48  # So that a line fits a terminal; --json has more.


def top(contact: Contact, minutes: int, count: int, *, as_json: bool) -> None:
    hot, space = contact.get("/top", minutes=str(minutes)), contact.get_slowly("/space")
    report = hot | space | {"silent": max(hot["silent"], space.get("silent", 0))}
    report["omitted"] += len(report["largest"][count:])
    del report["hottest"][count:], report["largest"][count:]
    emit(report, as_json=as_json, text=lambda: f"{_hottest(report)}\n\n{_largest(report)}")


def _hottest(report: dict[str, Any]) -> str:
    minutes, silent = report["minutes"], report["silent"]
    period = "the last minute" if minutes == 1 else f"the last {minutes} minutes"
    title = f"Hottest keys of {period}, estimated from one request in {report['one_in']}"
    if silent:
        title += f"\nThis leaves out the clients of {nodes_text(silent)}, which did not answer."
    rows = [
        (
            each["kind"],
            printable(each["name"]),
            _shortened(printable(each["key"])),
            f"{each['reads']:,}",
            f"{each['writes']:,}",
        )
        for each in report["hottest"]
    ]
    table = table_text(("kind", "name", "key", "reads", "writes"), rows, right=(3, 4))
    return f"{title}\n\n{table if rows else '  No key has been sampled more than once.'}"


def _largest(report: dict[str, Any]) -> str:
    rows = [(each["kind"], printable(each["name"]), _size(each)) for each in report["largest"]]
    table = table_text(("kind", "name", "size"), rows, right=(2,))
    more = f"\n  and {report['omitted']:,} smaller ones" if report["omitted"] else ""
    title = "Largest data, by the size of one copy before compression"
    if report["silent"]:
        title += f"\nThis is measured without {nodes_text(report['silent'])}."
    return f"{title}\n\n{table if rows else '  Nothing is stored.'}{more}"


def _size(size: dict[str, Any]) -> str:
    precision = size["precision"]
    if precision == "unknown":
        return "unknown"
    return (
        bytes_text(size["bytes"])
        if precision == "exact"
        else f"{precision} {bytes_text(size['bytes'])}"
    )


def _shortened(key: str) -> str:
    return key if len(key) <= _KEY_CHARS_MAX else key[: _KEY_CHARS_MAX - 1] + "…"
