"""A node that has missed a change of the ring refuses no proposal by its old view."""

from functools import partial

import pytest

from anel.errors import InvalidRequest, NotReady
from anel.internode.messages import REPLY, MessageType
from anel.metadata.log import RingLog
from tests.kit.links import of_kind
from tests.kit.ring import WAIT_MS, WholeRing, hold_up_changes

NEWS = (
    MessageType.LOG_TELL,
    MessageType.LOG_PULL | REPLY,
    MessageType.RING_PULL | REPLY,
)


def leave_of_an_unknown_newcomer(monkeypatch):
    hold_up_changes(monkeypatch)
    ring = WholeRing(rows=0)
    ring.loses = of_kind(*NEWS, to=2)
    ring.ring.add()
    newcomer = ring.ids[3]
    assert ring.world.run(WAIT_MS, lambda: ring.node(0).ring.view.concerns(newcomer))
    assert not ring.node(2).ring.view.concerns(newcomer)
    return ring.outcome(partial(ring.node(2).change_requests.leave, newcomer))


def test_a_node_reads_the_log_before_it_refuses(monkeypatch):
    assert leave_of_an_unknown_newcomer(monkeypatch) is None


def test_a_refusal_without_that_read_would_be_noticed(monkeypatch):
    monkeypatch.setattr(RingLog, "_is_verdict_final", lambda *_: False)
    assert isinstance(leave_of_an_unknown_newcomer(monkeypatch), InvalidRequest)


@pytest.mark.parametrize(("dead", "error"), [((), InvalidRequest), ((1, 2), NotReady)])
def test_a_refusal_is_final_only_with_a_majority(dead, error):
    ring = WholeRing(rows=0)
    for index in dead:
        ring.ring.crash(index)
    outcome = ring.outcome(partial(ring.node(0).change_requests.remove, ring.ids[0]))
    assert isinstance(outcome, error)
    assert "is alive" in outcome.text
