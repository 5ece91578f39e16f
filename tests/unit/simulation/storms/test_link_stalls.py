"""Stalls are aimed at the leader, and leave the rest of a storm as it was drawn."""

from anel.doors.resp.layout import prefix_of_tag
from anel.simulation.ring import table_of
from anel.simulation.script import Kind, Script, Step
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import ScriptedConditional
from anel.simulation.storms.link_stalls import STALLS, with_link_stalls
from anel.simulation.workloads.conditional_clients import Workload

FAULTLESS = draw_conditional_script(
    2, duration_ms=500, faults=(), workloads=(Workload.COUNT,), copies=3
)
STALLED = with_link_stalls(FAULTLESS, FAULTLESS.partitions[0].tag)


def has_stalls(script: Script) -> bool:
    return any(step.kind is Kind.PROBE for step in script.steps)


def test_what_was_drawn_before_stays() -> None:
    assert [step for step in STALLED.steps if step in FAULTLESS.steps] == list(FAULTLESS.steps)
    assert len({step.number for step in STALLED.steps}) == len(STALLED.steps)
    assert STALLED.steps[-1].at_ms < STALLED.duration_ms


def test_only_rings_with_network_faults_get_stalls() -> None:
    seeds = range(30)
    assert any(has_stalls(draw_conditional_script(seed)) for seed in seeds)
    assert not any(has_stalls(draw_conditional_script(s, faults=())) for s in seeds)


def test_clients_ask_while_two_nodes_believe_that_they_lead() -> None:
    leaders: list[int] = []

    class Watched(ScriptedConditional):
        def _probe(self, step: Step) -> None:
            super()._probe(step)
            nodes = [machine.node for machine in self.ring.machines if machine.node]
            prefix = prefix_of_tag(table_of(nodes[0]).id, self.partitions[0].tag)
            members = [node.groups.owner_of(prefix) for node in nodes]
            leaders.append(sum(each is not None and each.lead is not None for each in members))

    assert Watched(STALLED).run().complaints == []
    assert leaders.count(2) >= STALLS
