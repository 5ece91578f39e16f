"""CQL's consistency levels hold for the read before a write, and for each datacenter.

Source: CORRECTNESS 10.
"""

from functools import partial

from anel.coordinator.read_executor import ReadExecutor
from anel.data.consistency import ConsistencyLevel, Quorum
from anel.doors.cql.statements.modify import write_execution
from anel.errors import AnelError
from anel.ring.ring_view import Location
from anel.simulation.ring import view_of
from anel.simulation.storms.cql_variants import CollectionStorm, texts_of
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows
from anel.simulation.world import World
from tests.kit.ring import QUORUM, WAIT_MS, WholeRing
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.storms.cql_variants import DatacenterStorm, play_variant

LOCAL_QUORUM = ConsistencyLevel.LOCAL_QUORUM
ADD_MILK = "UPDATE shop.carts SET items = items + ['milk'] WHERE id = 1"
REMOVE_MILK = "UPDATE shop.carts SET items = items - ['milk'] WHERE id = 1"


class Carts(WholeRing):
    """Nodes in these datacenters, each of which has a replica of the table shop.carts."""

    def __init__(self, *datacenters):
        locations = [Location(each) for each in datacenters]
        super().__init__(rows=0, view=view_of(World(0), len(locations), locations=locations))
        self._cql = CqlClients(self.ring, QUORUM)
        copies = {each: datacenters.count(each) for each in datacenters}
        replication = {"class": "NetworkTopologyStrategy", **copies}
        assert self.write_cql(f"CREATE KEYSPACE shop WITH replication = {replication}")
        assert self.write_cql("CREATE TABLE shop.carts (id int PRIMARY KEY, items list<text>)")
        assert self.world.run(WAIT_MS, self.ring.has_one_schema)

    def write_cql(self, text, level=QUORUM, *, through=0, timestamp=None):
        """Return whether a statement is acknowledged."""
        return not isinstance(self._run(text, level, through, timestamp), AnelError)

    def items(self, level, *, through):
        """Return what the cart holds, or None if the read fails."""
        rows = self._run("SELECT items FROM shop.carts WHERE id = 1", level, through)
        if isinstance(rows, AnelError):
            return None
        return [item for row in decode_rows(rows) for item in texts_of(row["items"])]

    def lose(self, *indexes):
        """Kill nodes, and wait until the others have noticed."""
        for index in indexes:
            self.ring.crash(index)
        views = [machine.node.membership for machine in self.ring.living()]
        dead = [self.ids[index] for index in indexes]
        assert self.world.run(
            WAIT_MS, lambda: not any(view.is_alive(node) for view in views for node in dead)
        )

    def _run(self, text, level, through, timestamp=None):
        machine = self.ring.machines[through]
        return self.outcome(
            partial(self._cql.run, machine, text, level=level, timestamp=timestamp)
        )


def an_element_is_removed_through_a_replica_that_missed_it(_):
    town = Carts("here", "here", "here")
    town.cut((0, 2))
    assert town.write_cql(ADD_MILK)
    town.world.heal()
    assert town.items(ConsistencyLevel.ONE, through=2) == []
    assert town.write_cql(REMOVE_MILK, through=2)
    items = town.items(QUORUM, through=0)
    return [f"{item} was removed, and is read" for item in items]


def elements_removed_as_the_coordinator_has_them(patch):
    real = write_execution._read_rows

    def at_one(run, *rest):
        level = run.call.consistency
        run.call.consistency = ConsistencyLevel.ONE
        real(run, *rest)
        run.call.consistency = level

    patch.setattr(write_execution, "_read_rows", at_one)


def a_local_write_reaches_only_its_coordinator_and_the_other_datacenter(_):
    town = Carts("here", "here", "here", "there")
    town.cut((0, 1), (0, 2))
    # With a timestamp, since the probe of a write without one would fail first.
    is_acknowledged = town.write_cql(ADD_MILK, LOCAL_QUORUM, timestamp=town.node(0).clock.now())
    assert town.items(ConsistencyLevel.LOCAL_ONE, through=3) == ["milk"]
    town.lose(0, 3)
    items = town.items(LOCAL_QUORUM, through=1)
    assert items is not None
    return (
        ["a local quorum lacks an acknowledged write"] if is_acknowledged and not items else []
    )


def answers_of_one_datacenter_for_the_other(patch):
    patch.setattr(Quorum, "tally", lambda _self, nodes, _datacenter_of: len(list(nodes)))


def a_local_read_finds_only_its_coordinator_and_the_other_datacenter(_):
    town = Carts("here", "here", "here", "there")
    town.cut((0, 2), (0, 3), (1, 2), (1, 3))
    assert town.write_cql(ADD_MILK, LOCAL_QUORUM)
    town.lose(0, 1)
    assert town.items(ConsistencyLevel.LOCAL_ONE, through=3) == []
    items = town.items(LOCAL_QUORUM, through=2)
    return ["a local quorum lacks an acknowledged write"] if items == [] else []


def reads_ask_any_datacenter(patch):
    def shuffled(executor, able, _):
        executor._services.env.random.shuffle(able)
        return able

    patch.setattr(ReadExecutor, "_chosen", shuffled)


def storm(variant, seed):
    return play_variant(variant, seed).complaints


BUGS = (
    Bug(
        elements_removed_as_the_coordinator_has_them,
        an_element_is_removed_through_a_replica_that_missed_it,
        "milk was removed, and is read",
        partial(storm, CollectionStorm),
    ),
    Bug(
        answers_of_one_datacenter_for_the_other,
        a_local_write_reaches_only_its_coordinator_and_the_other_datacenter,
        "lacks an acknowledged write",
        partial(storm, DatacenterStorm),
    ),
    Bug(
        reads_ask_any_datacenter,
        a_local_read_finds_only_its_coordinator_and_the_other_datacenter,
        "lacks an acknowledged write",
        partial(storm, DatacenterStorm),
    ),
)
