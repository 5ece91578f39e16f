"""`anel top`: the hottest keys, and which tables, queues, topics and buckets take the space."""

from typing import Any

from anel.cli.contact import Contact
from anel.cli.failures import CommandFailed, NoAnswer
from anel.cli.screen import bytes_text, emit, nodes_text, table_text
from anel.printable import printable

_SURVEYS_MAX = 5  # Each counts for three seconds.
_KEY_CHARS_MAX = 48  # So that a line fits a terminal; --json has more.


def top(contact: Contact, minutes: int, count: int, *, as_json: bool) -> None:
    hot = contact.get_slowly(f"/top?minutes={minutes}")
    space = _space(contact.at(contact.answered))
    report = hot | space | {name: max(hot[name], space[name]) for name in ("silent", "late")}
    report["omitted"] += len(report["largest"][count:])
    del report["hottest"][count:], report["largest"][count:]
    text = f"{_hottest(report, _missing(hot))}\n\n{_largest(report, _missing(space))}"
    emit(report, as_json=as_json, text=lambda: text)


def _space(contact: Contact) -> dict[str, Any]:
    """Ask the node that has just answered for the sizes, again while it is still counting."""
    space: dict[str, Any] = {}
    for _ in range(_SURVEYS_MAX):
        try:
            space = contact.get_slowly("/space")
        except NoAnswer as error:
            raise CommandFailed(
                "the survey of the sizes took too long, or its node has stopped; try again when "
                "the ring is less busy"
            ) from error
        if not space["is_counting"]:
            break
    return space


def _missing(report: dict[str, Any]) -> str:
    """Say which nodes gave no figures, and why; return "" if all did."""
    down, late = report["silent"] - report["late"], report["late"]
    reasons = ((down, "cannot be reached"), (late, "took too long"))
    return ", and ".join(f"{nodes_text(count)} that {why}" for count, why in reasons if count)


def _hottest(report: dict[str, Any], missing: str) -> str:
    minutes = report["minutes"]
    period = "the last minute" if minutes == 1 else f"the last {minutes} minutes"
    title = f"Hottest keys of {period}, estimated from one request in {report['one_in']}"
    if missing:
        title += f"\nThis leaves out the clients of {missing}."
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


def _largest(report: dict[str, Any], missing: str) -> str:
    rows = [(each["kind"], printable(each["name"]), _size(each)) for each in report["largest"]]
    table = table_text(("kind", "name", "size"), rows, right=(2,))
    more = f"\n  and {report['omitted']:,} smaller ones" if report["omitted"] else ""
    title = "Largest data, by the size of one copy before compression"
    if missing:
        title += f"\nThis is measured without {missing}."
    if report["is_counting"]:
        title += "\nSome tables are not counted to their ends yet. Run this again to go on."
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
