"""Routes by fingers as nodes tell them: figure 05-04, and nodes that do not answer."""

import json
from pathlib import Path

import pytest

from anel.env import NodeId
from anel.errors import ConfigurationError, InvalidRequest, RequestFailed
from anel.internode.messages import MessageType, pack_control
from anel.lab.modes.route_trace import StepRequest, Trace
from anel.lab.scenarios.figure_ring import FigureRing, node_of_identifier, token_of_identifier

FIGURE = json.loads((Path("tests/golden") / "chord_m5.json").read_text())
ENTRIES = json.loads((Path("tests/golden") / "chapter_extra.json").read_text())


@pytest.fixture(scope="module")
def ring() -> FigureRing:
    return FigureRing(FIGURE["nodes"], replication=3)


def traced(ring: FigureRing, start: int, key: int, bits: int = 5) -> Trace | RequestFailed:
    found: list[Trace | RequestFailed] = []
    ring.node(start).chord.tracer.trace(token_of_identifier(key), bits, found.append)
    assert ring.world.run(10_000, lambda: bool(found))
    return found[0]


def test_every_lookup_of_the_figure_takes_the_figures_way(ring: FigureRing) -> None:
    for name, way in FIGURE["all_lookups"].items():
        start, key = map(int, name.split("->"))
        trace = traced(ring, start, key)
        assert isinstance(trace, Trace)
        assert [visit.position for visit in trace.visits] == way
        assert [visit.node for visit in trace.visits] == [node_of_identifier(at) for at in way]
        assert trace.one_hop.position == way[-1]


@pytest.mark.parametrize("name", list(ENTRIES["fig05_04_entries"]))
def test_the_fingers_used_are_told(ring: FigureRing, name: str) -> None:
    way, entries = ENTRIES["fig05_04_entries"][name]
    start, key = map(int, name.split("->"))
    trace = traced(ring, start, key)
    assert isinstance(trace, Trace)
    assert [visit.position for visit in trace.visits] == way
    assert [visit.entry for visit in trace.visits[1:]] == entries


def test_other_nodes_take_time_and_the_own_one_none(ring: FigureRing) -> None:
    trace = traced(ring, 1, 26)
    assert isinstance(trace, Trace)
    assert trace.visits[0].took_us == 0
    assert all(visit.took_us > 0 for visit in trace.visits[1:])


def test_a_node_that_does_not_answer_is_named() -> None:
    ring = FigureRing(FIGURE["nodes"], replication=3)
    ring.crash(FIGURE["nodes"].index(20))
    ring.world.run(100)
    failed = traced(ring, 1, 26)
    assert isinstance(failed, Trace)
    assert [visit.position for visit in failed.visits] == [1, 18, 20]
    assert "1 -> 18 -> 20 ends there" in failed.failure
    assert "does not answer" in failed.failure


def test_a_vnode_that_is_not_there_is_told_so(ring: FigureRing) -> None:
    assert ring.node(9).chord.tracer.step(StepRequest(10, 3, 5)) is None
    assert ring.node(9).chord.tracer.step(StepRequest(9, 3, 5)) is not None


def test_identifiers_too_short_for_the_ring_are_refused(ring: FigureRing) -> None:
    with pytest.raises(ConfigurationError, match="does not end an arc"):
        ring.node(1).chord.tracer.trace(0, 3, lambda _: None)


@pytest.mark.parametrize("bits", [0, 3, 65])
def test_a_peer_that_asks_with_bits_that_do_not_fit_does_no_harm(
    ring: FigureRing, bits: int
) -> None:
    question = pack_control(MessageType.ROUTE_STEP, 1, StepRequest(1, 1, bits))
    ring.node(1).receive(NodeId(node_of_identifier(9)), question)


def test_with_all_bits_the_route_ends_at_the_owner_too(ring: FigureRing) -> None:
    trace = traced(ring, 1, 26, bits=64)
    assert isinstance(trace, Trace)
    assert trace.visits[-1].node == NodeId(node_of_identifier(28))


def test_a_route_starts_at_any_vnode() -> None:
    ring = FigureRing((1, 4, 9, 11, 14, 18, 20, 21, 28), replication=2)
    tracer, found = ring.node(4).chord.tracer, []
    tracer.trace(token_of_identifier(31), 5, found.append, start=21)
    assert ring.world.run(1_000, lambda: bool(found))
    assert [visit.position for visit in found[0].visits] == [21, 28, 1]
    with pytest.raises(InvalidRequest, match="no vnode has the identifier 22"):
        tracer.trace(0, 5, found.append, start=22)
