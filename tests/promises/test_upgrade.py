"""Every kind of data that 95f00597 had outlasts an upgrade, node by node, while it is written."""

import subprocess
import sys
from contextlib import ExitStack, contextmanager

import pytest

from tests.process.live_ring import PATIENT_NODES
from tests.process.up_process import REAL, WITH_US, environment
from tests.promises.old_release import sources
from tests.promises.ring import Ring, Survival
from tests.promises.sample import samples


@contextmanager
def node_of_this_release(ring, node):
    settings = ring.data / f"node{node}" / "anel.toml"
    command = [sys.executable, "-c", WITH_US + REAL, "node", "--config", str(settings)]
    with subprocess.Popen(command, env=environment() | PATIENT_NODES) as process:
        try:
            yield
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def steps(tmp_path_factory):
    """What survived the upgrade of each node."""
    folder, chosen, steps = tmp_path_factory.mktemp("ring"), samples("upgrade"), []
    with Ring(folder / "data", 3, sources=sources(folder)) as ring, ExitStack() as upgraded:
        ring.write(chosen)
        for node in ring.members:
            before = ring.read(chosen)
            assert "problems" not in ring.status(node), "this node is not of the old release"
            ring.anel("stop", node)
            upgraded.enter_context(node_of_this_release(ring, node))
            ring.settle()
            steps.append(Survival(before, ring.read_everywhere(chosen)))
            ring.change(chosen, node=1)  # A node of the old release, then one of this release.
    return steps


@pytest.mark.promise("upgrade")
def test_it_survives_a_rolling_upgrade(steps, sample):
    for step in steps:
        step.check(sample)
