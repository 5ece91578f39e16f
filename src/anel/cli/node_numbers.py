"""What people call a node by: the number that `anel up` gave it, which it keeps for life.

The nodes tell each other's numbers. ring.json has them too, also that of a node which has been
down since before the others started.
"""

from collections.abc import Iterable
from typing import Any

from anel.cli.contact import Contact
from anel.cli.local.data_folder import DataFolder

Node = dict[str, Any]


def numbered(folder: DataFolder, nodes: Iterable[Node]) -> list[Node]:
    """Add the numbers of nodes to a /status, as `node`, where they have any."""
    ring = folder.read() or {"nodes": []}
    numbers = {node["node_id"]: {"node": node["node"]} for node in ring["nodes"]}
    return [{**node, **numbers.get(node["id"], {})} for node in nodes]


def node_names(contact: Contact, folder: DataFolder) -> dict[str, str]:
    """Map the ids of a ring's nodes to `node 2`, where they have numbers."""
    nodes = numbered(folder, contact.get("/status")["nodes"])
    return {node["id"]: f"node {node['node']}" for node in nodes if "node" in node}


def by_number(line: str, nodes: Iterable[Node]) -> str:
    """Write `node 2` in a line for `node 29276808`."""
    for node in nodes:
        if "node" in node:
            line = line.replace(node["id"][:8], str(node["node"]))
    return line
