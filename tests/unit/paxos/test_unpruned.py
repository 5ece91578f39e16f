"""Partitions wait until they may be pruned, each once, and no more of them than fit."""

from anel.paxos.unpruned import CALM_MS, LATER_MS, Unpruned

MS = 1_000_000


class Waiting:
    def __init__(self) -> None:
        self.now_ns = 0
        self.unpruned = Unpruned(lambda: self.now_ns)

    def after(self, delay_ms: int) -> list[bytes]:
        self.now_ns += delay_ms * MS
        return list(iter(self.unpruned.take, None))


def test_a_partition_is_looked_at_once_it_was_calm() -> None:
    waiting = Waiting()
    waiting.unpruned.note(b"a")
    assert waiting.after(CALM_MS - 1) == []
    assert not waiting.unpruned.has_due()
    waiting.unpruned.note(b"a")
    waiting.unpruned.note(b"b")
    waiting.now_ns += 1 * MS
    assert waiting.unpruned.has_due()
    assert waiting.after(0) == [b"a"]
    assert waiting.after(CALM_MS) == [b"b"]
    assert len(waiting.unpruned) == 0


def test_one_that_was_put_off_waits_longer_and_keeps_nobody_waiting() -> None:
    waiting = Waiting()
    waiting.unpruned.put_off(b"a")
    waiting.unpruned.note(b"b")
    waiting.unpruned.note(b"a")
    assert waiting.after(CALM_MS) == [b"b"]
    assert waiting.after(LATER_MS - CALM_MS) == [b"a"]


def test_what_does_not_fit_is_told_and_what_was_pruned_makes_room() -> None:
    waiting = Waiting()
    waiting.unpruned.count_max = 2
    for prefix in (b"a", b"b", b"a"):
        waiting.unpruned.note(prefix)
    overflowed = [waiting.unpruned.has_overflowed]
    waiting.unpruned.note(b"c")
    overflowed.append(waiting.unpruned.has_overflowed)
    assert overflowed == [False, True]
    waiting.unpruned.forget(b"a")
    waiting.unpruned.note(b"c")
    assert waiting.after(CALM_MS) == [b"b", b"c"]
