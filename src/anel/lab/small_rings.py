"""A few whole nodes to ask, imagined or real: one way for an experiment to use either.

    ImaginedRing   `anel.simulation.ring`; time passes while an answer is waited for
    RealRing       `anel.testing.local_ring`: real TCP on loopback, real disks, real clocks
    write, read    an ordinary operation at a level, for `ask`
    decide, learn  a conditional write that sets a row, and a read at SERIAL

Requests go to a node's coordinator, past its doors.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Protocol, TypeVar

from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.schema import REDIS
from anel.data.token import murmur3_token
from anel.env import NodeId
from anel.errors import AnelError
from anel.node.node import Node
from anel.programs.program import Language, Moment, Outcome, Program
from anel.simulation.ring import (
    COLUMN,
    Parts,
    SimulatedRing,
    suffix_of,
    table_of,
    value_of,
    view_of,
)
from anel.simulation.world import SimEnv, World
from anel.testing.local_ring import LocalRing

T = TypeVar("T")
Begin = Callable[[Node, Callable[[T], None]], None]
ANSWER_MS = 10_000  # Above every timeout.
VNODES = 16
SERIAL = ConsistencyLevel.SERIAL
QUORUM = ConsistencyLevel.QUORUM


class SmallRing(Protocol):
    """What an experiment may do with a ring."""

    @property
    def size(self) -> int:
        """How many nodes."""

    def ask(self, index: int, begin: Begin[T]) -> T:
        """Ask a node, and wait for the answer."""

    def split(self, groups: Sequence[Sequence[int]]) -> None:
        """Let groups of nodes exchange nothing; return when all have noticed."""

    def heal(self) -> None:
        """Let all exchange everything; return when all copies are equal."""

    def replicas(self, key: bytes) -> list[int]:
        """List the nodes that hold a key, the first copy first."""


class CountingWorld(World):
    """A world that counts messages by their type, and by who gets them.

    Attributes:
        by_kind: Messages sent of each type.
        by_receiver: Of the types in `watched`, by receiver.
        watched: Types.
    """

    def __init__(self, seed: int, watched: Iterable[int] = ()) -> None:
        super().__init__(seed)
        self.by_kind: Counter[int] = Counter()
        self.by_receiver: Counter[NodeId] = Counter()
        self.watched = frozenset(watched)

    def transmit(self, source: SimEnv, peer: NodeId, message: bytes) -> None:
        """Count and send."""
        kind = message[0]
        self.by_kind[kind] += 1
        if kind in self.watched:
            self.by_receiver[peer] += 1
        super().transmit(source, peer, message)


class ImaginedRing:
    """Whole nodes in the imagined world.

    Args:
        size: How many.
        seed: Of all chance.
        replication: Copies of each row.
        watched: Message types to count by receiver.
    """

    def __init__(
        self, size: int, seed: int, replication: int = 3, watched: Iterable[int] = ()
    ) -> None:
        self.world = CountingWorld(seed, watched)
        self.world.has_old_links = True
        self.ring = SimulatedRing(
            self.world,
            size,
            replication=replication,
            parts=Parts(prepare=_register),
            view=view_of(self.world, size, VNODES),
            agreement="rounds",  # Experiments count messages, and heartbeats would drown them.
        )
        self.ring.start_all()
        self.world.run(3000)

    @property
    def size(self) -> int:
        """How many nodes."""
        return len(self.ring.machines)

    def ask(self, index: int, begin: Begin[T]) -> T:
        """Ask a node, and let time pass until it answers."""
        answers: list[T] = []
        node = self.ring.machines[index].node
        assert node is not None
        begin(node, answers.append)
        while not answers:
            assert self.world.run(ANSWER_MS, lambda: bool(answers)), "never answered"
        return answers[0]

    def split(self, groups: Sequence[Sequence[int]]) -> None:
        """Cut groups off from one another, and wait until all have noticed."""
        ids = [machine.settings.node for machine in self.ring.machines]
        for one, other in _across(groups):
            self.world.cut(ids[one], ids[other])
        assert self.world.run(60_000, lambda: _has_noticed(self._nodes(), ids, groups))

    def heal(self) -> None:
        """Mend every link, and wait until no copy differs."""
        self.world.heal()
        self.world.run(60_000)
        assert self.world.run(300_000, lambda: not self.ring.differences())

    def replicas(self, key: bytes) -> list[int]:
        """List the nodes that hold a key."""
        return [machine.index for machine in self.ring.replicas(key)]

    def _nodes(self) -> list[Node]:
        nodes = [machine.node for machine in self.ring.machines]
        return [node for node in nodes if node is not None]


class RealRing:
    """Whole nodes in this process, over TCP. Stop it when done.

    Args:
        size: How many.
        replication: Copies of each row.
    """

    def __init__(self, size: int, replication: int = 3) -> None:
        self.ring = LocalRing(size, replication=replication)
        for node in self.ring.nodes:
            self.ring.ask(node.index, _register_then)

    @property
    def size(self) -> int:
        """How many nodes."""
        return len(self.ring.nodes)

    def ask(self, index: int, begin: Begin[T]) -> T:
        """Ask a node, and wait."""
        return self.ring.ask(index, begin)

    def split(self, groups: Sequence[Sequence[int]]) -> None:
        """Cut groups off from one another, and wait until all have noticed."""
        self.ring.partition(*groups)
        ids = [node.id for node in self.ring.nodes]
        assert self.ring.until(lambda: _has_noticed(self._nodes(), ids, groups), 50)

    def heal(self) -> None:
        """Mend every link, and wait until all see all alive and no hint waits."""
        self.ring.heal()
        everyone = [range(self.size)]
        ids = [node.id for node in self.ring.nodes]
        assert self.ring.until(
            lambda: (
                _has_noticed(self._nodes(), ids, everyone)
                and not any(node.hints.count for node in self._nodes())
            ),
            50,
        )

    def replicas(self, key: bytes) -> list[int]:
        """List the nodes that hold a key."""
        ids = [node.id for node in self.ring.nodes]

        def begin(node: Node, done: Callable[[list[NodeId]], None]) -> None:
            done(_of(node, key))

        return [ids.index(node) for node in self.ring.ask(0, begin)]

    def stop(self) -> None:
        """Stop all nodes and remove their data."""
        self.ring.stop()

    def _nodes(self) -> list[Node]:
        return [node.server.node for node in self.ring.nodes]


def write(key: bytes, value: bytes, level: ConsistencyLevel) -> Begin[AnelError | None]:
    """Make the asking of an ordinary write; its answer is None, or why not."""

    def begin(node: Node, done: Callable[[AnelError | None], None]) -> None:
        now = node.coordinator.now()
        entry = row.encode([row.cell(COLUMN, value, now)])
        change = mutation.one_row(now, _prefix(node, key), suffix_of(key), entry)
        node.coordinator.write(table_of(node), change, level, done, server_stamped=True)

    return begin


def read(key: bytes, level: ConsistencyLevel) -> Begin[bytes | AnelError | None]:
    """Make the asking of an ordinary read."""

    def begin(node: Node, done: Callable[[bytes | AnelError | None], None]) -> None:
        def took(outcome: bytes | AnelError) -> None:
            is_row = isinstance(outcome, bytes)
            done(value_of(outcome, node.coordinator.now_ms()) if is_row else outcome)  # type: ignore[arg-type]

        store_key = _prefix(node, key) + suffix_of(key)
        node.coordinator.read_row(table_of(node), store_key, level, took)

    return begin


def decide(key: bytes, value: bytes) -> Begin[AnelError | None]:
    """Make the asking of a conditional write that sets a row by a round of Paxos."""

    def begin(node: Node, done: Callable[[AnelError | None], None]) -> None:
        _run(
            node, key, value, lambda answer: done(None if isinstance(answer, bytes) else answer)
        )

    return begin


def learn(key: bytes) -> Begin[bytes | AnelError | None]:
    """Make the asking of a read at SERIAL."""

    def begin(node: Node, done: Callable[[bytes | AnelError | None], None]) -> None:
        _run(node, key, b"", lambda answer: done(answer or None))

    return begin


def _run(
    node: Node, key: bytes, value: bytes, done: Callable[[bytes | AnelError], None]
) -> None:
    suffixes, writes = (suffix_of(key),), bool(value)
    program = Program(Language.RESP, _prefix(node, key), suffixes, value, writes)
    node.programs.run(table_of(node), program, SERIAL, QUORUM, done)


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate this module's language: set the row to the payload, or give it where empty."""
    [(suffix, held)] = rows.items()
    if not payload:
        return Outcome(value_of(held, moment.now_ms) or b"")
    return Outcome(b"", ((suffix, row.encode([row.cell(COLUMN, payload, moment.timestamp)])),))


def _register(node: Node) -> None:
    node.programs.register_evaluator(Language.RESP, evaluate)


def _register_then(node: Node, done: Callable[[None], None]) -> None:
    _register(node)
    done(None)


def _prefix(node: Node, key: bytes) -> bytes:
    return mutation.prefix_of(table_of(node).id, murmur3_token(key), key)


def _of(node: Node, key: bytes) -> list[NodeId]:
    keyspace = node.schema.keyspace(REDIS)
    assert keyspace is not None
    return list(node.ring.replicas(murmur3_token(key), keyspace.replication_factor))


def _across(groups: Sequence[Sequence[int]]) -> list[tuple[int, int]]:
    return [
        (one, other)
        for group in groups
        for one in group
        for rest in groups
        if rest is not group
        for other in rest
    ]


def _has_noticed(
    nodes: Sequence[Node], ids: Sequence[NodeId], groups: Sequence[Sequence[int]]
) -> bool:
    """Tell whether every node holds exactly those of its own group alive."""
    return all(
        nodes[one].membership.is_alive(ids[other]) == (other in group)
        for group in groups
        for one in group
        for other in range(len(ids))
        if other != one
    )
