"""Knows whether most nodes of a ring read this machine's clock, so that none can check it.

Nodes compare the ids of their kernels' boots, which containers share too. Where a system has no such
id, or a peer has not answered, the machines' names and addresses decide.

Source: docs/design/write-and-read.md#clock-steps.
"""

from functools import partial

from anel.config import is_loopback
from anel.env import NodeId
from anel.node.node import Node
from anel.ring.ring_view import Member, RingView

_CALL = "boot-id"


class SharedClock:
    """Asks each member for its boot's id; `boot_id` is this machine's, or empty."""

    def __init__(self, node: Node, boot_id: bytes) -> None:
        self._node = node
        self._boot_id = boot_id
        self._boot_ids: dict[NodeId, bytes] = {}
        if boot_id:
            node.door_calls.answerers[_CALL] = lambda *_: boot_id
            node.when_link_changed.append(self._ask)
            node.ring.listeners.append(self._on_ring_change)

    def is_majority(self) -> bool:
        """Return whether more than half of the ring's members run on this machine."""
        if not self._node.ring.is_formed:
            return False
        members = self._node.ring.view.members
        return 2 * sum(map(self._runs_here, members)) > len(members)

    def _runs_here(self, member: Member) -> bool:
        own = self._node.settings
        if member.node == own.node:
            return True
        if member.node in self._boot_ids:
            return self._boot_ids[member.node] == self._boot_id
        if member.machine:
            return member.machine == own.machine
        host = (self._node.membership.endpoint(member.node) or member).address[0]
        return host == own.address[0] or is_loopback(host)

    def _on_ring_change(self, view: RingView) -> None:
        known, members = self._boot_ids, [each.node for each in view.members]
        self._boot_ids = {peer: known[peer] for peer in members if peer in known}
        for peer in members:
            if peer not in known:
                self._ask(peer)

    def _ask(self, peer: NodeId) -> None:
        node = self._node
        if node.env.is_linked(peer):
            timeout_ms = node.coordinator.services.read_timeout_ms
            node.door_calls.ask_one(_CALL, b"", peer, timeout_ms, partial(self._learn, peer))

    def _learn(self, peer: NodeId, boot_id: bytes) -> None:
        if boot_id:
            self._boot_ids[peer] = boot_id
