"""The model of a Redis answers as the door's own programs do, and replies are read as said."""

from random import Random

import pytest

from anel.doors.resp.layout import suffix_of
from anel.doors.resp.programs.evaluator import evaluate
from anel.doors.resp.programs.payload import one_command, replies_of, transaction
from anel.errors import RemoteProtocolError
from anel.programs.program import Moment
from anel.simulation.checkers.sequential import (
    Action,
    Add,
    CompareAndSet,
    Get,
    GetAndDelete,
    Put,
    PutIfAbsent,
    PutIfPresent,
    State,
)
from anel.simulation.workloads.conditional_actions import (
    QueuedCommand,
    Together,
    may_write,
    read_answer,
    words_of,
    words_of_step,
)

KEYS = (b"{t}a", b"{t}b")
WORDS = (b"get", b"set", b"setnx", b"incr", b"del", b"renamenx")


def test_transactions_are_answered_by_the_model_as_by_the_door() -> None:
    random = Random(7)
    rows = {suffix_of(key): b"" for key in KEYS}
    state: State = (None, None)
    for number in range(1, 300):
        steps = tuple(
            QueuedCommand(random.choice(WORDS), key, b"%d" % number, 1 - key)
            for key in random.choices((0, 1), k=random.randint(1, 4))
        )
        state, answer = Together(steps).apply(state)
        words = [words_of_step(step, KEYS) for step in steps]
        payload = transaction(words, (), protocol=2, is_read=False)
        outcome = evaluate(payload, rows, Moment(number, 0, 0))
        rows |= dict(outcome.records)
        replies = replies_of(outcome.answer)
        assert replies is not None
        assert tuple(replies) == answer, steps


@pytest.mark.parametrize(
    "action",
    [
        Get(),
        Put(b"5"),
        PutIfAbsent(b"6"),
        PutIfPresent(b"7"),
        CompareAndSet(None, b"8"),
        CompareAndSet(b"4", b"9"),
        GetAndDelete(),
    ],
)
@pytest.mark.parametrize("held", [None, b"4", b"3"])
def test_single_commands_are_answered_by_the_model_as_by_the_door(
    action: Action, held: bytes | None
) -> None:
    key = KEYS[0]
    rows = {suffix_of(key): b""}
    if held is not None:
        put = one_command([b"set", key, held], protocol=2, is_read=False)
        rows |= dict(evaluate(put, rows, Moment(1, 0, 0)).records)
    payload = one_command(words_of(action, key), protocol=2, is_read=not may_write(action))
    reply = evaluate(payload, rows, Moment(2, 0, 0)).answer
    assert read_answer(action, reply, is_number=False) == action.apply(held)[1]


def test_counters_are_told_as_numbers() -> None:
    assert words_of(Add(1), b"k") == [b"incr", b"k"]
    assert words_of(Add(7), b"k") == [b"incrby", b"k", b"7"]
    assert read_answer(Add(7), b":12\r\n", is_number=True) == 12
    assert read_answer(Get(), b"$2\r\n12\r\n", is_number=True) == 12


def test_a_watched_key_that_holds_something_else_lets_nothing_happen() -> None:
    change = Together((QueuedCommand(b"set", 0, b"1"),), ((1, b"x"),))
    assert change.apply((None, b"y")) == ((None, b"y"), None)
    assert change.apply((None, b"x")) == ((b"1", b"x"), (b"+OK\r\n",))
    assert change.only_looks(None)
    assert not change.only_looks((b"+OK\r\n",))


def test_a_reply_of_another_kind_is_none() -> None:
    with pytest.raises(RemoteProtocolError):
        read_answer(Add(1), b"-ERR value is not an integer\r\n", is_number=True)
