"""Chord rings in the simulator: stable initial rings, joins, leaves and crashes.

    ChordRing     the nodes by identifier, and the true membership
    ChordEnv      reaches any node by its id, without links or handshakes

Dead nodes are detected only by timeouts; broken links are not reported.
"""

from bisect import insort
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from anel.data.timestamp import FrameClock
from anel.env import NodeId
from anel.lab.chord.core import Settings
from anel.lab.chord.joining import Step
from anel.lab.chord.machine import ChordMachine
from anel.lab.chord.messages import Contact
from anel.lab.chord.rules import successor
from anel.simulation.bare import Clockless
from anel.simulation.world import SimEnv, World


class ChordEnv(SimEnv):
    """A simulated environment in which a node can send to any other without a link."""

    def send(self, peer: NodeId, message: bytes) -> bool:
        if not self.is_alive:
            return False
        self.world.transmit(self, peer, message)
        return True

    def take(self, peer: NodeId, message: bytes, clock: FrameClock, link_number: int) -> None:
        if peer not in self.known:
            self.known[peer] = ("chord", 0)
        super().take(peer, message, clock, link_number)


class _Shell(Clockless):
    """Adapts a `ChordMachine` to the simulator's node interface."""

    __slots__ = ("machine",)

    def __init__(self, machine: ChordMachine) -> None:
        self.machine = machine

    def receive(self, peer: NodeId, message: bytes) -> None:
        self.machine.take(peer, message)


def contact_of(identifier: int) -> Contact:
    """Return the contact of the node at an identifier."""
    return Contact(identifier, NodeId(identifier.to_bytes(16, "big")))


class ChordRing:
    """The Chord nodes of one simulated world.

    Args:
        make: Creates a node. Tests replace it to inject bugs.

    Attributes:
        machines: The live nodes, by identifier.
    """

    def __init__(
        self, world: World, settings: Settings, make: Callable[..., ChordMachine] = ChordMachine
    ) -> None:
        self.world = world
        self.settings = settings
        self.machines: dict[int, ChordMachine] = {}
        self._make = make
        self._envs: dict[int, ChordEnv] = {}
        self._members: list[int] = []

    def stand(self, identifiers: Iterable[int], doors: Iterable[int] = ()) -> None:
        """Create a stable ring of these nodes, with correct tables.

        Args:
            doors: The bootstrap nodes; by default each node's successor.
        """
        home = [contact_of(each) for each in doors]
        nodes = sorted(identifiers)
        contacts = [contact_of(each) for each in nodes]
        size, count = 1 << self.settings.bits, len(nodes)
        by_identifier = dict(zip(nodes, contacts, strict=True))
        for index, node in enumerate(nodes):
            follow = [
                contacts[(index + step) % count]
                for step in range(1, min(self.settings.successors, count - 1) + 1)
            ]
            gap = (follow[0].identifier - node - 1) % size + 1 if follow else size
            fingers = {
                power + 1: by_identifier[successor(nodes, (node + (1 << power)) % size)]
                for power in range(gap.bit_length(), self.settings.bits)
            }
            machine = self._new(node)
            machine.start_within(contacts[index - 1], follow, fingers, home)
            insort(self._members, node)

    def join(
        self,
        identifier: int,
        through: Iterable[int],
        noticed: Callable[[Step], None] | None = None,
    ) -> ChordMachine:
        """Start a node that joins through the members in `through`."""
        machine = self._new(identifier, noticed)
        machine.start([contact_of(each) for each in through])
        if machine.is_member:
            insort(self._members, identifier)
        return machine

    def kill(self, identifier: int) -> None:
        """Kill a node without notifying the others."""
        self.world.detach(self._envs.pop(identifier))
        del self.machines[identifier]
        self._forget(identifier)

    def leave(self, identifier: int) -> None:
        """Make a node leave gracefully."""
        env = self._envs[identifier]
        self._forget(identifier)

        def gone() -> None:
            if self._envs.get(identifier) is env:
                self.kill(identifier)

        self.machines[identifier].leave(gone)

    def members(self) -> list[int]:
        """Return the sorted identifiers of the members that are neither dead nor leaving."""
        return self._members

    def env_of(self, identifier: int) -> ChordEnv:
        return self._envs[identifier]

    def _new(
        self, identifier: int, noticed: Callable[[Step], None] | None = None
    ) -> ChordMachine:
        contact = contact_of(identifier)
        env = ChordEnv(self.world, contact.node, ("chord", identifier))

        def stepped(step: Step) -> None:
            if step is Step.MEMBER and identifier not in self._members:
                insort(self._members, identifier)
            if noticed is not None:
                noticed(step)

        machine = self._make(env, contact, self.settings, stepped)
        env.node = _Shell(machine)
        self.world.attach(env)
        self._envs[identifier] = env
        self.machines[identifier] = machine
        return machine

    def _forget(self, identifier: int) -> None:
        if identifier in self._members:
            self._members.remove(identifier)


class Flaw(NamedTuple):
    """An incorrect routing table entry.

    Attributes:
        table: "successors", "predecessor" or "finger".
        entry: The number of the finger, or 0 for the other tables.
    """

    node: int
    table: str
    entry: int


def flaws(ring: ChordRing, nodes: Sequence[int] | None = None) -> list[Flaw]:
    """Return the table entries that differ from those of a stable ring.

    Args:
        nodes: The sorted identifiers that should be in the ring; by default its members.
    """
    nodes = ring.members() if nodes is None else nodes
    size, count = 1 << ring.settings.bits, len(nodes)
    found = []
    for index, node in enumerate(nodes):
        known = ring.machines[node].core.known
        follow = [
            nodes[(index + step) % count]
            for step in range(1, min(ring.settings.successors, count - 1) + 1)
        ]
        if [each.identifier for each in known.successors] != follow:
            found.append(Flaw(node, "successors", 0))
        before = known.predecessor.identifier if known.predecessor else None
        if before != (nodes[index - 1] if count > 1 else None):
            found.append(Flaw(node, "predecessor", 0))
        for entry in range(1, ring.settings.bits + 1):
            finger = known.finger(entry)
            ideal = successor(nodes, (node + (1 << (entry - 1))) % size)
            if count > 1 and (finger is None or finger.identifier != ideal):
                found.append(Flaw(node, "finger", entry))
    return found
