"""`anel lab scale`: what one operation costs, and what each node bears, as the ring grows.

The chapter wants a DHT that "adds up the capacities of several hosts" and scales linearly. Two
things could prevent that: an operation could cost more on a larger ring, or one node could
carry more than its share. The experiment simulates rings of 3 to 100 complete nodes with three
copies. Clients write and read a plain table at QUORUM through random nodes, as in Dynamo and
Cassandra, and their messages between nodes are counted. They use no Raft group.

A coordinator sends a write to all r replicas, and a read to R of them, or to one more if one is
slow. It needs no message for a copy of its own, so r + R - 2 r/n messages are expected on
average. The shares of the keys are computed exactly from the tokens that `anel up` allocates.
The requests of the busiest node also vary by chance, since there are only a few hundred keys.
The messages of an idle ring are counted for ten seconds, once it has settled. Every ring has Raft
groups for Redis, and their heartbeats are counted apart. Time is simulated and therefore not
measured; `make bench` measures real nodes.
"""

from anel.data.consistency import ConsistencyLevel
from anel.env import NodeId
from anel.internode.messages import REPLY, MessageType
from anel.lab.experiment import Bench, Curve, Estimate, Experiment
from anel.lab.small_rings import ImaginedRing, read, write
from anel.ring.allocation import initial_tokens
from anel.ring.ring_view import Location, Member, ring_view
from anel.ring.token_map import TokenMap
from anel.simulation.world import uncollected

COPIES = 3
READ_COPIES = 2  # R of QUORUM.
QUORUM = ConsistencyLevel.QUORUM
ASKED = (MessageType.MUTATE, MessageType.READ_ROW)
DATA = (*ASKED, *(kind | REPLY for kind in ASKED))
HEARTBEATS = (MessageType.GROUP_HEARTBEAT, MessageType.GROUP_HEARTBEAT_REPLY)
VNODES = 16
SETTLING_S = 30  # Time for the initial gossip of a hundred nodes to die down.
REST_S = 10  # Some tasks run every ten seconds; this window includes each once.
SECTION = "chapter, DHT: linear scalability"


def run(bench: Bench) -> None:
    """Write and read at QUORUM on rings of three to a hundred nodes; count messages."""
    sizes = (3, 10, 30) if bench.quick else (3, 5, 10, 30, 100)
    operations = 300 if bench.quick else 3000
    rows = []
    per_operation: dict[int, float] = {}
    shares: dict[int, tuple[float, float]] = {}
    at_rest: list[float] = []
    for index, size in enumerate(sizes):
        bench.report.progress(index, len(sizes), f"{size} nodes")
        with uncollected():
            sent, most, idle, heartbeats = measure(bench, size, operations)
        per_operation[size] = sent
        at_rest.append(idle)
        shares[size] = share = share_extremes(size)
        rows.append((size, sent, expected(size), most, share[0], share[1], idle, heartbeats))
    bench.report.table(
        f"Writes and reads at QUORUM, {COPIES} copies, {operations} of each",
        (
            "nodes",
            "messages an operation",
            "expected",
            "busiest node's requests, times the mean",
            "largest share of the keys, times the mean",
            "smallest",
            "messages a second and node at rest",
            "and Raft's heartbeats",
        ),
        tuple(rows),
    )
    _promise(bench, per_operation, shares)
    bench.report.compare(
        "messages a second and node at rest, without Raft's: ratio of highest to lowest over "
        f"{sizes[0]} to {sizes[-1]} nodes",
        "1: flat",
        Estimate(max(at_rest) / min(at_rest)),
        SECTION,
        holds=max(at_rest) < 1.05 * min(at_rest),
    )
    _plot(bench, per_operation, shares)


def expected(size: int) -> float:
    """Return the expected messages per operation, averaged over a write and a read.

    A write goes to all r replicas and a read to R of them. Each costs a request and a reply,
    except for the coordinator's own replica.
    """
    own = COPIES / size
    return (COPIES - own) + (READ_COPIES - own)


def measure(bench: Bench, size: int, operations: int) -> tuple[float, float, float, float]:
    """Return four figures of one ring.

    Returns:
        The messages per operation, the busiest node's requests as a multiple of the mean, and
        what an idle node sends per second: first without Raft's heartbeats, then only those.
    """
    made = ImaginedRing(size, bench.random("ring", size).getrandbits(32), COPIES, ASKED)
    world = made.world
    world.run(SETTLING_S * 1000)
    world.by_kind.clear()
    world.run(REST_S * 1000)
    heartbeats = sum(world.by_kind[kind] for kind in HEARTBEATS) / REST_S / size
    idle = world.by_kind.total() / REST_S / size - heartbeats
    world.by_kind.clear()
    world.by_receiver.clear()
    random = bench.random("operations", size)
    for number in range(operations):
        key = b"key-%d" % number
        refused = made.ask(random.randrange(size), write(key, b"value", QUORUM))
        assert refused is None, refused
        seen = made.ask(random.randrange(size), read(key, QUORUM))
        assert seen == b"value", seen
    world.run(200)  # Let the remaining replicas reply.
    sent = sum(world.by_kind[kind] for kind in DATA)
    most = max(world.by_receiver.values())
    mean = world.by_receiver.total() / size
    return sent / (2 * operations), most / mean, idle, heartbeats


def share_extremes(size: int) -> tuple[float, float]:
    """Return the largest and smallest share of keys on a node, as multiples of the mean."""
    members = tuple(
        Member(NodeId(b"%016d" % number), ("n", number), Location(), tuple(tokens))
        for number, tokens in enumerate(initial_tokens(size, VNODES))
    )
    token_map = TokenMap(ring_view(bytes(16), 1, members))
    held = {member.node: 0 for member in members}
    for part in token_map.ranges(COPIES):
        for node in part.replicas:
            held[node] += len(part.leaves)
    mean = sum(held.values()) / size
    return max(held.values()) / mean, min(held.values()) / mean


def _promise(
    bench: Bench, per_operation: dict[int, float], shares: dict[int, tuple[float, float]]
) -> None:
    for size, sent in per_operation.items():
        bench.report.compare(
            f"{size} nodes: messages between nodes an operation",
            f"r + R - 2 r/n = {expected(size):.2f}",
            Estimate(sent),
            "arithmetic",
            holds=abs(sent - expected(size)) < 0.15,
            is_detail=True,
        )
    largest = max(per_operation)
    bench.report.compare(
        f"{largest} nodes: messages an operation, at most r + R whatever n",
        "O(1)",
        Estimate(per_operation[largest]),
        SECTION,
        holds=per_operation[largest] < COPIES + READ_COPIES + 0.1,
    )
    worst = max(most for most, _ in shares.values())
    bench.report.compare(
        "largest share of the keys of any ring, times the mean",
        "1 (each node 1/n)",
        Estimate(worst),
        SECTION,
        holds=worst < 1.1,
    )


def _plot(
    bench: Bench, per_operation: dict[int, float], shares: dict[int, tuple[float, float]]
) -> None:
    xs = tuple(float(size) for size in per_operation)
    bench.report.plot(
        "scale-per-operation",
        "One operation costs the same, and each node bears 1/n",
        "nodes",
        "",
        (
            Curve("messages an operation", xs, tuple(per_operation.values())),
            Curve("expected", xs, tuple(expected(size) for size in per_operation)),
            Curve("largest share, times the mean", xs, tuple(m for m, _ in shares.values())),
        ),
        log_x=True,
    )


EXPERIMENT = Experiment(
    "scale",
    "Does a ring of n nodes carry n times the load of one node?",
    "chapter, DHT",
    run,
    about=__doc__,
    answer="""
For plain tables yes, up to the sizes tried. An operation costs at most r + R messages for any n,
and no node holds noticeably more than 1/n of the keys. What a node must *know* grows with the ring
([onehop](onehop.md)), but its work for a request does not. For membership and repair, an idle
node sends the same few messages a second at any size.

Redis, DynamoDB and conditional writes go through Raft groups, and scale less well. Most of their
requests must be forwarded in a large ring. With virtual nodes, fewer writes share a log entry,
and an idle node sends heartbeats to every node with which it shares a group. The benchmarks
[count that path](../../../bench/README.md#counted-work-by-the-size-of-the-ring) for 3 to 48 nodes.
""",
)
