"""Where things are, in `anel status`: the datacenters with their distances, the leaders, and Redis."""

from anel.doors.http.ring_status.names import Node, Report, short_name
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


def redis_text(report: Report, nodes: list[Node]) -> str:
    """Say how many Raft groups Redis has, and whether that lasts when the ring grows."""
    redis = report["redis"]
    if redis["keeps_one_group"]:
        names = [_name(node) for node in nodes if node["redis_share"]]
        return f"kept in one Raft group, on node{'s' * (len(names) > 1)} {', '.join(names)}"
    if redis["groups"] == 1:
        return "in one Raft group, until the ring has more nodes than copies"
    spread = f"spread over {redis['groups']} Raft groups"
    if redis["orders_pipelines"]:
        return f"{spread}; pipelines keep their order between them"
    return (
        f"{spread}; a pipeline's commands on different groups may overtake each other, unless "
        "every node has resp.ordered_pipelines = true"
    )


def _name(node: Node) -> str:
    return short_name(node) or str(node["id"][:8])
