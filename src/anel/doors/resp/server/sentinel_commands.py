"""SENTINEL: presents the ring as one primary with replicas, and every node as a sentinel.

Source: Redis's "Sentinel client spec" and its description of Sentinel's commands.
"""

from collections.abc import Callable
from functools import partial

from anel.doors.kit.backend import NodePlace
from anel.doors.resp.client import Client, Operation
from anel.doors.resp.declarations.command import Command, subcommand
from anel.doors.resp.declarations.later import refuse
from anel.doors.resp.declarations.subcommand import refused, run_subcommand
from anel.doors.resp.protocol.reply import NULL_ARRAYS, Status, Value, encode, error
from anel.doors.resp.state.primaries import as_told, machines, redis_id

_NO_MASTER = error("ERR No such master with that name")
_NO_QUORUM = error("NOQUORUM this node cannot reach most of its ring: ask another node")
_NO_ELECTIONS = "manages Redis Sentinel; a ring elects no primary, and is managed with anel"
_MANAGEMENT = (  # Name, arity, and the version of Redis that brought it.
    ("config", -3, "6.2.0"),
    ("debug", -2, "7.0.0"),
    ("failover", 3, "2.8.4"),
    ("flushconfig", 2, "2.8.4"),
    ("info-cache", -3, "3.2.0"),
    ("is-master-down-by-addr", 6, "2.8.4"),
    ("monitor", 6, "2.8.4"),
    ("pending-scripts", 2, "2.8.4"),
    ("remove", 3, "2.8.4"),
    ("reset", 3, "2.8.4"),
    ("set", -5, "2.8.4"),
    ("simulate-failure", -3, "3.2.0"),
)


def _nodes(client: Client) -> list[NodePlace]:
    client.door.sentinel.announce(client.host)
    return as_told(client.door.sentinel.nodes_for(client.host), client.node_address)


def _is_ours(client: Client, name: bytes) -> bool:
    return name == client.door.sentinel.name.encode()


def _state(place: NodePlace, role: str, name: str = "") -> dict[str, Value]:
    """Return the fields that all kinds of instances have. Sentinel sends numbers as text."""
    host, port = place.address
    return {
        "name": name or f"{host}:{port}",
        "ip": host,
        "port": str(port),
        "runid": redis_id(place.node),
        "flags": role if place.is_up else f"s_down,{role},disconnected",
    }


def _master(client: Client, nodes: list[NodePlace]) -> Value:
    return _state(nodes[0], "master", client.door.sentinel.name) | {
        "role-reported": "master",
        "config-epoch": str(client.backend.ring_epoch),
        "num-slaves": str(len(nodes) - 1),
        "num-other-sentinels": str(sum(not each.is_self for each in nodes)),
        "quorum": str(len(nodes) // 2 + 1),
    }


def _replicas(client: Client, nodes: list[NodePlace]) -> Value:
    client.door.sentinel.announce_replicas(client.host)
    host, port = nodes[0].address
    return [
        _state(each, "slave")
        | {
            "role-reported": "slave",
            "master-link-down-time": str(each.down_ms),
            "master-link-status": "ok" if each.is_up else "err",
            "master-host": host,
            "master-port": str(port),
            "slave-priority": "100",
            "slave-repl-offset": "0",
        }
        for each in nodes[1:]
    ]


def _sentinels(client: Client, nodes: list[NodePlace]) -> Value:
    return [_state(each, "sentinel", redis_id(each.node)) for each in nodes if not each.is_self]


def _quorum(client: Client, nodes: list[NodePlace]) -> Value:
    return Status(b"OK %d usable Sentinels" % sum(each.is_up for each in nodes))


def _by_name(
    describe: Callable[[Client, list[NodePlace]], Value], client: Client, words: list[bytes]
) -> bytes:
    if not _is_ours(client, words[2]):
        return _NO_MASTER
    nodes = _nodes(client)
    return encode(describe(client, nodes), client.protocol) if nodes else _NO_QUORUM


def masters(client: Client, words: list[bytes]) -> bytes:
    """SENTINEL MASTERS. Without a quorum it lists none, so that clients ask the next node."""
    nodes = _nodes(client)
    return encode([_master(client, nodes)] if nodes else [], client.protocol)


def master_address(client: Client, words: list[bytes]) -> bytes:
    """SENTINEL GET-MASTER-ADDR-BY-NAME name. After a null, clients ask the next node."""
    if not _is_ours(client, words[2]) or not (nodes := _nodes(client)):
        return NULL_ARRAYS[client.protocol]
    host, port = nodes[0].address
    return encode([host, str(port)], client.protocol)


def myid(client: Client, words: list[bytes]) -> bytes:
    """SENTINEL MYID."""
    own = [redis_id(place.node) for place in machines(client.backend) if place.is_self]
    return encode(own[0], client.protocol) if own else error("ERR this node owns no tokens")


def sentinel(client: Client, words: list[bytes]) -> bytes | Operation:
    """SENTINEL subcommand."""
    if not client.door.sentinel.name:
        return refuse(client, words)
    return run_subcommand(client, words, SENTINEL)


SENTINEL = Command(
    "sentinel",
    "subcommand ...",
    -2,
    sentinel,
    (),
    "connection",
    "2.8.4",
    "A container for Redis Sentinel commands.",
    subcommands=(
        subcommand(
            "sentinel|get-master-addr-by-name",
            "name",
            3,
            master_address,
            "2.8.4",
            "Return the address of this client's primary.",
        ),
        subcommand("sentinel|masters", "", 2, masters, "2.8.4", "List this client's primary."),
        *(
            subcommand(f"sentinel|{name}", "name", 3, partial(_by_name, describe), since, text)
            for name, describe, since, text in (
                ("master", _master, "2.8.4", "Describe this client's primary."),
                ("replicas", _replicas, "5.0.0", "List the nodes other than the primary."),
                ("slaves", _replicas, "2.8.0", "List the nodes other than the primary."),
                ("sentinels", _sentinels, "2.8.4", "List the nodes other than this one."),
                ("ckquorum", _quorum, "2.8.4", "Check that this node reaches a majority."),
            )
        ),
        subcommand("sentinel|myid", "", 2, myid, "6.2.0", "Return the ID of this node."),
        *(
            refused(f"sentinel|{name}", arity, since, _NO_ELECTIONS)
            for name, arity, since in _MANAGEMENT
        ),
    ),
    complexity="Depends on the subcommand",
    note="Every node [is a sentinel](#sentinel-clients). Subcommands that manage sentinels return `-ERR Q6`.",
)
COMMANDS = (SENTINEL,)
