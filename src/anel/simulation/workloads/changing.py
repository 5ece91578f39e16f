"""Simulated operators, who change a ring during faults and retry until the change is done.

    join      a new machine joins
    leave     a running machine hands over its data and is shut down
    shrink    like leave, but after all joins, and down to the replication factor
    replace   a machine dies and a new one replaces it; if that fails, it is removed
    remove    a machine dies and the others take over its ranges
    place     ALTER KEYSPACE switches between replication by datacenter and simple replication
    convert   the token layout switches between a chain and vnodes; not retried if refused

A request is repeated through any running node until it has taken effect, also during the liveness
phase. Only one machine is permanently dead at a time, because losing two could destroy acknowledged
data.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import product
from random import Random
from typing import Any

from anel.data.replication import Replication, by_datacenter, simple
from anel.errors import AnelError, RequestFailed
from anel.node.node import Node
from anel.ring.ring_view import Location
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.script import Kind, Step
from anel.simulation.world import MS

ASK_AGAIN_MS = 1_000
MACHINES_MAX = 9  # The most machines present at once.
MORE_MAX = 2  # A ring that starts larger may still grow by this many.
SPARED = 1  # Nodes to keep beyond the replication factor.
COPIES_EACH_MAX = 2  # The most replicas per datacenter; that many nodes must stay in each.
COPIES_MIN = 3  # Over all datacenters.


@dataclass(slots=True)
class Wish:
    """A pending request to take a machine out of the ring.

    Attributes:
        kind: Whether the machine leaves, is removed or is replaced.
    """

    kind: Kind
    machine: Machine


@dataclass(slots=True, eq=False)
class Alteration:
    """An ALTER KEYSPACE that has been neither decided nor refused.

    Attributes:
        through: The node whose answer is awaited; None after a failure.
    """

    keyspace: str
    replication: Replication
    through: Node | None = None


@dataclass(slots=True, eq=False)
class Conversion:
    """A change of the token layout that has been neither decided nor refused.

    Attributes:
        through: The node whose answer is awaited; None if the request must be sent again.
    """

    is_chain: bool
    through: Node | None = None


class Changing:
    """Makes the ring changes of one run.

    Args:
        copies: The replication factor; at least this many nodes stay.
        places: The locations that new nodes may have.
        may_lose: Whether machines may die permanently. False if a single replica may hold the
            only copy of an acknowledged write.

    Attributes:
        doomed: The indexes of machines that are permanently dead but still ring members.
        spared: The number of nodes to keep beyond the replication factor.
        draw_newcomer: Returns the arguments of `SimulatedRing.add` for a node that joins.
    """

    def __init__(
        self, ring: SimulatedRing, copies: int, places: Sequence[Location], *, may_lose: bool
    ) -> None:
        self._ring = ring
        self._machines_max = max(MACHINES_MAX, len(ring.machines) + MORE_MAX)
        self._copies = copies
        self._places = places
        self._may_lose = may_lose
        self.spared = SPARED
        self.draw_newcomer: Callable[[Random], dict[str, Any]] = lambda random: {
            "location": random.choice(places)
        }
        self._conversions: list[Conversion] = []
        self.doomed: dict[int, bool] = {}
        self._wishes: list[Wish] = []
        self._alterations: list[Alteration] = []
        self._shrinks: list[Random] = []  # Each chooses who leaves.

    @property
    def is_done(self) -> bool:
        """Whether no change is pending."""
        return not (self._wishes or self._alterations or self._shrinks or self._conversions)

    def play(self, step: Step, random: Random) -> str:
        """Request a step's change, and return a description for the transcript."""
        ring = self._ring
        if step.kind is Kind.JOIN:
            if len(ring.present) >= self._machines_max:
                return "skipped, because the ring has its maximum size"
            return f"node {ring.add(**self.draw_newcomer(random))} joins"
        if step.kind is Kind.SHRINK:
            self._shrinks.append(random)
            return "a node will leave once all have joined"
        staying = self._staying()
        members = [each for each in staying if each.serves and self._may_go(each, staying)]
        kind = step.kind if self._may_lose and not self.needs_every_voter else Kind.LEAVE
        is_death = kind is not Kind.LEAVE
        # A replacement keeps the number of nodes unchanged.
        needed = self._copies + self.spared - (kind is Kind.REPLACE and not self.spared)
        if len(staying) <= needed or not members or (is_death and self.doomed):
            return "nobody may go now"
        machine = random.choice(members)
        self._wishes.append(Wish(kind, machine))
        if not is_death:
            self._ask_all()
            return f"node {machine.index} is told to leave"
        ring.crash(machine.index)
        self.doomed[machine.index] = True
        if kind is Kind.REPLACE:
            location, name = machine.settings.location, machine.settings.machine
            heir = ring.add(replaces=machine.index, location=location, machine=name)
            return f"node {machine.index} dies for good, and node {heir} takes its place"
        return f"node {machine.index} dies for good, and is removed"

    @property
    def needs_every_voter(self) -> bool:
        """Whether the ring log has, or will have, too few voters to lose one.

        This happens when nodes share machines, which can leave a single voter.

        If that voter's disk were lost, only an operator could start the log again.
        """
        names = {each.settings.machine for each in self._staying()}
        return self._ring.has_few_voters() or (any(names) and len(names) < 3)

    def _may_go(self, machine: Machine, staying: Sequence[Machine]) -> bool:
        """Return whether a machine's datacenter would keep enough nodes for its replicas."""
        here = machine.settings.location.datacenter
        left = sum(each.settings.location.datacenter == here for each in staying)
        return all(each.datacenter == here for each in self._places) or left > COPIES_EACH_MAX

    def _staying(self) -> list[Machine]:
        leaving = [wish.machine for wish in self._wishes]
        return [each for each in self._ring.present if each not in leaving and _is_member(each)]

    def place(self, random: Random) -> str:
        """Change the replication of all keyspaces to one that the nodes can satisfy."""
        staying = self._staying()
        living = [machine.node for machine in staying if machine.node and machine.serves]
        if not living:
            return "skipped, because no node is up to change the replication"
        node = random.choice(living)
        wanted = random.choice(_placements(staying))
        for keyspace in node.schema.keyspaces():
            self._alterations.append(Alteration(keyspace.name, wanted))
            self._alter(self._alterations[-1], node)
        copies = (f"{count} in {name or 'any datacenter'}" for name, count in wanted.factors)
        return f"the replication changes to {', '.join(copies)}"

    def _alter(self, alteration: Alteration, through: Node) -> None:
        alteration.through = through
        done = partial(self._on_altered, alteration)
        through.schema.alter_keyspace(alteration.keyspace, alteration.replication, done=done)

    def _on_altered(self, alteration: Alteration, outcome: AnelError | None) -> None:
        if isinstance(outcome, RequestFailed):
            alteration.through = None
        elif alteration in self._alterations:
            self._alterations.remove(alteration)

    def convert(self, is_chain: bool) -> None:
        """Queue a request to change the token layout."""
        self._conversions.append(Conversion(is_chain))
        self._ask_all()

    def _on_converted(self, conversion: Conversion, outcome: AnelError | None) -> None:
        if isinstance(outcome, RequestFailed):
            conversion.through = None
        elif conversion in self._conversions:
            self._conversions.remove(conversion)

    def start(self) -> None:
        """Start repeating the pending requests once a second."""
        self._ring.world.schedule(ASK_AGAIN_MS * MS, self._beat)

    def _beat(self) -> None:
        self.start()
        self._ask_all()

    def _ask_all(self) -> None:
        living = [machine.node for machine in self._ring.living() if machine.node is not None]
        if not living:
            return
        latest = max(living, key=lambda node: node.ring.epoch)
        for newcomer in self._ring.present:
            if newcomer.node is not None and newcomer.node.refused is not None:
                self._ring.dismiss(newcomer.index)  # The node that it was to replace is gone.
        if self._shrinks and latest.ring.view.change is None:
            self._shrink()
        for alteration in list(self._alterations):
            if alteration.through not in living:
                self._alter(alteration, latest)
        for conversion in self._conversions[:1]:
            if conversion.through not in living:
                conversion.through = latest
                done = partial(self._on_converted, conversion)
                latest.change_requests.lay_out(conversion.is_chain, done)
        for wish in list(self._wishes):
            machine = wish.machine
            if not latest.ring.view.concerns(machine.settings.node):
                self._has_come_true(wish)
                continue
            if wish.kind is not Kind.REPLACE or not self._has_heir(machine):
                self._ask(wish, latest)
            if wish.kind is not Kind.LEAVE and _waits_for_only_copy(latest, machine):
                latest.ring_changes.accept_loss(_heard)

    def _shrink(self) -> None:
        staying = self._staying()
        if len(staying) + len(self._wishes) < len(self._ring.present):
            return  # Some node is still joining, or is down.
        while self._shrinks:
            random, staying = self._shrinks.pop(), self._staying()
            members = [each for each in staying if self._may_go(each, staying)]
            if members and len(staying) > self._copies:
                self._wishes.append(Wish(Kind.LEAVE, random.choice(members)))

    def _has_heir(self, dead: Machine) -> bool:
        """Return whether a present machine is about to replace a dead one."""
        return any(each.settings.replaces == dead.settings.node for each in self._ring.present)

    def _has_come_true(self, wish: Wish) -> None:
        machine = wish.machine
        is_death = wish.kind is not Kind.LEAVE
        if is_death or machine.is_gone:
            self._wishes.remove(wish)
        if is_death:
            self.doomed.pop(machine.index)
            self._ring.dismiss(machine.index)

    def _ask(self, wish: Wish, through: Node) -> None:
        view = through.ring.view
        members = view.members if view.change is None else view.change.members
        own = wish.machine.settings.node
        if not any(member.node == own and member.tokens for member in members):
            return  # It is already leaving.
        ask: Callable[[bytes, Callable[[AnelError | None], None]], None]
        ask = (
            through.change_requests.leave
            if wish.kind is Kind.LEAVE
            else through.change_requests.remove
        )
        ask(wish.machine.settings.node, _heard)


def _waits_for_only_copy(node: Node, lost: Machine) -> bool:
    """Return whether a change waits only for `lost`, a datacenter's only replica.

    A write at LOCAL_QUORUM may exist only there, so the ring waits for its operator. The
    clients of these runs use QUORUM, so they must lose nothing when the operator accepts the
    loss.
    """
    view, datacenter = node.ring.view, lost.settings.location.datacenter
    dead = [each.node for each in view.members if not node.membership.is_alive(each.node)]
    if view.change is None or view.change.lost or dead != [lost.settings.node]:
        return False
    return any((datacenter, 1) in each.replication.factors for each in node.schema.keyspaces())


def _placements(staying: Sequence[Machine]) -> list[Replication]:
    """List the replication settings that the remaining nodes can satisfy."""
    nodes = Counter(machine.settings.location.datacenter for machine in staying)
    one, *others = nodes
    counts = range(1, COPIES_EACH_MAX + 1)
    return [simple(COPIES_MIN)] + [
        by_datacenter({one: here, other: there})
        for other in others
        for here, there in product(counts, counts)
        if here <= nodes[one] and there <= nodes[other] and here + there >= COPIES_MIN
    ]


def _is_member(machine: Machine) -> bool:
    """Return whether a machine owns ranges, according to its own view."""
    if machine.node is None or not machine.node.ring.is_formed:
        return False
    member = machine.node.ring.view.member(machine.settings.node)
    return member is not None and bool(member.tokens)


def _heard(_: AnelError | None) -> None:
    """Ignore the answer: progress is read from the ring's view."""
