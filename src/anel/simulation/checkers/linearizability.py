"""Is there one order, true to real time, in which single keys would have answered like this?

A history is a list of `Operation`s: what a client asked, when it began, when it was answered
and what the answer said. Keys are judged one by one (linearizability is local). Per key::

    only reads and writes, all written values different    zones: O(n log n), always decided
    only reads and additions of 1 that answer the sum      sums: O(n log n), always decided
    anything else                                          search with a memo, bounded

An operation whose outcome is unknown (a timeout) may take effect at any time after its
beginning, or never. One that was refused for certain must be left out. Of two operations one
comes first only if it ended strictly before the other began.

Source: Herlihy and Wing (TOPLAS 1990); `direct_checks` and `order_search` name theirs.
"""

from collections.abc import Hashable, Iterable, Sequence

from anel.simulation.checkers.direct_checks import (
    blocks_of,
    judge_blocks,
    judge_sums,
    only_counts,
)
from anel.simulation.checkers.order_search import Search
from anel.simulation.checkers.sequential import UNKNOWN, Operation, Outcome, State, Verdict

STEPS_MAX = 300_000  # Positions; some seconds. Ten clients on one key need some thousands.


def check(
    operations: Iterable[Operation], *, initial: State = None, steps_max: int = STEPS_MAX
) -> Verdict:
    """Judge a history.

    Args:
        operations: In any order.
        initial: What every key held before.
        steps_max: How many positions to try for each key before giving up.
    """
    by_key: dict[Hashable, list[Operation]] = {}
    for operation in operations:
        by_key.setdefault(operation.key, []).append(operation)
    complaints: list[str] = []
    outcomes: list[Outcome] = [Outcome.LINEARIZABLE]
    steps = 0
    for key, history in by_key.items():
        judged = check_key(history, initial=initial, steps_max=steps_max)
        steps += judged.steps
        outcomes.append(judged.outcome)
        complaints += [f"key {key!r}: {complaint}" for complaint in judged.complaints]
    for worst in (Outcome.NOT_LINEARIZABLE, Outcome.GAVE_UP):
        if worst in outcomes:
            return Verdict(worst, complaints, steps)
    return Verdict(Outcome.LINEARIZABLE, complaints, steps)


def check_key(
    history: Sequence[Operation], *, initial: State = None, steps_max: int = STEPS_MAX
) -> Verdict:
    """Judge the operations of one key."""
    telling = [each for each in history if not tells_nothing(each)]
    blocks = blocks_of(telling, initial)
    if blocks is not None:
        complaint = judge_blocks(blocks)
        outcome = Outcome.NOT_LINEARIZABLE if complaint else Outcome.LINEARIZABLE
        return Verdict(outcome, [complaint] if complaint else [], len(telling))
    if only_counts(telling, initial):
        complaint = judge_sums(telling, initial)
        outcome = Outcome.NOT_LINEARIZABLE if complaint else Outcome.LINEARIZABLE
        return Verdict(outcome, [complaint] if complaint else [], len(telling))
    return Search(telling, initial, steps_max).run()


def tells_nothing(operation: Operation) -> bool:
    """Return whether an operation can neither have changed anything nor said what was there."""
    return operation.answer is UNKNOWN and operation.action.only_looks(UNKNOWN)
