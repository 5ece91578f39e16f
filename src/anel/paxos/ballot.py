"""A ballot: when a proposer began its round, and which node it is; compared as bytes.

::

    ballot = time(8) node(16)

The time is the node's hybrid clock in microseconds, plus 2**63, in steps of STEP_US. An
acceptor promises only ballots whose time is greater than all it has seen, whoever made them, so
that the times of chosen ballots grow: they are the timestamps of what was written. The changes
of one ballot are stamped one after another, in the microseconds before the next step.

Source: Lamport, "Paxos Made Simple" (2001); CORRECTNESS 16.
"""

from typing import TypeAlias

from anel.env import NodeId

Ballot: TypeAlias = bytes

STEP_US = 64
SIZE = 24
NO_BALLOT: Ballot = bytes(SIZE)
_BIAS = 1 << 63


def ballot_at(time_us: int, node: NodeId) -> Ballot:
    """Make the first ballot of a node that is later than a time, microseconds."""
    return ((time_us // STEP_US + 1) * STEP_US + _BIAS).to_bytes(8, "big") + node


def time_of(ballot: Ballot) -> int:
    """Return a ballot's time, microseconds: the timestamp of its first change."""
    return int.from_bytes(ballot[:8], "big") - _BIAS


def node_of(ballot: Ballot) -> NodeId:
    """Return whose ballot it is."""
    return NodeId(ballot[8:])
