"""`anel lookup KEY`: a key's token, its replicas in order, and the lookup path."""

from typing import Any, NamedTuple

from anel.cli.contact import Contact, find
from anel.cli.node_numbers import node_names
from anel.cli.screen import door_addresses, door_titles, emit, facts_text, table_text
from anel.printable import printable
from anel.ring.partitioner import arc_of
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NothingRuns

IDENTIFIER_DIGITS_MAX = 20  # The number of digits of 2**64 - 1.


class Place(NamedTuple):
    """The key or identifier to look up.

    Attributes:
        key: One value for each column of the table's key; empty if `identifier` is set.
        table: KEYSPACE.TABLE, or KEYSPACE.
        identifier: A position on the ring.
        bits: The width of identifiers; None for the width that the ring was created with.
        start: The number of the node at which the lookup starts; None for any node.
    """

    key: tuple[str, ...]
    table: str
    identifier: str | None = None
    bits: int | None = None
    start: int | None = None


def lookup(
    contact: Contact, folder: DataFolder, place: Place, *, trace: bool, as_json: bool
) -> None:
    """Print the token and the replicas of a key."""
    ring = folder.read() or {}
    bits = place.bits or ring.get("bits")
    fields: dict[str, Any] = {}
    if place.identifier is None:
        fields |= {"key": place.key, "table": place.table}
    else:
        fields["identifier"] = place.identifier
    if bits is not None:
        fields["bits"] = str(bits)
    if trace:
        fields["trace"] = "1"
    if place.start is not None:
        contact = _node(folder, ring, place.start)
    report = contact.get("/lookup", **fields)
    hint = _hint(place.key, bits, f"{' --trace' if trace else ''}{folder.option}")
    emit(
        report,
        as_json=as_json,
        text=lambda: _text(report, node_names(contact, folder), bits) + hint,
    )


def _hint(key: tuple[str, ...], bits: int | None, options: str) -> str:
    """Return a hint about --id if the key is a number that fits a ring made with --bits."""
    text = key[0] if len(key) == 1 else ""
    is_number = text.isascii() and text.isdecimal() and len(text) <= IDENTIFIER_DIGITS_MAX
    if bits is None or not is_number or int(text) >= 1 << bits:
        return ""
    return (
        f"\n\nkey {text} was hashed like any key; to look up the identifier {text} instead: "
        f"`anel lookup --id {text}{options}`"
    )


def _node(folder: DataFolder, ring: dict[str, Any], number: int) -> Contact:
    doors = {node["node"]: node.get("http") for node in ring.get("nodes", [])}
    if not doors.get(number):
        raise NothingRuns(
            f"there is no node {number} in {folder.path}; --from takes one of its nodes' "
            "numbers, --contact HOST:PORT any node's HTTP door"
        )
    return find(None, folder).at(doors[number])


def _text(report: dict[str, Any], names: dict[str, str], bits: int | None) -> str:
    rows = [
        (
            str(copy),
            names.get(node["id"], "-"),
            node["id"][:8],
            node["state"],
            *door_addresses(node),
        )
        for copy, node in enumerate(report["replicas"], 1)
    ]
    facts = [
        ("key", printable(report["key"])),
        ("bytes", report.get("bytes") or "-"),
        ("table", printable(report["table"])),
        ("token", report["token"]),
    ]
    if bits is not None:
        facts.append(("point", f"{arc_of(int(report['token']), bits)} of 0 to {2**bits - 1}"))
    told = facts_text(facts)
    head = ("copy", "node", "id", "state", *door_titles())
    replicas = table_text(head, rows, right=(0,))
    parts = [told, replicas]
    if not report.get("follows_token", True):
        parts.append(
            "Redis is kept in one Raft group, so all its keys have these replicas, whatever their "
            "tokens"
        )
    if report.get("hops") is not None:
        parts.append(_hops(report["hops"], names))
    if report.get("route"):
        parts.append(_route(report["route"], names))
    return "\n\n".join(parts)


def _hops(hops: list[dict[str, Any]], names: dict[str, str]) -> str:
    """Format the nodes that a request queries when its replicas are not cached."""
    if not hops:
        return "no lookup needed: this node is a replica of the key, or their direct neighbour"
    rows = [
        (names.get(hop["node"], hop["node"][:8]), f"{hop['microseconds']} us") for hop in hops
    ]
    count = "1 hop" if len(hops) == 1 else f"{len(hops)} hops"
    rows.append((count, f"{sum(hop['microseconds'] for hop in hops)} us"))
    return (
        "path of a first request, by Chord; later requests use the cached result\n\n"
        + table_text(("asked", "round trip"), rows, right=(1,))
    )


def _route(route: dict[str, Any], names: dict[str, str]) -> str:
    """Format the finger-table route, one line per node, followed by the one-hop route."""
    visits = route["fingers"]
    rows = [
        (
            visit["identifier"],
            names.get(visit["node"], visit["node"][:8]),
            f"finger {visit['finger']}" if visit["finger"] else "begins here",
            f"{visit['microseconds']} us" if number else "-",
        )
        for number, visit in enumerate(visits)
    ]
    total = sum(visit["microseconds"] for visit in visits)
    rows.append(("", "", f"{len(visits) - 1} hops", f"{total} us"))
    if straight := route["one_hop"]:
        name = names.get(straight["node"], straight["node"][:8])
        took = f"{straight['microseconds']} us"
        rows.append((straight["identifier"], name, "direct, one-hop routing", took))
    way = " -> ".join(visit["identifier"] for visit in visits)
    head = ("identifier", "node", "found by", "round trip")
    return (
        f"the route to {printable(route['key'])} through the finger tables, identifiers of {route['bits']} bits\n{way}\n\n"
        f"{table_text(head, rows, right=(0, 3))}"
    )
