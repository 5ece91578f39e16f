"""What a scene declares: requests that may meet, probes of the final state, and exceptions."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import combinations_with_replacement, product
from typing import NamedTuple


class Request(NamedTuple):
    """Bytes for a door. `parse` returns the reply as text, or None while it is incomplete."""

    data: bytes
    parse: Callable[[bytes], str | None]


class Door(NamedTuple):
    """A door by its name, a pattern that finds its error replies, and what clients send first."""

    name: str
    errors: str
    greeting: Sequence[Request] = ()


class Allowed(NamedTuple):
    """A documented exception: the pairs whose title matches may give other replies.

    Attributes:
        replies: Only if one of the two replies matches this.
        state: They may also leave a state that no serial order leaves.
    """

    reason: str
    pairs: str
    replies: str = ""
    state: bool = False


class Outcome(NamedTuple):
    """What the two clients and the probes were told, and what the nodes complained of."""

    replies: tuple[str, ...]
    state: tuple[str, ...]
    complaints: tuple[str, ...]


@dataclass
class Scene:
    """Requests by name. Each value is one request, or a list that one client sends in turn.

    Attributes:
        probes: They show the final state.
        masked: Matches what differs between any two runs, such as times and new ids.
        settle_ms: The time for background work: before a held request goes on, and before probes.
        expiry_ns: When something expires. That is a third party in the serial orders.
    """

    reads: dict
    writes: dict
    probes: list
    masked: str = "(?!)"
    settle_ms: int = 0
    expiry_ns: int = 0
    allowed: Sequence[Allowed] = ()

    def __getitem__(self, name):
        found = (self.reads | self.writes)[name]
        return found if isinstance(found, list) else [found]

    def pairs(self):
        return [
            *product(self.reads, self.writes),
            *combinations_with_replacement(self.writes, 2),
        ]

    def excuse(self, pair, outcome, serial):
        """Return the reason for which an outcome may differ from the serial ones, if there is one."""
        is_state_serial = any(outcome.state == each.state for each in serial)
        for reason, pairs, replies, state in () if outcome.complaints else self.allowed:
            is_named = any(re.search(replies, each) for each in outcome.replies)
            if re.search(pairs, title_of(pair)) and is_named and (state or is_state_serial):
                return reason
        return None


def title_of(pair):
    return " / ".join(pair)
