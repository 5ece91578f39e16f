"""Small rings of whole nodes for experiments, and the experiments cap and scale on them."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.errors import OutcomeUnknown, Unavailable
from anel.internode.messages import MessageType
from anel.lab.experiment import Bench, Findings
from anel.lab.experiments.dynamo import cap, scale
from anel.lab.small_rings import (
    ImaginedRing,
    SmallRing,
    _across,
    decide,
    evaluate,
    learn,
    read,
    write,
)
from anel.programs.program import Moment

ONE, QUORUM = ConsistencyLevel.ONE, ConsistencyLevel.QUORUM


@pytest.fixture(scope="module")
def ring() -> SmallRing:
    return ImaginedRing(5, 3)


def test_what_is_written_or_decided_is_read_through_any_node(ring: SmallRing) -> None:
    assert ring.ask(0, write(b"a", b"1", QUORUM)) is None
    assert ring.ask(0, decide(b"b", b"2")) is None
    for index in range(ring.size):
        assert ring.ask(index, read(b"a", QUORUM)) == b"1"
        assert ring.ask(index, learn(b"b")) == b"2"
    assert ring.ask(1, read(b"absent", ONE)) is None
    assert ring.ask(1, learn(b"absent")) is None


def test_a_partition_leaves_a_quorum_to_one_side_until_it_heals(ring: SmallRing) -> None:
    copies = ring.replicas(b"c")
    assert len(copies) == 3
    few = [copies[0], *(n for n in range(ring.size) if n not in copies)][:2]
    many = [n for n in range(ring.size) if n not in few]
    ring.split([few, many])
    assert isinstance(ring.ask(few[0], write(b"c", b"x", QUORUM)), Unavailable)
    assert isinstance(ring.ask(few[0], decide(b"c", b"x")), OutcomeUnknown)
    assert ring.ask(many[0], write(b"c", b"y", QUORUM)) is None
    assert ring.ask(few[0], read(b"c", ONE)) is None
    ring.heal()
    assert ring.ask(few[0], read(b"c", ONE)) == b"y"
    assert ring.ask(few[0], learn(b"c")) is None


def test_pairs_across_groups_go_both_ways() -> None:
    assert _across([[0], [1, 2]]) == [(0, 1), (0, 2), (1, 0), (2, 0)]


def test_the_labs_own_language_gives_an_empty_answer_for_no_row() -> None:
    assert evaluate(b"", {b"sub": b""}, Moment(1, 1, 0)).answer == b""


def test_cap_holds_on_a_few_keys() -> None:
    findings = Findings()
    cap.run(Bench(findings, quick=True, name="cap"))
    assert len(findings.comparisons) == 6
    assert findings.broken == []


def test_a_ring_that_forgets_its_quorum_breaks_the_promise() -> None:
    findings = Findings()
    bad = {name: cap.Tally(2, [2, 2], [2, 2], [1, 0], 2, 2) for name in ("QUORUM", "SERIAL")}
    cap.compare_promises(
        Bench(findings, name="cap"), {"ONE": cap.Tally(2, [2, 2], [2, 2], [2, 0], 2, 2), **bad}
    )
    assert len(findings.broken) == 4


def test_an_operation_costs_what_is_expected() -> None:
    sent, most, idle, heartbeats = scale.measure(Bench(Findings(), name="scale"), 6, 60)
    assert sent == pytest.approx(scale.expected(6), abs=0.2)
    assert 1 <= most < 2.5
    assert idle == pytest.approx(5.4)  # Probes, gossip, and the repair of two tables.
    assert heartbeats > 0
    largest, smallest = scale.share_extremes(6)
    assert 0.9 < smallest <= 1 <= largest < 1.1


def test_messages_are_counted_by_receiver() -> None:
    ring = ImaginedRing(3, 1, watched=[MessageType.MUTATE])
    ring.world.by_receiver.clear()
    assert ring.ask(0, write(b"k", b"v", QUORUM)) is None
    assert ring.world.by_receiver.total() == 2
