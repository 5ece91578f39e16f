"""Every node knows the languages of all doors."""

from anel.doors.cql.conditional import evaluator as cql
from anel.doors.http.files import naming
from anel.doors.resp.programs import evaluator as resp
from anel.programs import restore as absent_rows
from anel.programs.program import Language
from anel.runtime.host.languages import teach
from anel.simulation.ring import SimulatedRing
from anel.simulation.world import World


def test_a_node_is_taught_the_languages_of_all_doors() -> None:
    known: dict[Language, object] = {}
    teach(known.__setitem__)
    assert known == {
        Language.RESP: resp.evaluate,
        Language.CQL: cql.evaluate,
        Language.RESTORE: absent_rows.evaluate,
        Language.FILES: naming.evaluate,
    }


def test_simulated_nodes_know_them_before_they_serve() -> None:
    ring = SimulatedRing(World(1), 1, replication=1)
    ring.start(0)
    node = ring.machines[0].node
    assert node is not None
    assert node.programs.languages >= {Language.RESP, Language.CQL}
