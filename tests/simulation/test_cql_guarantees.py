"""What Cassandra guarantees about lost messages and about time holds on a simulated ring."""

import itertools

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.internode.messages import MessageType
from anel.simulation.workloads.cql_clients import CqlClients
from tests.process.kit.evidence import by_length
from tests.simulation.test_cql_gaps import MISSED, Played, Program

SCHEMA = (
    "CREATE INDEX ON g.t (v)",
    "CREATE INDEX ON g.t (w)",
    "CREATE TABLE g.u (p int, c int, d int, v text, w set<int>, PRIMARY KEY (p, c, d))",
    "CREATE INDEX ON g.u (v)",
    "CREATE MATERIALIZED VIEW g.by_v AS SELECT * FROM g.u WHERE v IS NOT NULL AND "
    "p IS NOT NULL AND c IS NOT NULL AND d IS NOT NULL PRIMARY KEY (v, p, c, d)",
)
INDEX_READS = (
    "g.t WHERE v = 'a'",
    "g.t WHERE w CONTAINS 1 LIMIT 2",
    "g.t WHERE v = 'b' AND w CONTAINS 1 ALLOW FILTERING",
    "g.t WHERE m CONTAINS KEY 1 ALLOW FILTERING",
)
VIEW_READS = (
    "g.by_v",
    "g.by_v WHERE v = 'a'",
    "g.by_v WHERE v = 'b' LIMIT 1",
    "g.by_v WHERE v = 'a' ORDER BY p DESC",
)


class Ring(Played):
    """Three replicas without hints, of which a statement reaches only those that the test names."""

    def __init__(self, seed):
        self._deaf = []
        super().__init__(seed, 3)
        levels = ConsistencyLevel.ONE, ConsistencyLevel.QUORUM
        self._alone, self._quorum = (CqlClients(self.ring, level) for level in levels)
        self._timestamps = itertools.count(1_600_000_000_000_000)
        for statement in SCHEMA:
            self.ask(statement)
        self.world.run(3_000)

    def _prepare(self, node):
        node.hint_replay.start = lambda: None
        for kind in (*MISSED, MessageType.READ_VIEW):

            def take(peer, message, real=node.handlers[kind]):
                if node.settings.node not in self._deaf:
                    real(peer, message)

            node.handlers[kind] = take

    def ask(self, statement, nodes=(0, 1, 2), page_size=0):
        """Run a statement through the first of the nodes: at ONE if it is alone, else at QUORUM."""
        machines = self.ring.machines
        self._deaf = [machines[each].settings.node for each in range(3) if each not in nodes]
        self.clients = self._alone if len(nodes) == 1 else self._quorum
        timestamp = next(self._timestamps)
        return self.rows_through(machines[nodes[0]], None, statement, timestamp, page_size)


class FewValues(Program):
    """Draws from two values, so that reads by an index or a view find rows."""

    def cell(self):
        return self.random.choice(("'a'", "'b'", "null"))

    def writes_and_read(self):
        """Draw three writes, and a read of their table, or of one of its indexes or views."""
        random = self.random
        if random.random() < 0.3:
            updates = [f"UPDATE g.u SET v = {self.cell()} WHERE {self.key()}" for _ in range(3)]
            writes = random.sample([*updates, f"DELETE FROM g.u WHERE {self.slice()}"], 3)
            return writes, f"SELECT * FROM {random.choice(VIEW_READS)}"
        read = random.choice((self.read(), f"SELECT * FROM {random.choice(INDEX_READS)}"))
        return [self.modification() for _ in range(3)], read


@pytest.mark.sim
def test_a_quorum_read_never_returns_older_data_than_the_one_before_it():
    met_a_lone_write = 0
    for seed in range(by_length(4, 30)):
        ring, program = Ring(seed), FewValues(seed)
        for _ in range(40):
            (*common, lone), read = program.writes_and_read()
            for write in common:
                ring.ask(write)
            ring.ask(lone, nodes=(0,))
            page_size = program.random.randrange(3)
            before, first, second = (
                ring.ask(read, nodes, page_size) for nodes in ((1, 2), (0, 1), (2, 1))
            )
            assert second == first, (seed, lone, read)
            met_a_lone_write += first != before
    assert met_a_lone_write > 10


@pytest.mark.parametrize("condition", ["", "IF NOT EXISTS"])
def test_the_values_of_a_write_expire_together_in_rows_indexes_and_views(condition):
    ring = Ring(0)
    insert = f"INSERT INTO g.u (p, c, d, v, w) VALUES (0, 0, 0, 'a', {{1, 2}}) {condition}"
    ring.ask(f"{insert} USING TTL 3")
    sources = itertools.cycle(("u WHERE p = 0", "u WHERE v = 'a'", "by_v WHERE v = 'a'"))
    nodes = itertools.cycle(((0, 1), (1, 2), (2, 0), (0, 1, 2)))

    def read():
        return ring.ask(f"SELECT v, w FROM g.{next(sources)}", next(nodes))

    whole = read()
    assert [all(row.values()) for row in whole] == [True]
    # A read takes a little more than 60 ms, and lives are counted in whole seconds.
    found = [read() for _ in range(55)]
    alive = found.count(whole)
    assert found == [whole] * alive + [[]] * (55 - alive)
    assert 25 <= alive <= 50
