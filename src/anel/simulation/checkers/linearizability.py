"""Checks whether the history of each key is linearizable.

A history is a list of `Operation`s, each with its request, start time, end time and answer.
Keys are checked one by one, because linearizability is local. The method for each key is::

    only reads and writes, all written values different    zones: O(n log n), always decided
    only reads and additions of 1 that answer the sum      sums: O(n log n), always decided
    anything else                                          search with a memo, bounded

An operation whose outcome is unknown (a timeout) may take effect at any time after it began, or
never. An operation that was definitely refused must be left out. One operation precedes another
only if it ended strictly before the other began.

Source: Herlihy and Wing (TOPLAS 1990). `direct_checks` and `order_search` cite their own.
"""

from collections.abc import Hashable, Iterable, Sequence

from anel.simulation.checkers.direct_checks import (
    blocks_of,
    judge_blocks,
    judge_sums,
    only_counts,
)
from anel.simulation.checkers.order_search import Search
from anel.simulation.checkers.sequential import UNKNOWN, HistoryCheck, Operation, Outcome, State

STEPS_MAX = 300_000  # Takes a few seconds. Ten clients on one key need a few thousand steps.


def check(
    operations: Iterable[Operation], *, initial: State = None, steps_max: int = STEPS_MAX
) -> HistoryCheck:
    """Check a history, whose operations may be in any order.

    Args:
        initial: The initial state of every key.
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
            return HistoryCheck(worst, complaints, steps)
    return HistoryCheck(Outcome.LINEARIZABLE, complaints, steps)


def check_key(
    history: Sequence[Operation], *, initial: State = None, steps_max: int = STEPS_MAX
) -> HistoryCheck:
    """Check the operations of one key."""
    telling = [each for each in history if not tells_nothing(each)]
    blocks = blocks_of(telling, initial)
    if blocks is not None:
        complaint = judge_blocks(blocks)
        outcome = Outcome.NOT_LINEARIZABLE if complaint else Outcome.LINEARIZABLE
        return HistoryCheck(outcome, [complaint] if complaint else [], len(telling))
    if only_counts(telling, initial):
        complaint = judge_sums(telling, initial)
        outcome = Outcome.NOT_LINEARIZABLE if complaint else Outcome.LINEARIZABLE
        return HistoryCheck(outcome, [complaint] if complaint else [], len(telling))
    return Search(telling, initial, steps_max).run()


def tells_nothing(operation: Operation) -> bool:
    """Return whether an operation neither changed nor observed anything."""
    return operation.answer is UNKNOWN and operation.action.only_looks(UNKNOWN)
