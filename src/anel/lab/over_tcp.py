"""Runs small overlays over TCP on the local host, for `--real`.

    organise     nodes with random initial links organise themselves into a shape
    look_up_all  nine Chord nodes join one after another and look up every key
    search_all   nodes join an unstructured overlay and search for each other's objects
    use_zones    nodes divide a square into zones, half of them leave, and no value is lost

The protocol code is the same as in the simulator, but links and time are real.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import product

from anel.env import Address, Env, NodeId
from anel.lab.chord.core import Settings
from anel.lab.chord.lookup import Outcome
from anel.lab.chord.machine import ChordMachine
from anel.lab.chord.messages import Contact
from anel.lab.chord.rules import Tables, route, tables
from anel.lab.experiment import Bench, Estimate
from anel.lab.experiments.overlay.organising import START_LINKS
from anel.lab.experiments.overlay.searching import Search
from anel.lab.overlay.messages import Peer
from anel.lab.overlay.organiser import Manner, Organiser
from anel.lab.overlay.search import Hit
from anel.lab.overlay.shapes import Shape
from anel.lab.overlay.unstructured import LINKS_WANTED, UnstructuredNode
from anel.lab.overlay.zone import Point
from anel.lab.overlay.zone_messages import Reply
from anel.lab.overlay.zone_node import ZoneNode
from anel.limits import NS_PER_MS
from anel.testing.tcp_machines import Place, TcpMachines

WAIT_S = 30  # Two or three seconds, where nothing else runs.
PERIOD_MS = 200
OVERLAY = 12  # The number of nodes in the unstructured and zone overlays.
HOP_MS = 100  # What a hop may take on a busy machine.


def organise(bench: Bench, shape: Shape) -> None:
    """Run one node per position of a shape until all find their neighbours, and report."""
    positions = list(shape.positions())
    random = bench.random("over TCP")
    manner = Manner(period_ms=PERIOD_MS)

    def make(env: Env, number: int, places: Sequence[Place]) -> Organiser:
        peers = [
            Peer(position, place.node, *place.address)
            for position, place in zip(positions, places, strict=True)
        ]
        me = peers.pop(number)
        organiser = Organiser(env, me, shape, manner)
        organiser.start(random.sample(peers, START_LINKS))
        return organiser

    with TcpMachines(len(positions), make) as network:

        def right() -> int:
            return sum(
                tuple(sorted(organiser.neighbours())) == shape.neighbours(position)
                for position, organiser in zip(positions, network.machines, strict=True)
            )

        began_ns = network.call(network.machines[0].env.now_ns)
        first = network.call(right)
        network.until(lambda: right() == len(positions), WAIT_S)
        last = network.call(right)
        took_ms = (network.call(network.machines[0].env.now_ns) - began_ns) // NS_PER_MS
        sent = network.messages_sent() / len(positions)
    columns = (
        "topology",
        "machines",
        "correct at the start",
        "correct at the end",
        "messages/machine",
    )
    row = (shape.name, len(positions), first, last, round(sent, 1))
    bench.report.table("Machines over TCP", columns, (row,))
    bench.report.clocked(f"after {took_ms} ms, {took_ms / PERIOD_MS:.1f} periods")
    _compare(bench, f"machines with the right neighbours, {shape.name}", len(positions), last)


def look_up_all(bench: Bench, nodes: Sequence[int], bits: int) -> None:
    """Build a Chord ring by joins, then look up every key from every node.

    Args:
        nodes: The nodes' identifiers, sorted.
        bits: The width of identifiers.
    """
    wanted = tables(nodes, bits)
    settings = Settings(
        bits=bits, successors=1, period_min_ms=PERIOD_MS, period_max_ms=2 * PERIOD_MS,
        timeout_ms=5_000,
    )  # fmt: skip

    def make(env: Env, number: int, places: Sequence[Place]) -> ChordMachine:
        for other in places:
            if other is not places[number]:
                env.learn(other.node, other.address)
        return ChordMachine(env, Contact(nodes[number], places[number].node), settings)

    found: dict[tuple[int, int], Outcome] = {}
    with TcpMachines(len(nodes), make) as ring:
        for number, machine in enumerate(ring.machines):
            doors = [each.me for each in ring.machines[:number]][:1]
            ring.call(lambda machine=machine, doors=doors: machine.start(doors))  # type: ignore[misc]
            bench.report.progress(number, len(nodes), "machines join")
            ring.until(lambda machine=machine: machine.is_member, WAIT_S)  # type: ignore[misc]

        def is_whole() -> bool:
            return all(_knows(machine, wanted) for machine in ring.machines)

        ring.until(is_whole, WAIT_S)
        whole = ring.call(lambda: sum(_knows(each, wanted) for each in ring.machines))

        def ask() -> None:
            for machine, key in product(ring.machines, range(1 << bits)):
                pair = machine.me.identifier, key
                machine.look_up(key, partial(found.__setitem__, pair))

        ring.call(ask)
        ring.until(lambda: len(found) == len(nodes) << bits, WAIT_S)
    _compare(bench, "machines with correct finger tables and predecessors", len(nodes), whole)
    same = sum(
        tuple(out.path) == route(wanted, *pair, bits).path for pair, out in found.items()
    )
    _compare(bench, "look-ups that follow the computed route", len(nodes) << bits, same)


def search_all(bench: Bench, search: Search) -> None:
    """Build an unstructured overlay by joins, then search for every object from every node."""

    def make(env: Env, number: int, places: Sequence[Place]) -> UnstructuredNode:
        node = UnstructuredNode(env, places[number].node, _learn_all(env, number, places))
        node.searcher.hop_ms = HOP_MS
        return node

    random = bench.random("over TCP")
    found: dict[tuple[NodeId, bytes], Hit | None] = {}
    with TcpMachines(OVERLAY, make) as network:
        network.link_all(WAIT_S)
        nodes = network.machines
        for number, node in enumerate(nodes[1:], start=1):
            bench.report.progress(number, OVERLAY, "machines join")
            network.call(partial(node.join, nodes[random.randrange(number)].name))
            wanted = min(LINKS_WANTED, number)
            network.until(lambda n=node, w=wanted: len(n.links) >= w, WAIT_S)  # type: ignore[misc]

        def ask() -> None:
            for node in nodes:
                node.objects.add(node.name)
            for node, key in product(nodes, [node.name for node in nodes]):
                search(node, key, partial(found.__setitem__, (node.name, key)))

        before = network.messages_sent()
        network.call(ask)
        network.until(lambda: len(found) == OVERLAY**2, WAIT_S)
        messages = (network.messages_sent() - before) / OVERLAY**2
    hits = [(key, hit) for (_, key), hit in found.items() if hit is not None]
    hops = sum(hit.hops for _, hit in hits) / max(1, len(hits))
    columns = ("machines", "searches", "found", "hops", "messages a search")
    row = (OVERLAY, OVERLAY**2, len(hits), round(hops, 1), round(messages, 1))
    bench.report.table("Machines over TCP", columns, (row,))
    right = sum(hit.node == key for key, hit in hits)
    _compare(bench, "searches that end at the node that has the object", OVERLAY**2, right)


def use_zones(bench: Bench) -> None:
    """Build a zone overlay, store values, let half of the nodes leave, and read the values."""

    def make(env: Env, number: int, places: Sequence[Place]) -> ZoneNode:
        return ZoneNode(env, places[number].node, _learn_all(env, number, places))

    random = bench.random("over TCP")
    with TcpMachines(OVERLAY, make) as network:
        network.link_all(WAIT_S)
        nodes = network.machines
        for node in nodes:
            network.call(node.start)
        network.call(nodes[0].found)
        for number, node in enumerate(nodes[1:], start=1):
            bench.report.progress(number, OVERLAY, "machines join")
            entry = nodes[random.randrange(number)].name
            network.call(partial(node.join, entry, lambda: None))
            network.until(lambda n=node: n.path is not None, WAIT_S)  # type: ignore[misc]
        points = network.call(lambda: [nodes[0].random_point() for _ in range(50)])
        values = {point: b"%d" % number for number, point in enumerate(points)}
        stored: list[Reply | None] = []
        for point, value in values.items():
            writer = random.choice(nodes)
            network.call(partial(writer.put, point, value, stored.append))
        network.until(lambda: len(stored) == len(values), WAIT_S)
        before = _read(network, nodes, values)
        for node in nodes[::2]:
            network.call(partial(node.leave, lambda: None))
            network.until(lambda n=node: n.path is None, WAIT_S)  # type: ignore[misc]
        after = _read(network, nodes[1::2], values)
    _compare(bench, "values read through any of the machines", len(values), before)
    _compare(bench, "values read after half of them left", len(values), after)


def _read(
    network: TcpMachines[ZoneNode], nodes: Sequence[ZoneNode], values: dict[Point, bytes]
) -> int:
    """Read the values through `nodes` in turn, and return how many are correct."""
    found: dict[Point, Reply | None] = {}
    for number, point in enumerate(values):
        reader = nodes[number % len(nodes)]
        network.call(partial(reader.get, point, partial(found.__setitem__, point)))
    network.until(lambda: len(found) == len(values), WAIT_S)
    return sum(reply is not None and reply.value == values[at] for at, reply in found.items())


def _learn_all(env: Env, number: int, places: Sequence[Place]) -> Callable[[NodeId], Address]:
    """Connect to all other nodes, and return a function from node id to address."""
    addresses = {place.node: place.address for place in places}
    for place in places:
        if place is not places[number]:
            env.learn(*place)
    return addresses.__getitem__


def _knows(machine: ChordMachine, wanted: dict[int, Tables]) -> bool:
    known, ideal = machine.core.known, wanted[machine.me.identifier]
    fingers = [known.finger(entry) for entry in range(1, known.bits + 1)]
    before = known.predecessor
    return (
        before is not None
        and before.identifier == ideal.predecessor
        and [each and each.identifier for each in fingers] == list(ideal.fingers)
    )


def _compare(bench: Bench, what: str, wanted: int, ours: int) -> None:
    bench.report.compare(
        f"{what}, over TCP",
        str(wanted),
        Estimate(ours),
        "the same protocol in the simulation",
        holds=ours == wanted,
    )
