"""Reads at a leader: answered from its rows, once a majority has heard from it after they came.

A node may believe that it leads while another one already does. So a read waits until so many
members have answered a later question that no later leader can have been chosen before it.
While one question is under way the reads for the next gather.

Source: Ongaro (2014), section 6.4 (ReadIndex).
"""

from collections.abc import Callable
from typing import NamedTuple

from anel.env import NodeId
from anel.raft.messages import Asked
from anel.raft.plain_tables import Owed


def first_sequence(term: int) -> int:
    """Return the number from which the leader of `term` counts its heartbeats.

    It is above the numbers of all earlier terms. A follower of an older release echoes the number
    of a stale heartbeat together with its present term, and that must not confirm a read.
    """
    return term << 32


class Read(NamedTuple):
    """A program that changes nothing.

    Attributes:
        peer: The node that asks.
        asked: What it asks.
        answer: Found already, by a program that might have written; None: from the rows, later.
        owed: What the replicas of a plain table are to have before it is answered.
    """

    peer: NodeId
    asked: Asked
    answer: bytes | None = None
    owed: Owed | None = None


class Reads:
    """The reads of one leader.

    Args:
        question: Asks the members whether they follow this leader; gives the question's number.
    """

    def __init__(self, question: Callable[[], int]) -> None:
        self._question = question
        self._number = 0
        self.asking: list[Read] = []
        self.gathered: list[Read] = []

    def go(self) -> None:
        """Ask for those that have gathered, if nothing is being asked."""
        if self.gathered and not self.asking:
            self.asking, self.gathered = self.gathered, []
            self._number = self._question()

    def heard(self, number: int) -> list[Read]:
        """Return the reads that may be answered, as a majority has heard up to a question."""
        if number < self._number:
            return []
        ready, self.asking = self.asking, []
        return ready

    def end(self) -> list[Read]:
        """Return all: they are to be asked elsewhere."""
        left = self.asking + self.gathered
        self.asking, self.gathered = [], []
        return left
