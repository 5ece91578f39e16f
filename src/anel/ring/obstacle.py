"""The reasons for which healing or passing does not begin, and what an operator does about each.

Source: CORRECTNESS 32 and 33.
"""

from enum import StrEnum, auto
from typing import NamedTuple

from anel.env import NodeId


class Cause(StrEnum):
    """The kind of an obstacle. The status shows these values: never change one."""

    TURNED_OFF = auto()
    SUSPENDED = auto()
    PAXOS_ROUNDS = auto()
    DATACENTER_DOWN = auto()
    MACHINES_DOWN = auto()
    RECEIVER_DOWN = auto()
    NO_MAJORITY = auto()
    QUORUM_WRITES = auto()
    LOCAL_QUORUM_WRITES = auto()
    FEWER_COPIES = auto()
    FEWER_DOMAINS = auto()
    SHARED_MACHINE = auto()
    NO_ROOM = auto()
    REFUSED = auto()  # The ring's view admits no such change.
    # This stops only passing:
    UNSETTLED = auto()  # Rows are moving.


class Obstacle(NamedTuple):
    """Why a ring change must not begin, or a node must not be passed.

    Attributes:
        text: The reason in words.
        remedy: What removes the obstacle, unless `text` says so.
        keyspace: The first keyspace that is in the way, if any.
        nodes: The nodes that are in the way, if the cause names any.
    """

    cause: Cause
    text: str
    remedy: str = ""
    keyspace: str = ""
    nodes: tuple[NodeId, ...] = ()

    def __str__(self) -> str:
        return f"{self.text}: {self.remedy}" if self.remedy else self.text
