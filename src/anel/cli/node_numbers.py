"""Short names of nodes, such as the permanent number that `anel up` assigns to each.

Nodes report each other's numbers. ring.json also has them, including the number of a node that
has been down since before the others started.
"""

import re
from collections.abc import Iterable
from typing import Any

from anel.cli.contact import Contact
from anel.printable import printable
from anel.supervisors.data_folder import DataFolder

Node = dict[str, Any]


def numbered(folder: DataFolder, nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes of a /status response, with their number under `node` if known."""
    ring = folder.read() or {"nodes": []}
    numbers = {node["node_id"]: {"node": node["node"]} for node in ring["nodes"]}
    return [{**node, **numbers.get(node["id"], {})} for node in nodes]


def process_name(node: Node) -> str:
    """Return `db1/2` for process 2 of machine db1, or "" for any other kind of node."""
    return f"{node['machine']}/{node['process']}" if "process" in node else ""


def short_name(node: Node) -> str:
    """Return a node's number, or else its name in the status, or "" if it has only an id."""
    if "node" in node:
        return str(node["node"])
    name = process_name(node) or printable(node["name"])
    return "" if name == node["id"][:8] else name


def node_names(contact: Contact, folder: DataFolder) -> dict[str, str]:
    """Map the ids of a ring's nodes to `node 2` or `node db1/2`, where they have such names."""
    nodes = numbered(folder, contact.get("/status")["nodes"])
    return {node["id"]: f"node {name}" for node in nodes if (name := short_name(node))}


def by_number(line: str, nodes: Iterable[Node]) -> str:
    """Replace node ids in a line with short names: `node 29276808` becomes `node 2`."""
    for node in nodes:
        if name := short_name(node):
            line = name.join(re.split(rf"\b{node['id'][:8]}\b", line))
    return line
