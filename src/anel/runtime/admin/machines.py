"""Warns where the loss of one machine would cost more than one replica."""

from functools import lru_cache
from ipaddress import ip_address

from anel.data.replication import Replication
from anel.env import short
from anel.node.node import Node
from anel.node.own_states import RUNS_ON
from anel.printable import printable
from anel.ring.ring_view import Member
from anel.ring.token_map import TokenMap


def shared_machine_warnings(node: Node) -> list[str]:
    """Return a warning if any keyspace has two replicas of a row on one machine.

    A ring that runs entirely on one loopback address is taken to be for development, and gets no
    warning.
    """
    if not node.ring.is_formed:
        return []
    holders = [each for each in node.ring.view.members if each.tokens]
    hosts = tuple((each.node, _machine_of(node, each)) for each in holders)
    names = [host for _, host in hosts]
    if len(set(names)) == len(names) or (len(set(names)) == 1 and _is_loopback(names[0])):
        return []
    exposed = {
        keyspace.name: host
        for keyspace in node.schema.keyspaces()
        if (host := _shared_host(node.ring.token_map, keyspace.replication, hosts))
    }
    if not exposed:
        return []
    copies = max(
        each.replication_factor for each in node.schema.keyspaces() if each.name in exposed
    )
    if node.settings.runs_on:
        remedy = "let the scheduler put each node on a machine of its own"
    elif len(set(names)) < copies:
        remedy = f"add machines until there are {copies}"
    else:
        remedy = (
            "give the nodes of each machine the same `machine`, then run `anel ring "
            "--token-layout chain`"
        )
    return [
        f"some rows of {', '.join(exposed)} have two copies on one machine, such as "
        f"{min(exposed.values())}: {remedy}"
    ]


def founder_warnings(node: Node) -> list[str]:
    """Return a warning if this node's settings still say to found a ring, although others have joined."""
    settings = node.settings
    if settings.seeds or settings.initial_ring is not None or not node.ring.is_formed:
        return []
    machines = {_machine_of(node, each) for each in node.ring.view.members}
    if len(machines) == 1 or all(map(_is_loopback, machines)):
        return []
    return [
        f"node {short(settings.node)} would found a second ring if it lost its folder: name other "
        "nodes in its setting `seeds`"
    ]


def _machine_of(node: Node, member: Member) -> str:
    """Return the name of a member's machine, or its address if it has told none."""
    endpoint = node.membership.endpoint(member.node)
    runs_on = printable(str(endpoint.states.get(RUNS_ON, ""))) if endpoint else ""
    return member.machine or runs_on or (endpoint or member).address[0]


@lru_cache(maxsize=16)  # /status is polled, and a token map never changes.
def _shared_host(
    token_map: TokenMap, replication: Replication, hosts: tuple[tuple[bytes, str], ...]
) -> str:
    host_of = dict(hosts)
    for each in token_map.ranges(replication):
        if each.sides is not None:  # A moving range lists both its old and new replicas.
            continue
        held = [host_of[replica] for replica in each.replicas if replica in host_of]
        if shared := [host for host in held if held.count(host) > 1]:
            return shared[0]
    return ""


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
