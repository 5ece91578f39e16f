"""Where things are, in `anel status`: the datacenters with their distances, and the leaders."""

from anel.cli.admin.verdict import Report
from anel.cli.node_numbers import Node, short_name
from anel.printable import printable


def datacenters_text(report: Report, nodes: list[Node]) -> str:
    """List each datacenter's nodes, and its shortest round trip to each other datacenter."""
    datacenter_of = {node["id"]: node["datacenter"] for node in nodes}
    lines = []
    for datacenter in sorted(set(datacenter_of.values())):
        own = [node for node in nodes if node["datacenter"] == datacenter]
        distances: dict[str, float] = {}
        for node in own:
            for link in (report["measurements"].get(node["id"]) or {}).get("links", ()):
                other, took_ms = datacenter_of.get(link["node"]), link["round_trip_ms"]
                if other and other != datacenter and took_ms is not None:
                    distances[other] = min(took_ms, distances.get(other, took_ms))
        line = f"{datacenter} has node{'s' * (len(own) > 1)} {', '.join(map(_name, own))}"
        if distances:
            trips = (
                f"{took_ms:,.1f} ms to {other}" for other, took_ms in sorted(distances.items())
            )
            line += f"; a round trip takes {', '.join(trips)}"
        lines.append(printable(line))
    return "\n".join(lines)


def leaders_text(report: Report, nodes: list[Node]) -> str:
    """Say how many Raft groups each node leads, as far as the nodes have answered."""
    counts = [(_name(it), count) for it in nodes if (count := report["leaders"].get(it["id"]))]
    return ", ".join(
        f"node {name} leads {count} group{'s' * (count > 1)}" for name, count in counts
    )


def _name(node: Node) -> str:
    return short_name(node) or str(node["id"][:8])
