"""Traces: bounded, with steps in order."""

import msgspec
import pytest

from anel.doors.cql.door import CqlDoor
from anel.doors.cql.functions.context import Context
from anel.doors.cql.tracing import Traces
from anel.limits import CQL_TRACE_EVENTS_MAX, CQL_TRACE_TEXT_CHARS_MAX, CQL_TRACES_MAX
from tests.unit.doors.cql.fake_node import FakeNode


def make(node: FakeNode | None = None) -> Traces:
    node = node or FakeNode()
    facts = node.self_facts()
    return Traces(node.now, Context(node, facts.node), facts.address, node.share_trace)


def test_the_last_traces_are_kept() -> None:
    traces = make()
    for number in range(CQL_TRACES_MAX + 5):
        traces.begin("127.0.0.1", "QUERY", str(number), {}, "")
    kept = [trace.request for trace in traces]
    assert kept[0] == "5"
    assert len(kept) == CQL_TRACES_MAX
    traces.clear()
    assert list(traces) == []


def test_steps_have_ids_of_their_own_and_are_bounded() -> None:
    node = FakeNode()
    tracer = make(node).begin("127.0.0.1", "QUERY", "x", {}, "")
    for number in range(CQL_TRACE_EVENTS_MAX + 5):
        tracer.event(str(number))
    tracer.end()
    node.traces_arrived()
    trace = tracer.trace
    assert len(trace.events) == CQL_TRACE_EVENTS_MAX
    assert len({trace.id, *(event.id for event in trace.events)}) == CQL_TRACE_EVENTS_MAX + 1
    elapsed = [event.elapsed_us for event in trace.events]
    assert elapsed == sorted(elapsed)
    assert trace.duration_us is not None


def test_a_finished_trace_is_known_to_other_nodes_too() -> None:
    node, other = FakeNode(), FakeNode()
    here, there = CqlDoor(node), CqlDoor(other)
    tracer = here.traces.begin("127.0.0.1", "QUERY", "x", {"query": "x" * 5000}, "")
    tracer.event("step")
    assert node.shared == []
    tracer.end()
    node.traces_arrived()
    for shared in node.shared:
        other.when_trace_came[0](shared)
    assert list(there.traces) == list(here.traces) == [tracer.trace]
    assert len(tracer.trace.parameters["query"]) == CQL_TRACE_TEXT_CHARS_MAX


def test_no_node_tells_a_duration_before_all_have_the_steps() -> None:
    node, first, second = FakeNode(), FakeNode(), FakeNode()
    doors = [CqlDoor(each) for each in (node, first, second)]
    doors[0].traces.begin("127.0.0.1", "QUERY", "x", {}, "").end()
    durations = [[trace.duration_us for trace in door.traces] for door in doors]
    assert durations == [[None], [], []]
    for other in (first, second):
        other.when_trace_came[0](node.shared[0])
        told = [(trace.duration_us, len(trace.events)) for trace in doors[1].traces]
        assert told == [(None, 1)]
    node.traces_arrived()
    first.when_trace_came[0](node.shared[1])
    told = [(trace.duration_us is None, len(trace.events)) for trace in doors[1].traces]
    assert told == [(False, 1)]
    assert [len(trace.events) for trace in doors[2].traces] == [1]


def test_what_is_no_trace_is_refused() -> None:
    with pytest.raises(msgspec.DecodeError):
        make().take(b"rubbish")
