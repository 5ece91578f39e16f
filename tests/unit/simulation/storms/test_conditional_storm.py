"""A run of conditional writes is judged, counted, told, and never ends without an answer."""

from anel.node.node import Node
from anel.simulation.checkers.sequential import CompareAndSet, Get, Put
from anel.simulation.ring import Parts
from anel.simulation.script import draw_script
from anel.simulation.storms.conditional_script import (
    CQL,
    WORKLOADS,
    ConditionalScript,
    draw_conditional_script,
)
from anel.simulation.storms.conditional_storm import (
    ConditionalVerdict,
    ScriptedConditional,
    any_scripted,
)
from anel.simulation.transcript import transcript
from anel.simulation.workloads.conditional_clients import Workload


def calm(*workloads: Workload) -> ConditionalScript:
    return draw_conditional_script(1, duration_ms=500, faults=(), workloads=workloads)


def test_a_calm_run_is_good_and_everything_is_answered() -> None:
    verdict = any_scripted(calm(*WORKLOADS, *CQL)).run()
    assert verdict.complaints == []
    assert isinstance(verdict, ConditionalVerdict)
    assert verdict.counts["no answer"] == 0
    assert verdict.counts["answered"] == verdict.acknowledged + verdict.reads
    assert verdict.counts["answered"] > 0


def test_a_lock_is_released_only_by_its_holder() -> None:
    run = any_scripted(calm(Workload.REGISTER))
    assert isinstance(run, ScriptedConditional)
    run.ring.start_all()
    answers = []
    for action in (
        Put(b"a"),
        CompareAndSet(b"b", None),
        Get(),
        CompareAndSet(b"a", None),
        Get(),
    ):
        request = run.asked.ask(run.ring.machines[0], run.partitions[0], action)
        run.world.run(2_000)
        answers.append(request.answer)
    assert answers == [None, False, b"a", True, None]


def test_a_script_says_of_which_kind_its_run_is() -> None:
    assert isinstance(any_scripted(calm(Workload.COUNT)), ScriptedConditional)
    assert not isinstance(any_scripted(draw_script(1)), ScriptedConditional)


def test_a_request_that_is_never_answered_is_complained_of() -> None:
    def silence(node: Node) -> None:
        node.groups.run = lambda *_: True  # type: ignore[method-assign]

    run = any_scripted(calm(Workload.COUNT), parts=Parts(prepare=silence))
    assert "after the liveness phase" in " ".join(run.run().complaints)


def test_what_a_node_raises_is_a_complaint_with_counts() -> None:
    def broken(node: Node) -> None:
        node.groups.run = lambda *_: 1 / 0  # type: ignore[assignment]

    run = any_scripted(calm(Workload.COUNT), parts=Parts(prepare=broken))
    verdict = run.run()
    assert "ZeroDivisionError" in verdict.complaints[0]
    assert isinstance(verdict, ConditionalVerdict)


def test_the_transcript_tells_what_clients_asked_and_heard() -> None:
    run = any_scripted(calm(Workload.COUNT))
    told = transcript(run, run.run())
    assert "client at node" in told
    assert "Add(amount=1): 1 after" in told
