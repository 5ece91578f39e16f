"""CLUSTER: presents the ring to clients of Redis Cluster.

Any node can serve any key, so one node is shown as the primary of all slots, and the others as
its replicas. If the slots were divided, clients would add up answers that each cover the whole
ring (DBSIZE, KEYS, PUBSUB NUMSUB). If the primary dies, another is chosen (`primaries.py`). A
node that is cut off from its ring shows the others as alive, and never itself as the primary.

Source: redis-server 7.0.15 with cluster-enabled.
"""

from binascii import crc_hqx

from anel.data.redis_rows import tag_of
from anel.doors.kit.backend import NodePlace
from anel.doors.resp.client import Client, Operation
from anel.doors.resp.declarations.command import ADMIN, ANY_TIME, Command, subcommand
from anel.doors.resp.declarations.subcommand import refused, run_subcommand
from anel.doors.resp.execution.flows import in_flow
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER
from anel.doors.resp.protocol.numbers import integer_of
from anel.doors.resp.protocol.reply import OK, Value, Verbatim, bulks, encode, error
from anel.doors.resp.server.scan import count_keys, list_keys
from anel.doors.resp.state.primaries import as_told, machines, ranked, redis_id

SLOTS = 16_384
_SHARD_ID = "a" * 40  # All nodes are shown as one shard.
_DISABLED = error(
    "ERR This instance has cluster support disabled"
)  # Clients look for this text.
_BY_OPERATORS = "manages a Redis Cluster; a ring is managed with the command anel"
_MANAGEMENT = (  # Name, arity, and the version of Redis that brought it.
    ("addslots", -3, "3.0.0"),
    ("addslotsrange", -4, "7.0.0"),
    ("bumpepoch", 2, "3.0.0"),
    ("count-failure-reports", 3, "3.0.0"),
    ("delslots", -3, "3.0.0"),
    ("delslotsrange", -4, "7.0.0"),
    ("failover", -2, "3.0.0"),
    ("flushslots", 2, "3.0.0"),
    ("forget", 3, "3.0.0"),
    ("meet", -4, "3.0.0"),
    ("replicate", 3, "3.0.0"),
    ("reset", -2, "3.0.0"),
    ("saveconfig", 2, "3.0.0"),
    ("set-config-epoch", 3, "3.0.0"),
    ("setslot", -4, "3.0.0"),
)


def slot_of(key: bytes) -> int:
    """Return the slot of a key: CRC-16/XMODEM of its hash tag."""
    return crc_hqx(tag_of(key), 0) % SLOTS


def _places(client: Client) -> list[NodePlace]:
    """List the live nodes, starting with this client's primary, and then the dead ones."""
    places = as_told(machines(client.backend), client.node_address)
    if not client.backend.is_cut_off:
        return ranked(places, client.host)
    places = ranked((place._replace(is_up=True) for place in places), client.host)
    return sorted(places, key=lambda place: place.is_self)


def is_primary_for(client: Client) -> bool:
    """Return whether this node is the one that a client is told is the primary."""
    return any(place.is_self for place in _places(client)[:1])


def slots(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER SLOTS."""
    nodes: list[Value] = [
        [place.address[0], place.address[1], redis_id(place.node), []]
        for place in _places(client)
        if place.is_up
    ]
    return encode([[0, SLOTS - 1, *nodes]], client.protocol)


def shards(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER SHARDS."""
    nodes: list[Value] = [
        {
            "id": redis_id(place.node),
            "port": place.address[1],
            "ip": place.address[0],
            "endpoint": place.address[0],
            "role": "replica" if at else "master",
            "replication-offset": 0,
            "health": "online" if place.is_up else "fail",
        }
        for at, place in enumerate(_places(client))
    ]
    return encode([{"slots": [0, SLOTS - 1], "nodes": nodes}], client.protocol)


def nodes(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER NODES."""
    text = "".join(f"{line}\n" for line in _node_lines(client))
    return encode(Verbatim(text.encode()), client.protocol)


def replicas(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER REPLICAS id."""
    ids, wanted = (
        [redis_id(place.node) for place in _places(client)],
        words[2].decode("latin-1"),
    )
    if wanted not in ids:
        return error(f"ERR Unknown node {wanted}")
    if wanted != ids[0]:
        return error("ERR The specified node is not a master")
    return bulks(line.encode() for line in _node_lines(client)[1:])


def _node_lines(client: Client) -> list[str]:
    places = _places(client)
    lines = []
    for at, place in enumerate(places):
        flags = ["myself"] if place.is_self else []
        flags += ["slave" if at else "master"] + ["fail"] * (not place.is_up)
        host, port = place.address
        lines.append(
            f"{redis_id(place.node)} {host}:{port}@{place.bus_port} {','.join(flags)} "
            f"{redis_id(places[0].node) if at else '-'} 0 0 {client.backend.ring_epoch} "
            f"{'connected' if place.is_up else 'disconnected'}"
            + ("" if at else f" 0-{SLOTS - 1}")
        )
    return lines


def info(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER INFO."""
    epoch = client.backend.ring_epoch
    facts = {
        "cluster_state": "fail" if client.door.is_cluster_down else "ok",
        "cluster_slots_assigned": SLOTS,
        "cluster_slots_ok": SLOTS,
        "cluster_slots_pfail": 0,
        "cluster_slots_fail": 0,
        "cluster_known_nodes": len(machines(client.backend)),
        "cluster_size": 1,
        "cluster_current_epoch": epoch,
        "cluster_my_epoch": epoch,
    }
    text = "".join(f"{name}:{value}\r\n" for name, value in facts.items())
    return encode(Verbatim(text.encode()), client.protocol)


def myid(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER MYID."""
    own = (place.node for place in machines(client.backend) if place.is_self)
    # A node without tokens is not listed.
    return encode(redis_id(next(own, client.backend.node)), client.protocol)


def myshardid(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER MYSHARDID."""
    return encode(_SHARD_ID, client.protocol)


def keyslot(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER KEYSLOT key."""
    return b":%d\r\n" % slot_of(words[2])


@in_flow
async def countkeysinslot(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER COUNTKEYSINSLOT slot."""
    slot = integer_of(words[2])
    if slot is None:
        return NOT_AN_INTEGER
    if not 0 <= slot < SLOTS:
        return error("ERR Invalid slot")
    return await count_keys(client, lambda key: slot_of(key) == slot)


@in_flow
async def getkeysinslot(client: Client, words: list[bytes]) -> bytes:
    """CLUSTER GETKEYSINSLOT slot count."""
    slot, count = integer_of(words[2]), integer_of(words[3])
    if slot is None or count is None:
        return NOT_AN_INTEGER
    if not 0 <= slot < SLOTS or count < 0:
        return error("ERR Invalid slot or number of keys")
    return await list_keys(client, lambda key: slot_of(key) == slot, count)


def asking(client: Client, words: list[bytes]) -> bytes:
    """ASKING has no effect, since every node serves every slot."""
    return OK


def cluster(client: Client, words: list[bytes]) -> bytes | Operation:
    """CLUSTER subcommand."""
    if not client.door.settings.cluster_commands:
        return _DISABLED
    return run_subcommand(client, words, CLUSTER)


CLUSTER = Command(
    "cluster",
    "subcommand ...",
    -2,
    cluster,
    (),
    "cluster",
    "3.0.0",
    "A container for Redis Cluster commands.",
    subcommands=(
        subcommand(
            "cluster|slots",
            "",
            2,
            slots,
            "3.0.0",
            "Return the nodes that serve each range of slots.",
        ),
        subcommand(
            "cluster|shards", "", 2, shards, "7.0.0", "Return the nodes and their slots."
        ),
        subcommand("cluster|nodes", "", 2, nodes, "3.0.0", "Return the nodes, one a line."),
        subcommand("cluster|info", "", 2, info, "3.0.0", "Return the state of the ring."),
        subcommand("cluster|myid", "", 2, myid, "3.0.0", "Return the ID of this node."),
        subcommand(
            "cluster|myshardid", "", 2, myshardid, "7.2.0", "Return the ID of the only shard."
        ),
        subcommand("cluster|keyslot", "key", 3, keyslot, "3.0.0", "Return the slot of a key."),
        subcommand(
            "cluster|countkeysinslot",
            "slot",
            3,
            countkeysinslot,
            "3.0.0",
            "Return the number of keys in a slot.",
            flags=("stale",),
        ),
        subcommand(
            "cluster|getkeysinslot",
            "slot count",
            4,
            getkeysinslot,
            "3.0.0",
            "Return keys in a slot.",
            flags=("stale",),
        ),
        *(
            subcommand(
                f"cluster|{name}",
                "id",
                3,
                replicas,
                since,
                "Return the replicas of a node.",
                flags=ADMIN,
            )
            for name, since in (("replicas", "5.0.0"), ("slaves", "3.0.0"))
        ),
        refused("cluster|links", 2, "7.0.0", _BY_OPERATORS, flags=("stale",)),
        *(
            refused(f"cluster|{name}", arity, since, _BY_OPERATORS)
            for name, arity, since in _MANAGEMENT
        ),
    ),
    complexity="Depends on the subcommand",
    note="Shows one node, chosen by the client's host, as the primary of all slots, and the others as its replicas. Subcommands that manage slots and nodes return `-ERR Q6`.",
)
COMMANDS = (
    CLUSTER,
    Command(
        "asking",
        "",
        1,
        asking,
        ANY_TIME,
        "cluster",
        "3.0.0",
        "Accepted without effect: any node serves any slot.",
        extra_categories=("@connection",),
    ),
)
