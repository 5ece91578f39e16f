"""A forwarded program whose message comes twice is run once."""

import pytest

from anel.limits import PAXOS_REPEAT_MS
from anel.paxos import forward as repeats
from anel.paxos.messages import Run, pack_run
from tests.unit.coordinator.cluster import Cluster, node_id
from tests.unit.paxos.toy import SUFFIX, cluster, prefix, run


def forwarded(made: Cluster, request: int) -> None:
    """Deliver the message that asks the proposer of a partition to count."""
    asked = Run(request, 0, True, prefix(made), (SUFFIX,), b"incr")
    proposer, other, _ = made.replicas(b"cart", 3)
    made.nodes[proposer].proposers.on_run(node_id(other), pack_run(asked))
    made.run()


def count(made: Cluster) -> bytes:
    """Read what was counted."""
    answers = run(made, 0, b"get")
    made.run()
    assert isinstance(answers[0], bytes)
    return answers[0]


def test_a_message_that_comes_twice_counts_once() -> None:
    made = cluster()
    forwarded(made, 7)
    forwarded(made, 7)
    forwarded(made, 8)
    assert count(made) == b"2"


def test_a_message_that_was_refused_is_not_run_when_it_comes_again() -> None:
    made = cluster()
    context = made.nodes[made.replicas(b"cart", 3)[0]].proposers.context
    scope_of, context.scope_of = context.scope_of, lambda _: None
    forwarded(made, 7)  # Its sender tries again, with another id.
    context.scope_of = scope_of
    forwarded(made, 7)
    assert count(made) == b"0"


def test_what_came_long_ago_is_forgotten() -> None:
    made = cluster()
    came = repeats.DuplicateFilter(made.nodes[0].env)
    assert came.is_first(node_id(1), 7)
    assert not came.is_first(node_id(1), 7)
    assert came.is_first(node_id(2), 7)
    made.advance(PAXOS_REPEAT_MS + 1)
    assert came.is_first(node_id(1), 7)


def test_too_many_of_late_are_not_run_and_none_is_forgotten(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(repeats, "PAXOS_REPEATS_MAX", 1)
    made = cluster()
    for request in (7, 8, 7):
        forwarded(made, request)
    assert count(made) == b"1"
