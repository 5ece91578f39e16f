"""A simulated ring with nodes at the identifiers of a textbook figure, and fault injection.

    identifier i of an m-bit space    the token that ends the i-th of 2**m equal arcs
    key k                             has exactly that token; its first replica is suc(k)

So key 25 of figure 05-04 (m = 5; nodes 1 4 9 11 14 18 20 21 28) has its replicas on 28 and 1,
as in the book. Everything else is Anel's real code: nodes, stores, clocks, hints and repair.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from random import Random

from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel
from anel.env import NodeId
from anel.errors import AnelError
from anel.node.node import Node
from anel.ring.partitioner import arc_end
from anel.ring.preference_list import successor_index
from anel.ring.ring_view import Location, Member, ring_view
from anel.simulation.ring import COLUMN, PLAIN, Machine, SimulatedRing, suffix_of
from anel.simulation.world import MS, Weather, World

BITS = 5
WAIT_MS = 60_000
START_MS = 3_000  # Time for links to come up and for the nodes to learn of each other.
STEADY = Weather(delay_ms_min=0.5, delay_ms_max=0.5)
SYNC_MS = 1.0
RING_ID = b"figure of a book"


class _End(Random):
    """A fake `Random` that makes a crash lose either all unsynced changes or none."""

    def __init__(self, *, forgets: bool) -> None:
        super().__init__(0)
        self._forgets = forgets

    def randint(self, a: int, b: int) -> int:
        return a if self._forgets else b


def token_of_identifier(identifier: int, bits: int = BITS) -> int:
    """Return the token at which an identifier of an m-bit space lies."""
    assert 0 <= identifier < 1 << bits
    return arc_end(identifier, bits)


def node_of_identifier(identifier: int) -> NodeId:
    """Return the node id for an identifier. It starts with the digits that logs show."""
    return NodeId(bytes.fromhex(f"{identifier:08d}") + b"figure ring.")


class FigureRing(SimulatedRing):
    """A simulated ring whose nodes are at given identifiers of a small space.

    Args:
        identifiers: The nodes' positions, sorted.
        first_copy: Whether to use first-copy mode, in which the first live replica answers
            writes and reads alone.
    """

    def __init__(
        self, identifiers: Sequence[int], *, replication: int, first_copy: bool = False
    ) -> None:
        world = World(1)
        world.weather = STEADY
        members = tuple(
            Member(
                node_of_identifier(each),
                ("node", 7000 + each),
                Location(),
                (token_of_identifier(each),),
            )
            for each in identifiers
        )
        self.identifiers = tuple(identifiers)
        self.sync_ms: dict[int, float] = {}
        self._cuts: dict[tuple[int, int], bool] = {}
        view = ring_view(RING_ID, 1, members)
        super().__init__(
            world, len(identifiers), replication=replication, view=view, redis_groups="many"
        )
        self.start_all()
        world.run(START_MS)
        self.create_plain_table()
        if first_copy:
            self._use_first_copy()

    def _use_first_copy(self) -> None:
        answers: list[AnelError | None] = []
        self.node(self.identifiers[0]).schema.alter_keyspace(
            PLAIN, first_copy=True, done=answers.append
        )
        assert self.world.run(WAIT_MS, lambda: bool(answers))
        assert answers == [None]

        def is_known() -> bool:
            nodes = [machine.node for machine in self.machines if machine.node is not None]
            return all(
                (known := node.schema.keyspace(PLAIN)) is not None and known.first_copy
                for node in nodes
            )

        assert self.world.run(WAIT_MS, is_known)

    def _sync(self, index: int, complete: Callable[[], None]) -> None:
        self.world.schedule(int(self.sync_ms.get(index, SYNC_MS) * MS), complete)

    # ------------------------------------------------------------------ looking inside

    def machine(self, identifier: int) -> Machine:
        return self.machines[self.identifiers.index(identifier)]

    def node(self, identifier: int) -> Node:
        node = self.machine(identifier).node
        assert node is not None, f"node {identifier} is down"
        return node

    def copies(self, key: int) -> list[int]:
        """Return the replicas of a key: suc(k), its successor, and so on."""
        first = successor_index(self.identifiers, key)
        count = len(self.identifiers)
        return [self.identifiers[(first + n) % count] for n in range(self.replication)]

    def store_key(self, key: int) -> tuple[bytes, bytes]:
        """Return the partition prefix and the row suffix of a key in the store."""
        name = b"%d" % key
        table = self.plain_table(next(m.node for m in self.machines if m.node is not None))
        return mutation.prefix_of(table.id, token_of_identifier(key), name), suffix_of(name)

    def row_on(self, identifier: int, key: int) -> bytes:
        """Return a key's row from a machine's disk, whether its node is up or down."""
        prefix, suffix = self.store_key(key)
        return self.machine(identifier).store.get(prefix + suffix) or b""

    def is_synced(self, identifier: int, key: int) -> bool:
        """Return whether a machine's row for a key would survive a power loss."""
        prefix, suffix = self.store_key(key)
        held = self.machine(identifier).store.durable(prefix + suffix)
        return (held or b"") == self.row_on(identifier, key)

    def taker(self, key: int, through: int) -> int | None:
        """Return the first replica of a key that the node `through` considers reachable."""
        node = self.node(through)
        services = node.coordinator.services
        env = self.machine(through).env
        assert env is not None
        for copy in self.copies(key):
            peer = node_of_identifier(copy)
            if services.counts(peer) and (copy == through or peer in env.links):
                return copy
        return None

    def is_agreed(self) -> bool:
        """Return whether all nodes serve, no hints are pending, and all replicas are equal."""
        return (
            all(machine.serves for machine in self.machines)
            and self.hints() == 0
            and not self.differences()
        )

    def believes(self, identifier: int, other: int) -> bool:
        """Return whether the node `identifier` considers the node `other` alive."""
        return self.node(identifier).membership.is_alive(node_of_identifier(other))

    # ------------------------------------------------------------------ clients

    def write(
        self,
        key: int,
        cells: dict[str, str],
        *,
        through: int,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
        stamp_us: int | None = None,
    ) -> None:
        """Write cells of a key's row through a node, by default with the time of its clock.

        As in the chapter, and as with a driver's timestamp, no probe precedes the write.
        """
        node = self.node(through)
        now = node.coordinator.now()
        stamp = now if stamp_us is None else stamp_us
        entries = [
            row.cell(name.encode() or COLUMN, text.encode(), stamp)
            for name, text in cells.items()
        ]
        prefix, suffix = self.store_key(key)
        change = mutation.one_row(now, prefix, suffix, row.encode(entries))
        node.coordinator.write(
            self.plain_table(node), change, level, done, server_stamped=False
        )

    def read(
        self,
        key: int,
        *,
        through: int,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        """Read a key's row through a node."""
        node = self.node(through)
        prefix, suffix = self.store_key(key)
        node.coordinator.read_row(self.plain_table(node), prefix + suffix, level, done)

    def show(self, stored: bytes) -> str:
        """Format a row as its value or its columns, or as a dash if it is empty."""
        cells = row.live(row.decode(stored), self.now_ms()).cells
        texts = [
            (name.decode(), cell.value.decode()) for (name, _), cell in sorted(cells.items())
        ]
        if not texts:
            return "-"
        return " ".join(
            text if name == COLUMN.decode() else f"{name}={text}" for name, text in texts
        )

    # ------------------------------------------------------------------ faults

    def kill(self, identifier: int, *, forgets: bool) -> None:
        """Kill a node. With `forgets`, its disk loses the changes that were not synced."""
        machine = self.machine(identifier)
        chance = machine.random
        machine.random = _End(forgets=forgets)
        self.crash(machine.index)
        machine.random = chance

    def lose_disk(self, identifier: int) -> None:
        """Corrupt the disk of a stopped machine, so that its node restarts empty."""
        machine = self.machine(identifier)
        assert machine.node is None, "stop it first"
        machine.store.found_corrupt = True
        machine.store.damage = "the disk was lost"
        machine.store = machine.store.reopen(sync=partial(self._sync, machine.index))

    def cut(self, sources: Iterable[int], destinations: Iterable[int]) -> None:
        """Drop all messages from `sources` to `destinations`."""
        others = list(destinations)
        for source in sources:
            for other in others:
                if source != other:
                    self._cuts[source, other] = True
                    self.world.cut(node_of_identifier(source), node_of_identifier(other))

    def mend(self, sources: Iterable[int]) -> None:
        """Restore the links from `sources`."""
        ended = list(sources)
        for source, other in [each for each in self._cuts if each[0] in ended]:
            del self._cuts[source, other]
            self.world.cut(node_of_identifier(source), node_of_identifier(other), cut=False)

    def reaches(self, source: int, other: int) -> bool:
        """Return whether a message from `source` would reach `other` now."""
        env, peer = self.machine(source).env, node_of_identifier(other)
        if env is None or not self.machine(other).serves:
            return False
        return source == other or (peer in env.links and (source, other) not in self._cuts)
