"""No verdict is "well" while clients fail, and every verdict is a minute after the last fault.

`python -m tools.soak health --seeds 500` plays more.
"""

import pytest

from anel.coordinator.disk_wait import DiskWait
from anel.membership.endpoint import Standing
from anel.membership.links import Links
from anel.node.health import causes, detour
from tests.simulation.storms.health_storm import health_storm

pytestmark = pytest.mark.sim

KNOWN_CAUSES = (causes.wrong_clocks, causes.log_without_majority, causes.lack_of_space)
SEEDS = (
    0,
    1,
    5,
    17,
)  # In 5 a node starts amid an outage, and in 17 one cannot finish its start.


@pytest.mark.parametrize("seed", SEEDS)
def test_verdicts_follow_what_clients_meet(seed):
    assert health_storm(seed).run().complaints == []


def has_nothing_to_do(node):
    """A status without measurements: all nodes are up, and no known cause applies."""
    members = node.membership.endpoints()
    evidence = causes.Evidence(node, members, {}, (), ())
    are_up = all(
        it.standing is Standing.ALIVE and not it.states.get("recovering") for it in members
    )
    return are_up and not any(list(cause(evidence)) for cause in KNOWN_CAUSES)


def status_without_measurements(storm, _patch):
    storm.verdicts.is_well = has_nothing_to_do


def lost_probes_are_never_forgotten(_storm, patch):
    patch.setattr(Links, "answered", lambda *_: None)


def waits_for_the_disk_have_no_deadline(_storm, patch):
    patch.setattr(DiskWait, "on_deadline", lambda _: None)


def a_degraded_node_asks_nobody(_storm, patch):
    def review(self):
        self.reason = "it is degraded" if self._own_handicap() else ""

    patch.setattr(detour.Detour, "review", review)


@pytest.mark.parametrize(
    ("bug", "seed", "complaint"),
    [
        (status_without_measurements, 0, "calls the ring well"),
        (lost_probes_are_never_forgotten, 0, "a minute after the last fault"),
        (waits_for_the_disk_have_no_deadline, 0, "got no answer"),
        (a_degraded_node_asks_nobody, 0, "all nodes send their clients away"),
    ],
)
def test_a_planted_bug_is_caught(bug, seed, complaint, monkeypatch):
    def is_caught(each):
        storm = health_storm(each)
        bug(storm, monkeypatch)
        return complaint in "\n".join(storm.run().complaints)

    assert any(map(is_caught, range(seed, seed + 40)))
