"""Batches take turns: only so many are in rounds at once."""

import pytest

from anel.limits import PAXOS_TURNS_MAX
from anel.paxos import proposers
from anel.paxos.round_limiter import RoundLimiter
from tests.unit.paxos.toy import cluster, run


def test_who_asks_when_all_turns_are_taken_waits_in_order() -> None:
    turns = RoundLimiter(2)
    begun: list[int] = []
    for number in range(5):
        turns.take(lambda number=number: begun.append(number))  # type: ignore[misc]
    assert (begun, len(turns), turns.waited) == ([0, 1], 3, 3)
    turns.give_back()
    assert begun == [0, 1, 2]
    turns.give_back()
    turns.give_back()
    assert (begun, turns.taken) == ([0, 1, 2, 3, 4], 2)


def test_turns_that_end_at_once_do_not_nest() -> None:
    turns = RoundLimiter(1)
    ended: list[int] = []

    def begin() -> None:
        ended.append(len(ended))
        turns.give_back()

    turns.take(lambda: None)
    for _ in range(5_000):
        turns.take(begin)
    turns.give_back()
    assert (len(ended), turns.taken, len(turns)) == (5_000, 0, 0)


def test_first_writes_to_many_partitions_take_turns_and_share_syncs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(proposers, "PROGRAM_RUNNING_MAX", PAXOS_TURNS_MAX)  # As of more nodes.
    made = cluster()
    keys = [b"%c%d" % (number % 251, number) for number in range(6 * PAXOS_TURNS_MAX)]
    syncs = [0] * 3
    for node in made.nodes:
        node.disk.pause()
    answers = [run(made, number % 3, b"incr", key=key) for number, key in enumerate(keys)]
    while not all(answers):
        made.run()
        for number, node in enumerate(made.nodes):
            syncs[number] += bool(node.disk.waiting)
            node.disk.resume()
            node.disk.pause()
    assert answers == [[b"1"]] * len(keys)
    assert max(syncs) < 30  # And not two for each partition.
    for node in made.nodes:
        assert node.proposers.counters.retries == 0
        assert node.proposers.context.limiter.taken == 0
    assert sum(node.proposers.context.limiter.waited for node in made.nodes) > 0
