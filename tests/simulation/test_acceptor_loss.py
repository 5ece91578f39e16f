"""Nodes that lose their disks vote again, and no counter forgets or repeats a number.

Random storms seldom meet the races that each step of the way back is there for: the scripted
cases in tests/unit/paxos/test_acceptor_refill.py do.
"""

import pytest

from anel.data import row
from anel.data.mutation import ROW
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_state import is_pruned
from anel.paxos.ballot import NO_BALLOT, ballot_at, time_of
from anel.paxos.messages import Accept, Ask
from anel.paxos.state_store import STATE
from anel.paxos.value import Change, pack_value
from anel.simulation.ring import SimulatedRing, table_of
from anel.simulation.world import World, uncollected
from tests.process.kit.evidence import by_length
from tests.simulation.acceptor_storm import KEYS, AcceptorStorm, Call, judged, prune_soon

PARTITIONS = 10_000
SECOND = 1_000


@pytest.mark.parametrize("seed", range(by_length(2, 4)))
def test_counters_outlive_the_loss_of_disks(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    prune_soon(monkeypatch)
    storm = AcceptorStorm(seed)
    assert storm.play() == []
    assert storm.losses > 0
    assert storm.pruned > 0


def test_an_acceptor_that_keeps_no_promise_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Acceptor, "_limit", lambda *_: NO_BALLOT)
    assert any(AcceptorStorm(seed).play() for seed in range(3))


def test_a_counter_that_repeats_or_forgets_a_number_is_caught() -> None:
    first, second = Call(KEYS[0], True, 10, 20, 1), Call(KEYS[0], True, 30, 40, 2)
    assert judged([first, second, Call(KEYS[0], False, 50, 60, 2)]) == []
    assert "answered 2 times" in judged([first, Call(KEYS[0], True, 15, 25, 1)])[0]
    assert "though 2 was before" in judged([first, second, Call(KEYS[0], False, 50, 60, 1)])[0]
    assert judged([first, Call(KEYS[0], True, 30, 40, 3)])  # More than were ever added.


def test_after_ten_thousand_partitions_and_calm_every_state_has_shrunk() -> None:
    """Every acceptor accepts and commits each, as rounds would have it."""
    with uncollected():
        world = World(1)
        ring = SimulatedRing(world, 3, agreement="rounds")
        ring.start_all()
        nodes = [machine.node for machine in ring.machines if machine.node is not None]
        table = table_of(nodes[0])
        me = nodes[0].settings.node
        for k in range(PARTITIONS):
            prefix = ring.prefix(table, b"key%d" % k)
            ballot = ballot_at(nodes[0].clock.now(), me)
            cell = row.cell(b"value", b"v" * 100, time_of(ballot))
            value = pack_value([Change(ballot, [(ROW + b"r", row.encode([cell]))])])
            epoch = nodes[0].ring.epoch
            following = ballot_at(time_of(ballot), me)
            accept = Accept(epoch, ballot, value, NO_BALLOT, None, following, prefix)
            for node in nodes:
                node.acceptor.accept(accept, lambda _: None)
                node.acceptor.commit(Ask(epoch, ballot, prefix), None)
        world.run(
            120 * SECOND,
            lambda: all(node.acceptor.pruned == PARTITIONS for node in nodes),
        )
    for machine in ring.machines:
        states = machine.store.metas(STATE, STATE, 1 << 30)
        assert len(states) == PARTITIONS
        assert all(is_pruned(value) for _, value in states)
        assert {len(value) for _, value in states} == {26}
        assert machine.node is not None
        assert len(machine.node.acceptor.unpruned) == 0
        machine.node.stop()
