"""Short names of nodes, such as the permanent number that `anel up` assigns to each.

Nodes report each other's numbers. ring.json also has them, including the number of a node that
has been down since before the others started.
"""

from collections.abc import Iterable

from anel.cli.contact import Contact
from anel.doors.http.ring_status.names import Node, short_name, with_numbers
from anel.supervisors.data_folder import DataFolder


def numbered(folder: DataFolder, nodes: Iterable[Node]) -> list[Node]:
    """Return the nodes of a /status response, with their number under `node` if known."""
    ring = folder.read() or {"nodes": []}
    return with_numbers(nodes, ring["nodes"])


def node_names(contact: Contact, folder: DataFolder) -> dict[str, str]:
    """Map the ids of a ring's nodes to `node 2` or `node db1/2`, where they have such names."""
    nodes = numbered(folder, contact.get("/status")["nodes"])
    return {node["id"]: f"node {name}" for node in nodes if (name := short_name(node))}
