"""Decides whether this node sends its clients away, because another node serves what it cannot.

A node that is degraded asks the others each second how degraded they are. It sends its clients away
only while all processes of some other machine answer that they are less so. The least degraded
machine therefore always keeps its clients. Neither failed requests nor load count, so a node
returns without clients, and what troubles all nodes alike moves nobody.

Kafka's clients go on meeting errors at such a broker. Leaving it out of Metadata is no cure:
librdkafka then forgets it, so that a transactional producer hangs.

The node asks because gossip could be stale. When all disks hang, the nodes that notice first leave
for a second or two. With many cut links that nobody relays, one machine may get all clients.

Source: docs/design/health.md#beside-a-half-sick-node.
"""

import logging
from enum import IntEnum

from anel.env import NodeId
from anel.metadata.change_draft import MACHINE
from anel.node.cut_off import is_cut_off
from anel.node.health.monitor import Monitor
from anel.node.health.report import Disk
from anel.node.parts import NodeParts

_CALL = "handicap"  # Between nodes: never change.

_log = logging.getLogger("anel.node")


class Handicap(IntEnum):
    """How much a node cannot serve of what its ring can. Sent between nodes: never renumber."""

    NONE = 0
    LINKS = 1
    DISK = 2
    ALL = 3  # It takes no clients anyway, or has not answered.


_REASONS = {
    Handicap.LINKS: "the node does not reach the leader or the replicas of some keys",
    Handicap.DISK: "the node's disk does not finish its writes",
}


class Detour:
    """Compares this node's handicap with those of its peers.

    Attributes:
        reason: Why clients should use another node; empty if they need not.
    """

    def __init__(self, node: NodeParts, monitor: Monitor) -> None:
        self._node = node
        self._monitor = monitor
        self._handicap = Handicap.ALL  # Until the node serves, and so reviews.
        self._is_asking = False
        self.reason = ""
        node.door_calls.answerers[_CALL] = self._on_call

    def review(self) -> None:
        """Judge this node by its latest health report, and ask the others if it is degraded."""
        self._handicap = self._own_handicap()
        if not self._handicap:
            self._decide("")
        elif not self._is_asking:
            self._is_asking = True
            self._node.door_calls.ask(_CALL, b"", self._on_answers)

    def _own_handicap(self) -> Handicap:
        own = self._monitor.own
        if own.disk is Disk.STALLED:
            return Handicap.DISK
        return Handicap.LINKS if own.leaderless or own.cut_from else Handicap.NONE

    def _on_call(self, _peer: NodeId, _question: bytes) -> bytes:
        node = self._node
        member = node.ring.view.member(node.settings.node) if node.ring.is_formed else None
        is_unfit = (
            member is None or not member.tokens or node.store.recovering or is_cut_off(node)
        )
        return bytes([Handicap.ALL if is_unfit else self._handicap])

    def _on_answers(self, answers: dict[NodeId, bytes]) -> None:
        self._is_asking = False
        own = self._node.settings.node
        answers = {**answers, own: bytes([self._handicap])}
        worst: dict[object, int] = {}  # A load balancer takes or leaves a machine as a whole.
        for each in self._node.membership.endpoints():
            machine = each.states.get(MACHINE) if "process" in each.states else each.node
            answer = answers.get(each.node) or bytes([Handicap.ALL])
            worst[machine] = max(worst.get(machine, 0), answer[0])
        self._decide(_REASONS[self._handicap] if min(worst.values()) < self._handicap else "")

    def _decide(self, reason: str) -> None:
        if reason and reason != self.reason:
            _log.warning("sending clients to other nodes: %s", reason)
        elif self.reason and not reason:
            _log.info("taking clients again")
        self.reason = reason
