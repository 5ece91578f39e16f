"""Under test: what docs/howto/run-in-several-sites.md says of `IF` in a site that is cut off."""

import re
from pathlib import Path

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import Call
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.planner import plan
from anel.errors import AnelError
from anel.ring.ring_view import Location
from anel.simulation.ring import view_of
from anel.simulation.workloads.cql_clients import CqlClients
from anel.simulation.world import World
from tests.kit.ring import WAIT_MS, WholeRing

PAGE = Path(__file__).resolve().parents[2] / "docs/howto/run-in-several-sites.md"
SITES = ["lisbon"] * 3 + ["paris"] * 2 + ["oslo"] * 2
EVERYWHERE = {"class": "NetworkTopologyStrategy", "lisbon": 3, "paris": 2, "oslo": 2}


class Sites(WholeRing):
    """A ring in three sites, with the page's keyspace and one that spans all sites."""

    def __init__(self):
        locations = [Location(site) for site in SITES]
        view = view_of(World(0), len(SITES), locations=locations)
        super().__init__(rows=0, view=view, replication=None)
        self._cql = CqlClients(self.ring, ConsistencyLevel.LOCAL_QUORUM)
        assert self.succeeds(
            re.search(r"CREATE KEYSPACE orders_lisbon .+", PAGE.read_text())[0]
        )
        assert self.succeeds(f"CREATE KEYSPACE orders WITH replication = {EVERYWHERE}")
        for keyspace in ("orders_lisbon", "orders"):
            assert self.succeeds(f"CREATE TABLE {keyspace}.placed (id int PRIMARY KEY)")

    def succeeds(self, text):
        """Run a statement in Lisbon at the local levels; return whether it is acknowledged."""
        answers = []
        call = Call([], ConsistencyLevel.LOCAL_QUORUM, answers.append)
        call.serial_consistency = ConsistencyLevel.LOCAL_SERIAL
        plan(parse(text)[0], self._cql.door(self.ring.machines[0]), None).execute(call)
        assert self.world.run(WAIT_MS, lambda: bool(answers))
        return not isinstance(answers[0], AnelError)

    def places(self, keyspace, order):
        return self.succeeds(
            f"INSERT INTO {keyspace}.placed (id) VALUES ({order}) IF NOT EXISTS"
        )

    def cut_lisbon_off(self):
        inside, outside = self.ids[:3], self.ids[3:]
        for near in inside:
            for far in outside:
                self.world.cut(near, far)
                self.world.cut(far, near)
        is_alive = self.node(0).membership.is_alive
        assert self.world.run(WAIT_MS, lambda: not any(map(is_alive, outside)))


def test_a_site_that_is_cut_off_runs_if_only_in_its_own_keyspace():
    ring = Sites()
    assert ring.places("orders", 1)
    assert ring.places("orders_lisbon", 1)
    ring.cut_lisbon_off()
    assert not ring.places("orders", 2)
    assert ring.places("orders_lisbon", 2)


def test_the_first_if_of_a_keyspace_needs_a_majority_of_the_rings_log():
    ring = Sites()
    ring.cut_lisbon_off()
    assert ring.succeeds("INSERT INTO orders_lisbon.placed (id) VALUES (1)")
    assert not ring.places("orders_lisbon", 2)
