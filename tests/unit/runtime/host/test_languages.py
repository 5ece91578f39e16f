"""Every node knows the languages of all doors, and imports them only when it needs them."""

import subprocess
import sys

from anel.programs.program import Language
from anel.registry import DOORS, load
from anel.simulation.ring import SimulatedRing
from anel.simulation.world import World


def test_every_registered_evaluator_exists() -> None:
    for door in DOORS.values():
        assert all(callable(load(place)) for place in door.evaluators.values())


def test_registering_the_languages_does_not_import_their_evaluators() -> None:
    code = (
        "import sys; from anel.runtime.host.languages import teach; teach(lambda *_: None); "
        "print(*sys.modules)"
    )
    modules = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "anel.registry" in modules
    assert not [name for name in modules if name.startswith("anel.doors.cql")]


def test_simulated_nodes_know_them_before_they_serve() -> None:
    ring = SimulatedRing(World(1), 1, replication=1)
    ring.start(0)
    node = ring.machines[0].node
    assert node is not None
    wanted = {Language.RESP, Language.CQL, Language.RESTORE, Language.FILES}
    assert node.programs.languages >= wanted
