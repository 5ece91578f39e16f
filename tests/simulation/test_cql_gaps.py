"""A ring whose every write misses some replica answers as a single node does.

One random program of CQL runs twice: on one node, and on a ring of three where each write
reaches a quorum only, each read asks another one, and no hint is ever handed over. Every row
that a replica lacks, and every tombstone, has to be made up for by the others' answers.

`ANEL_SEED=7 pytest tests/simulation/test_cql_gaps.py` plays one program.
"""

import logging
import os
from collections.abc import Callable, Iterator
from random import Random

import pytest

from anel.coordinator.one_partition.stored import PartitionRead
from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import Outcome, Rows
from anel.env import NodeId
from anel.internode.messages import MessageType
from anel.node.node import Node
from anel.simulation.ring import Parts, SimulatedRing
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows
from anel.simulation.world import World
from tests.process.kit.evidence import by_length

MISSED = (
    MessageType.MUTATE,
    MessageType.MOVE,
    MessageType.READ_ROW,
    MessageType.READ_PAGE,
    MessageType.READ_INDEX,
)
Take = Callable[[NodeId, bytes], None]

SEEDS = by_length(10, 30)
STATEMENTS = 40
QUORUM = ConsistencyLevel.QUORUM
ANSWER_MS = 3_000
SETTLE_MS = 60  # Replicas that are not cut off have taken the write by then.
TABLE = """CREATE TABLE g.t (p int, c int, d int, s text static, v text, w set<int>,
    m map<int, text>, f frozen<list<int>>, PRIMARY KEY (p, c, d)) WITH CLUSTERING ORDER BY
    (c ASC, d DESC)"""


class Program:
    """Draws statements; those that write come with a client's timestamp."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self._values = 0

    def key(self) -> str:
        random = self.random
        return f"p = {random.randrange(2)} AND c = {random.randrange(4)} AND d = {self.d()}"

    def d(self) -> int:
        return self.random.randrange(2)

    def slice(self) -> str:
        """Draw a part of one partition."""
        random = self.random
        p, low, high = random.randrange(2), random.randrange(4), random.randrange(4)
        low, high = min(low, high), max(low, high)
        return random.choice(
            (
                f"p = {p}",
                f"p = {p} AND c = {low}",
                f"p = {p} AND c >= {low}",
                f"p = {p} AND c < {high}",
                f"p = {p} AND c > {low} AND c <= {high}",
                f"p = {p} AND c = {low} AND d <= {self.d()}",
                f"p = {p} AND (c, d) > ({low}, {self.d()})",
            )
        )

    def cell(self) -> str:
        self._values += 1
        return self.random.choice((f"'v{self._values}'", f"'v{self._values}'", "null"))

    def assignment(self) -> str:
        random, element = self.random, self.random.randrange(3)
        return random.choice(
            (
                f"v = {self.cell()}",
                f"w = {{{element}}}",
                f"w = w + {{{element}}}",
                f"w = w - {{{element}}}",
                f"m[{element}] = {self.cell()}",
                f"m = {{{element}: 'x'}}",
                f"m = m - {{{element}}}",
                f"f = [{element}]",
                "w = null",
            )
        )

    def modification(self) -> str:
        random = self.random
        key = self.key()
        p = key[4]
        draw = random.randrange(12)
        if draw < 3:
            values = key.replace("AND", ",").replace(" ", "")
            c, d = values.split(",")[1][2:], values.split(",")[2][2:]
            return (
                f"INSERT INTO g.t (p, c, d, s, v, w) VALUES ({p}, {c}, {d}, {self.cell()}, "
                f"{self.cell()}, {{{random.randrange(3)}}})"
            )
        if draw == 3:
            return f"UPDATE g.t SET s = {self.cell()} WHERE p = {p}"
        if draw < 7:
            return f"UPDATE g.t SET {self.assignment()} WHERE {key}"
        if draw == 7:
            what = random.choice(("v", "w", "m", "m[1]", "w[1]", "f"))
            return f"DELETE {what} FROM g.t WHERE {key}"
        where = {8: f"FROM g.t WHERE {key}", 9: f"s FROM g.t WHERE p = {p}"}
        return f"DELETE {where.get(draw) or f'FROM g.t WHERE {self.slice()}'}"

    def write(self) -> str:
        if self.random.random() < 0.2:
            # A logged one would wait for the silent node, should it be asked to keep it.
            parts = "; ".join(self.modification() for _ in range(self.random.randint(2, 5)))
            return f"BEGIN UNLOGGED BATCH {parts}; APPLY BATCH"
        return self.modification()

    def read(self) -> str:
        random = self.random
        if random.random() < 0.15:
            return random.choice(
                (
                    "SELECT * FROM g.t",
                    "SELECT DISTINCT p, s FROM g.t",
                    "SELECT p, c, d, v FROM g.t PER PARTITION LIMIT 1",
                    "SELECT count(*), max(c) FROM g.t",
                )
            )
        order = random.choice(("", " ORDER BY c ASC", " ORDER BY c DESC", " ORDER BY c DESC"))
        limit = random.choice(("", "", " LIMIT 1", " LIMIT 3", " PER PARTITION LIMIT 2"))
        columns = random.choice(("*", "*", "p, c, d, v, writetime(v)", "s", "c, d, w, m"))
        return f"SELECT {columns} FROM g.t WHERE {self.slice()}{order}{limit}"


class Played:
    """A ring that a program runs on."""

    def __init__(self, seed: int, count: int) -> None:
        self.world = World(seed)
        self._gap: NodeId | None = None
        parts = Parts(prepare=self._prepare)
        self.ring = SimulatedRing(self.world, count, replication=count, parts=parts)
        self.ring.anti_entropy = False
        self.random = Random(seed ^ 0x6A9)
        for index in range(count):
            self.ring.start(index)
        self.world.run(3_000)
        self.clients = CqlClients(self.ring, QUORUM)
        replication = f"{{'class': 'SimpleStrategy', 'replication_factor': {count}}}"
        self.rows(f"CREATE KEYSPACE g WITH replication = {replication}")
        self.rows(TABLE)

    def rows(self, statement: str, timestamp: int | None = None, page_size: int = 0) -> object:
        """Run a statement while some replica cannot be reached; give its rows."""
        machine = self.random.choice(self.ring.machines)
        others = [each for each in self.ring.machines if each is not machine]
        gap = self.random.choice(others) if others and timestamp is not None else None
        return self.rows_through(machine, gap, statement, timestamp, page_size)

    def rows_through(self, machine, gap, statement, timestamp, page_size=0) -> object:
        """Run a statement at a machine, while the machine `gap` cannot be reached."""
        state: bytes | None = None
        found: list[object] = []
        while True:
            self._gap = None if gap is None else gap.settings.node
            answers: list[Outcome] = []
            self.clients.run(
                machine,
                statement,
                answers.append,
                page_size=page_size,
                paging_state=state,
                timestamp=timestamp,
            )
            assert self.world.run(ANSWER_MS, lambda answers=answers: bool(answers)), statement  # type: ignore[misc]
            self.world.run(SETTLE_MS)
            self._gap = None
            (outcome,) = answers
            if not isinstance(outcome, Rows):
                return f"{type(outcome).__name__} {outcome}"
            found += decode_rows(outcome)
            state = outcome.paging_state
            if state is None:
                return found

    def _prepare(self, node: Node) -> None:
        """Let a node miss requests at times; what it missed only reads bring."""
        node.hint_replay.start = lambda: None  # type: ignore[method-assign]
        for kind in MISSED:
            real = node.handlers[kind]

            def take(peer: NodeId, message: bytes, real: Take = real) -> None:
                if self._gap != node.settings.node:
                    real(peer, message)

            node.handlers[kind] = take


def play(seed: int) -> list[str]:
    """Play one program on both; tell where they differ."""
    program = Program(seed)
    random = Random(seed ^ 0x51)
    alone, ring = Played(seed, 1), Played(seed, 3)
    history = []
    base = random.choice((1_000, -50, 1_600_000_000_000_000))
    for _ in range(STATEMENTS):
        if random.random() < 0.6:
            statement, timestamp = program.write(), base + random.randrange(8)
            page_size = 0
        else:
            statement, timestamp, page_size = program.read(), 0, random.choice((0, 1, 2))
        history.append(f"{statement} @{timestamp}")
        expected = alone.rows(statement, timestamp, page_size)
        found = ring.rows(statement, timestamp, page_size)
        if expected != found:
            return [*history, f"alone {expected}", f"ring  {found}"]
    return []


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def test_a_ring_of_replicas_with_gaps_answers_as_one_node() -> None:
    chosen = os.environ.get("ANEL_SEED")
    for seed in [int(chosen)] if chosen else range(SEEDS):
        differs = play(seed)
        assert not differs, f"seed {seed}:\n" + "\n".join(differs)


def read_backward_after_a_missed_deletion() -> object:
    played = Played(0, 3)
    first, second, stale = played.ring.machines
    played.rows_through(stale, first, "INSERT INTO g.t (p, c, d) VALUES (0, 1, 0)", 1)
    played.rows_through(first, stale, "DELETE FROM g.t WHERE p = 0 AND c >= 1", 2)
    return played.rows_through(
        stale, second, "SELECT c FROM g.t WHERE p = 0 ORDER BY c DESC", 0
    )


def test_a_row_stays_deleted_when_it_is_read_backward_through_a_stale_replica() -> None:
    assert read_backward_after_a_missed_deletion() == []


def test_a_replica_that_says_nothing_of_a_slice_without_rows_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Reading backward, such a replica kept its tombstones."""
    real = PartitionRead._add_tombstones

    def add(read: PartitionRead, start: bytes, end: bytes, *, is_cut: bool) -> None:
        if read._rows or not read._request.backward:
            real(read, start, end, is_cut=is_cut)

    monkeypatch.setattr(PartitionRead, "_add_tombstones", add)
    assert read_backward_after_a_missed_deletion() == [{"c": (1).to_bytes(4, "big")}]
