"""Voters of the ring's log that lose their disks vote again, and the log forgets no entry.

Random storms seldom meet the races that the way back must survive; `scenarios/of_lost_acceptors.py`
does. The refill of the states of tables is in tests/unit/paxos/test_acceptor_refill.py.
"""

import pytest

from anel.paxos.acceptor import Acceptor
from anel.paxos.ballot import NO_BALLOT
from tests.process.kit.evidence import by_length
from tests.simulation.acceptor_storm import FORKED, AcceptorStorm, with_lost_disks


@pytest.mark.parametrize("seed", range(by_length(2, 4)))
def test_the_log_outlives_the_loss_of_disks(seed: int) -> None:
    storm = AcceptorStorm(seed, with_lost_disks)
    assert storm.play() == []
    assert storm.losses > 0
    assert storm.ring.lost_voters() == []


def test_an_acceptor_that_keeps_no_promise_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Acceptor, "_limit", lambda *_: NO_BALLOT)
    assert any(FORKED in "\n".join(with_lost_disks(seed)) for seed in range(5))
