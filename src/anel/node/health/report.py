"""What a node gossips about its own ability to serve.

A health report holds only what is wrong, so that of a healthy node never changes and costs no
gossip. Its state also carries the setting `leader_datacenter` and the report on the node's Raft
groups, since peers accept few states.
"""

from enum import IntEnum

import msgspec

from anel.membership.endpoint import STATE_VALUE_CHARS_MAX, Endpoint
from anel.node.group_watch import GroupReport

STATE = "vitals"  # Between nodes: never change, like the names of the fields.
PEERS_NAMED_MAX = (
    3  # In each list, so that the report fits into one state. Both ends name a link.
)
OBSTACLE_CHARS_MAX = 120  # Likewise. The node's log has the whole text.


class Disk(IntEnum):
    """How long a node's durable writes take. Sent between nodes: never renumber."""

    QUICK = 0
    SLOW = 1  # A good part of a write's timeout.
    STALLED = 2  # Longer than that timeout, so they count in no quorum.


class NodeHealthReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """One node's measurements. Peers are named by their ids in hexadecimal.

    Attributes:
        lacks_inodes: Its file system can create few more files, or none.
        cut_from: The live peers that answer the probes of others, but to which it has no route.
        loses_to: The other peers to which it loses many probes.
        leaderless: In how many of its Raft groups it hears no leader, although a majority is up.
        failed_share: The share of its clients' recent requests that failed through the ring's
            fault, to one significant digit; 0 unless failures have gone on for some seconds.
        failed_code: The error code that most of those had.
        is_detoured: It sends its clients to other nodes (`anel.node.health.detour`).
        lacks_serial: It was passed, and does not have its serial rows again (`anel.node.passed_node`).
        drop_obstacle: Why it keeps its outdated serial rows, or "" if it does not.
        lacks_parts: Some of its part files were damaged or missing (`anel.node.lost_parts`).
        fails_reads: A file of its database cannot be read (`anel.storage.integrity.triage`).
        relayed: The peers whose link goes through a helper, each with that helper.
    """

    disk: Disk = Disk.QUICK
    lacks_inodes: bool = False
    cut_from: tuple[str, ...] = ()
    loses_to: tuple[str, ...] = ()
    leaderless: int = 0
    failed_share: float = 0.0
    failed_code: str = ""
    is_detoured: bool = False
    lacks_serial: bool = False
    drop_obstacle: str = ""
    lacks_parts: bool = False
    fails_reads: bool = False
    relayed: tuple[tuple[str, str], ...] = ()

    def encode(self, leader_datacenter: str = "", groups: GroupReport | None = None) -> str:
        state = _State(
            **msgspec.structs.asdict(self), leader_datacenter=leader_datacenter, groups=groups
        )
        while True:  # JSON's escapes can make the texts too long.
            text, obstacle = msgspec.json.encode(state).decode(), state.drop_obstacle
            if len(text) <= STATE_VALUE_CHARS_MAX or not obstacle:
                return text
            state = msgspec.structs.replace(state, drop_obstacle=obstacle[:-1])


class _State(NodeHealthReport, frozen=True):
    leader_datacenter: str = ""
    groups: GroupReport | None = None


HEALTHY = NodeHealthReport()


def leader_datacenter_of(endpoint: Endpoint) -> str:
    """Return a member's setting `leader_datacenter`, or "" until it has gossiped that."""
    return _state_of(endpoint).leader_datacenter


def group_report_of(endpoint: Endpoint) -> GroupReport | None:
    """Return a member's report on its Raft groups, if it gossips one."""
    return _state_of(endpoint).groups


def _state_of(endpoint: Endpoint) -> _State:
    try:
        return msgspec.json.decode(str(endpoint.states.get(STATE, "")), type=_State)
    except msgspec.DecodeError:
        return _State()


def health_report_of(endpoint: Endpoint) -> NodeHealthReport | None:
    """Return a member's health report; None if it has gossiped none yet, or an unreadable one."""
    try:
        return msgspec.json.decode(str(endpoint.states.get(STATE, "")), type=NodeHealthReport)
    except msgspec.DecodeError:
        return None
