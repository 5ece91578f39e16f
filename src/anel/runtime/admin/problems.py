"""Problems that keep a ring from working although its nodes are up, each with its remedy.

`/status`, the status page and `/readyz` all report them from here.
"""

from typing import NamedTuple

from anel.env import short
from anel.node.node import Node


class Problem(NamedTuple):
    """Something that does not pass until an operator acts.

    Attributes:
        text: What does not work, and why.
        remedy: What to do about it.
        stops_service: Whether clients should stay away from this node meanwhile.
    """

    text: str
    remedy: str
    stops_service: bool


def problems_of(node: Node) -> list[Problem]:
    """List the problems that a node knows of, the most urgent first."""
    found = [_log_without_majority(node)]
    return [problem for problem in found if problem is not None]


def _log_without_majority(node: Node) -> Problem | None:
    lost = node.log.voters.lost_for_good()
    if not lost:
        return None
    names = " and ".join(f"node {short(each)}" for each in lost)
    text = (
        f"the ring's log lost its majority with the disk{'s' * (len(lost) > 1)} of {names}: the "
        "schema and the ring cannot change"
    )
    # A new disk joins its Raft groups by an entry of that log.
    is_outside = node.groups.is_on and node.settings.node in lost
    has_no_quorum = node.groups.is_on and 2 * len(lost) >= len(node.ring.members)
    if node.groups.is_on:
        text += ", and Redis commands and conditional writes that need those replicas fail"
    return Problem(text, "run `anel ring --begin-log-anew`", is_outside or has_no_quorum)
