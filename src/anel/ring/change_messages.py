"""The control messages of a ring change.

    RING_JOIN        a new node asks a member to admit it. The reply comes once the ring's log
                     has decided the join, or gives the reason why not
    RING_PROGRESS    the driver of a change asks every node whether it is durably at this epoch,
                     and has the rows of its new ranges

They are msgpack, and on the wire between nodes since format 1.
"""

from enum import IntEnum
from typing import Annotated

import msgspec
from msgspec import Meta

from anel.env import Address
from anel.limits import MACHINE_NAME_CHARS_MAX, NODES_MAX, PROCESSES_MAX

_Node = Annotated[bytes, Meta(min_length=16, max_length=16)]
_Machine = Annotated[str, Meta(max_length=MACHINE_NAME_CHARS_MAX)]
# A place is as long as a machine's name, and may end with the number of a process.
_Place = Annotated[str, Meta(max_length=MACHINE_NAME_CHARS_MAX + len(f"/{PROCESSES_MAX}"))]


class Verdict(IntEnum):
    """A member's answer to RING_JOIN. On the wire since format 1: never renumber."""

    DECIDED = 0
    BUSY = 1  # Try again: the reason says what it waits for.
    REFUSED = 2  # Do not retry: the reason says what to change.


class Join(msgspec.Struct, frozen=True, array_like=True):
    """The body of RING_JOIN: a new node's request to join; see `next_members.Newcomer`."""

    ring_id: bytes
    node: _Node
    address: Address
    datacenter: str
    rack: str
    tokens: tuple[int, ...]
    vnodes: int
    replaces: bytes = b""
    capacity: Annotated[float, Meta(gt=0)] = 1.0
    machine: _Machine = ""
    replaces_machine: _Machine = ""
    knows_chains: bool = True  # Unused; it keeps the later fields in their positions.
    room_bytes: int = -1  # For rows, if it knows.
    place: _Place = ""


class Joined(msgspec.Struct, frozen=True, array_like=True):
    """The answer to RING_JOIN; `view` is the ring's, encoded, once the join is decided."""

    verdict: Verdict
    reason: str = ""
    view: bytes = b""


class AskProgress(msgspec.Struct, frozen=True, array_like=True):
    """RING_PROGRESS: asks a node for its progress in the change of this epoch."""

    epoch: int


class Progress(msgspec.Struct, frozen=True, array_like=True):
    """A node's answer to RING_PROGRESS, sent once what it reports is on disk.

    Attributes:
        epoch: The node's epoch. It refuses lower ones, even after a restart, and everything
            that it accepted under them is on disk.
        is_done: The node has the rows of its new ranges, except those that only `skipped` nodes
            had.
        skipped: The nodes that could not provide their rows.
        waiting_for: What blocks the node's progress, or "" if nothing does.
        missed: Dead nodes without which some of this node's Raft groups have no quorum.
    """

    epoch: int
    is_done: bool = False
    skipped: Annotated[list[_Node], Meta(max_length=NODES_MAX)] = []
    percent: int = 0
    waiting_for: str = ""
    missed: Annotated[list[_Node], Meta(max_length=NODES_MAX)] = []
