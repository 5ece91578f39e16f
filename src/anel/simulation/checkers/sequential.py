"""What clients may ask of one key, and what a store that does one thing at a time would answer.

    Action       the sequential specification: state in, state and answer out
    Operation    one that a client asked: when, and what it was told
    Verdict      what a checker says of a history of them

Source: Herlihy and Wing, "Linearizability" (TOPLAS 1990).
"""

from collections.abc import Hashable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple, Protocol, TypeAlias

NEVER = 1 << 62

State: TypeAlias = bytes | int | tuple[bytes | None, ...] | None
"""What a key holds; None when it is absent. A tuple: keys that are judged as one."""


class Unknown(Enum):
    """The answer of an operation that nobody heard."""

    UNKNOWN = "unknown"


UNKNOWN = Unknown.UNKNOWN
Answer: TypeAlias = bytes | int | bool | tuple[bytes | None, ...] | Unknown | None


class Action(Protocol):
    """What a client may ask of one key: the sequential specification."""

    def apply(self, state: State) -> tuple[State, Answer]:
        """Return the state after it, and its answer."""

    def only_looks(self, answer: Answer) -> bool:
        """Return whether with this answer it cannot have changed any state."""


@dataclass(frozen=True, slots=True)
class Get:
    """Read: answers the value, None when absent."""

    def apply(self, state: State) -> tuple[State, Answer]:
        """Answer the state."""
        return state, state

    def only_looks(self, answer: Answer) -> bool:
        """It never changes anything."""
        return True


@dataclass(frozen=True, slots=True)
class Put:
    """Write blindly; answers None. A value of None deletes."""

    value: State

    def apply(self, state: State) -> tuple[State, Answer]:
        """Take the value."""
        return self.value, None

    def only_looks(self, answer: Answer) -> bool:
        """It always writes."""
        return False


@dataclass(frozen=True, slots=True)
class PutIfAbsent:
    """The DHT's put: answers what was there, None when it wrote."""

    value: State

    def apply(self, state: State) -> tuple[State, Answer]:
        """Take the value if there is none."""
        return (self.value if state is None else state), state

    def only_looks(self, answer: Answer) -> bool:
        """It wrote only if nothing was there."""
        return answer is not None and answer is not UNKNOWN


@dataclass(frozen=True, slots=True)
class PutIfPresent:
    """The DHT's update: answers what it replaced, None when it did nothing."""

    value: State

    def apply(self, state: State) -> tuple[State, Answer]:
        """Take the value if there is one to replace."""
        return (None if state is None else self.value), state

    def only_looks(self, answer: Answer) -> bool:
        """It wrote only if something was there."""
        return answer is None


@dataclass(frozen=True, slots=True)
class CompareAndSet:
    """Write if the key holds exactly this (None: is absent); answers whether it did."""

    expected: State
    value: State

    def apply(self, state: State) -> tuple[State, Answer]:
        """Take the value if the expected one is there."""
        return (self.value, True) if state == self.expected else (state, False)

    def only_looks(self, answer: Answer) -> bool:
        """A condition that failed changed nothing."""
        return answer is False


@dataclass(frozen=True, slots=True)
class GetAndDelete:
    """The DHT's del: answers what it removed."""

    def apply(self, state: State) -> tuple[State, Answer]:
        """Remove whatever is there."""
        return None, state

    def only_looks(self, answer: Answer) -> bool:
        """There was nothing to remove."""
        return answer is None


@dataclass(frozen=True, slots=True)
class Add:
    """Count: answers the new sum. An absent counter is 0."""

    amount: int

    def apply(self, state: State) -> tuple[State, Answer]:
        """Add to the sum."""
        held = 0 if state is None else state
        if not isinstance(held, int):
            return state, False  # No counter ever answers this: the order is wrong.
        return held + self.amount, held + self.amount

    def only_looks(self, answer: Answer) -> bool:
        """Adding nothing still makes the counter."""
        return False


@dataclass(frozen=True, slots=True)
class Operation:
    """One operation of one client.

    Attributes:
        key: What it was about.
        action: What was asked.
        began: When it was sent: any whole numbers, one clock.
        ended: When it was answered; NEVER when its outcome is unknown.
        answer: What the answer said; UNKNOWN when nobody looked, or when there was none.
    """

    key: Hashable
    action: Action
    began: int
    ended: int = NEVER
    answer: Answer = UNKNOWN

    def __str__(self) -> str:
        """Write it as people speak of it."""
        said = "nothing yet" if self.ended == NEVER else repr(self.answer)
        return f"{self.action} at {self.began}, answered {said}"


class Outcome(Enum):
    """What is known about a history."""

    LINEARIZABLE = "linearizable"
    NOT_LINEARIZABLE = "not linearizable"
    GAVE_UP = "gave up"


class Verdict(NamedTuple):
    """The judgement of a history.

    Attributes:
        outcome: Of all keys together: the worst.
        complaints: One sentence for each key that is not linearizable, or was given up.
        steps: How many positions were tried.
    """

    outcome: Outcome
    complaints: list[str]
    steps: int


def equal(one: Answer, other: Answer) -> bool:
    """Return whether two answers are the same: True is not the number 1."""
    return one == other and isinstance(one, bool) == isinstance(other, bool)
