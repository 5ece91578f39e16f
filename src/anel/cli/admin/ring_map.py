"""`anel ring`: the vnodes in token order, and who holds them."""

from typing import Any

from anel.cli.contact import Contact
from anel.cli.node_numbers import node_names
from anel.cli.screen import emit, table_text
from anel.registry import FINGER_TABLES, load
from anel.ring.partitioner import arc_of
from anel.supervisors.data_folder import DataFolder


def ring_map(contact: Contact, folder: DataFolder, *, as_json: bool) -> None:
    """Show which node holds which token range."""
    report = contact.get("/ring")
    ring = folder.read() or {"nodes": []}
    is_own = {piece["node"] for piece in report["ranges"]} <= {
        node["node_id"] for node in ring["nodes"]
    }
    bits = ring.get("bits") if is_own else None
    emit(report, as_json=as_json, text=lambda: _text(report, node_names(contact, folder), bits))


def _text(report: dict[str, Any], names: dict[str, str], bits: int | None) -> str:
    ranges = report["ranges"]
    if bits is None:
        places, kind = _tokens(ranges), ""
        head: tuple[str, ...] = ("after token", "up to")
    else:
        places, head = _identifiers(ranges, bits), ("after", "up to", "fingers")
        kind = f", identifiers of {bits} bits"
    rows = [
        (*place, names.get(piece["node"], "-"), piece["node"][:8])
        for place, piece in zip(places, ranges, strict=True)
    ]
    layout = " in a chain" if report["token_layout"] == "chain" else ""
    table = table_text((*head, "node", "id"), rows, right=(0, 1))
    if report["redis_groups"] == "one":
        table += (
            "\n\nRedis's keys do not follow these ranges: `anel status` names their replicas"
        )
    return (
        f"{len(ranges)} ranges{layout}, epoch {report['epoch']}, {report['partitioner']}{kind}; each "
        f"node is the first replica of its ranges, the next nodes hold the others\n\n{table}"
    )


def _tokens(ranges: list[dict[str, Any]]) -> list[tuple[str, ...]]:
    # The ring wraps around: the first range begins after the last token.
    return [(ranges[index - 1]["token"], piece["token"]) for index, piece in enumerate(ranges)]


def _identifiers(ranges: list[dict[str, Any]], bits: int) -> list[tuple[str, ...]]:
    """Return each node's predecessor, identifier and finger table, as in Chord's paper."""
    nodes = [arc_of(int(piece["token"]), bits) for piece in ranges]
    return [
        (str(known.predecessor), str(known.node), " ".join(map(str, known.fingers)))
        for known in load(FINGER_TABLES)(nodes, bits).values()
    ]
