"""Histories made easier to judge are judged as they were."""

from random import Random

from anel.simulation.checkers.conditional_judging import UNSEEN_VALUE, simplified
from anel.simulation.checkers.linearizability import check_key
from anel.simulation.checkers.sequential import (
    NEVER,
    UNKNOWN,
    Action,
    Add,
    Answer,
    CompareAndSet,
    Get,
    GetAndDelete,
    Operation,
    Outcome,
    Put,
    PutIfAbsent,
    PutIfPresent,
    State,
)
from anel.simulation.workloads.conditional_actions import QueuedCommand, Together

APART = 1_000_000


def drawn(random: Random, kind: str, index: int) -> Action:
    number, value = (index + 1) * APART, b"v%d" % index
    other = random.randrange(1, 5) * APART
    return random.choice(
        {
            "numbers": (Put(number), Add(1), Get(), CompareAndSet(other, number)),
            "values": (
                PutIfAbsent(value),
                PutIfPresent(value),
                GetAndDelete(),
                Get(),
                CompareAndSet(b"v%d" % random.randrange(5), value),
            ),
            "groups": (
                Together((QueuedCommand(b"get", 0), QueuedCommand(b"set", 0, b"%d" % number))),
                Together(
                    (
                        QueuedCommand(b"get", 0),
                        QueuedCommand(b"incr", 0),
                        QueuedCommand(b"renamenx", 0, b"", 1),
                    )
                ),
                Together((QueuedCommand(b"get", 1), QueuedCommand(b"del", 1))),
            ),
        }[kind]
    )


def history_of(seed: int, kind: str) -> tuple[list[Operation], State]:
    """Play requests at random instants; some end without an answer, some answers are false."""
    random = Random(seed)
    initial: State = (None, None) if kind == "groups" else None
    state, history, answers = initial, [], []
    for index in range(7):
        action = drawn(random, kind, index)
        began, ended = sorted(
            (random.randint(0, 9) + index * 4, random.randint(0, 9) + index * 4)
        )
        answer: Answer = UNKNOWN
        if random.random() < 0.7:
            state, answer = action.apply(state)
            answers.append(answer)
        if answer is UNKNOWN or random.random() < 0.3:
            ended, answer = NEVER, UNKNOWN
        elif random.random() < 0.1 and not isinstance(action, Put):
            answer = random.choice(answers)
        history.append(Operation(b"k", action, began, ended, answer))
    return history, initial


def test_what_is_simplified_is_judged_as_before() -> None:
    outcomes = []
    for seed in range(150):
        for kind in ("numbers", "values", "groups"):
            history, initial = history_of(seed, kind)
            expected = check_key(history, initial=initial).outcome
            found = check_key(simplified(history), initial=initial).outcome
            assert found is expected, (seed, kind, history)
            outcomes.append(found)
    assert (
        min(outcomes.count(each) for each in (Outcome.LINEARIZABLE, Outcome.NOT_LINEARIZABLE))
        > 50
    )


def test_values_that_nobody_saw_are_taken_for_one() -> None:
    history = [
        Operation(b"k", PutIfAbsent(b"v1"), 0),
        Operation(b"k", PutIfAbsent(b"v2"), 0),
        Operation(b"k", PutIfAbsent(b"v3"), 0),
        Operation(b"k", CompareAndSet(b"v4", b"v5"), 0),
        Operation(b"k", Get(), 1, 2, b"v3"),
    ]
    assert [each.action for each in simplified(history)] == [
        PutIfAbsent(UNSEEN_VALUE),
        PutIfAbsent(UNSEEN_VALUE),
        PutIfAbsent(b"v3"),
        CompareAndSet(b"v4", UNSEEN_VALUE),
        Get(),
    ]


def test_a_number_that_was_counted_up_was_seen() -> None:
    history = [
        Operation(b"k", Put(APART), 0),
        Operation(b"k", Add(1), 1, 2, APART + 1),
        Operation(b"k", Together((QueuedCommand(b"set", 0, b"%d" % (2 * APART)),)), 0),
        Operation(
            b"k", Together((QueuedCommand(b"get", 0),)), 3, 4, (b"$7\r\n%d\r\n" % (2 * APART),)
        ),
    ]
    assert simplified(history) == history
