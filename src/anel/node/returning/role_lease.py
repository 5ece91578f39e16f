"""Ends a node's trust in its roles once it has been cut off for `role_lease_s`.

The others may drop a role meanwhile, and no news of that arrives. So a node that requires passwords
asks its peers now and then, and serves data only while it has lately had one of these contacts:

    with a majority of the log's voters    every change of roles has passed one of them
    with a majority of its own datacenter  which must go on serving when it is isolated
    with a peer that has had the first     the log reaches this node through that peer

A contact counts from when the question was sent, and only once this node has all entries of the
log that the peer had. The last one is stored, so a restart does not begin the lease anew.

The doors learn of an expiry through `Roles.stale_reason`, as of any change of roles. A node that was
suspended could ask nobody, so its lease's expiry is provisional for CATCH_UP_HOLD_MS_MAX.

Nodes ask for the lease, because the failure detector presumes everybody alive after a restart.

Source: CORRECTNESS 13; docs/design/late-requests.md#the-lease-on-roles.
"""

import logging
from collections.abc import Collection
from functools import partial
from typing import NamedTuple

import msgspec

from anel.env import NodeId
from anel.limits import CATCH_UP_HOLD_MS_MAX
from anel.node.node import Node

META = b"roles-contact"  # The wall clock at the last contact, in milliseconds. On disk: never change.
_CALL = "role-lease"
_ASKS_PER_LEASE = 12  # Every five seconds by default, so that many can fail before it expires.
_REVIEW_MS_MAX = 1_000  # A lease expires at most this late.
_NO_LOG = -1
_NEVER_MS = -(2**62)

_log = logging.getLogger("anel.node")


class _Answer(msgspec.Struct, frozen=True, array_like=True):
    """A peer's last index in the log, and how long ago it reached the voters, if it keeps track."""

    log_index: int
    voters_age_ms: int | None


class _Contact(NamedTuple):
    asked_ms: int
    answer: _Answer


class RoleLease:
    """Keeps the lease of one node, and answers its peers' questions.

    Build it before the node starts, and before its `LogCatchUp`: after a return, the lease is then
    renewed before the clients' input goes on. All times but the stored one are uptimes.

    Args:
        lease_s: With 0 the node has no lease, and only answers.
    """

    def __init__(self, node: Node, lease_s: int) -> None:
        self._node, self._env = node, node.env
        self._lease_ms = lease_s * 1_000
        self._ask_ms = self._lease_ms // _ASKS_PER_LEASE
        self._contacts: dict[NodeId, _Contact] = {}
        self._asking: dict[NodeId, None] = {}
        self._voters_ms = self._renewed_ms = _NEVER_MS
        self._woke_ms = self._provisional_until_ms = _NEVER_MS
        self._is_running = False
        node.door_calls.answerers[_CALL] = self._on_question
        node.when_ready(self._start)

    def on_pause(self) -> None:
        self._woke_ms = self._now_ms()
        self.review()

    def review(self, _: NodeId | None = None) -> None:
        """Renew the lease or let it expire, and ask the peers if it is getting old."""
        if not self._is_running:
            return
        age_ms = self._judge()
        if age_ms >= 2 * self._ask_ms:
            self._ask(self._node.ring.members)
        elif age_ms >= self._ask_ms:
            # In a healthy ring these few suffice, however large it is.
            self._ask(self._voters())

    def _start(self) -> None:
        node = self._node
        stored = node.store.get_meta(META)
        if not self._lease_ms:
            if stored is not None:
                node.store.put_meta(META, None)
            return
        if stored is None:
            self._renew(self._now_ms())
        else:
            # A contact in the future shows a wrong clock, which must not prolong the lease.
            age_ms = abs(self._env.wall_us() // 1_000 - int.from_bytes(stored))
            self._renewed_ms = self._now_ms() - age_ms
        self._is_running = True
        node.when_link_changed.append(self.review)
        node.log.listeners.append(self.review)
        self._on_timer()

    def _on_timer(self) -> None:
        self._env.set_timer(min(self._ask_ms, _REVIEW_MS_MAX), self._on_timer)
        self.review()

    def _now_ms(self) -> int:
        return self._env.uptime_ns() // 1_000_000

    # ------------------------------------------------------------------ asking

    def _ask(self, peers: Collection[NodeId]) -> None:
        node = self._node
        self._contacts = {
            peer: each for peer, each in self._contacts.items() if peer in node.ring.members
        }
        for peer in peers:
            if peer not in self._asking and self._env.is_linked(peer):
                self._asking[peer] = None
                answered = partial(self._on_answer, peer, self._now_ms())
                timeout_ms = node.coordinator.services.read_timeout_ms
                node.door_calls.ask_one(_CALL, b"", peer, timeout_ms, answered)

    def _on_question(self, _peer: NodeId, _question: bytes) -> bytes:
        age_ms = None if self._voters_ms == _NEVER_MS else self._now_ms() - self._voters_ms
        return msgspec.msgpack.encode(_Answer(self._log_index(), age_ms))

    def _on_answer(self, peer: NodeId, asked_ms: int, reply: bytes) -> None:
        del self._asking[peer]
        if reply:
            answer = msgspec.msgpack.decode(reply, type=_Answer)
            self._contacts[peer] = _Contact(asked_ms, answer)
            self._judge()
        if asked_ms < self._woke_ms:
            self.review()  # That question was too old to renew the lease.

    # ------------------------------------------------------------------ judging

    def _judge(self) -> int:
        """Report to the roles whether the lease holds, and return its age."""
        self._node.pauses.check()
        node, now_ms, log_index = self._node, self._now_ms(), self._log_index()
        heard_ms = {node.settings.node: now_ms}
        for peer, (asked_ms, answer) in self._contacts.items():
            if _NO_LOG < answer.log_index <= log_index:
                heard_ms[peer] = asked_ms
                if answer.voters_age_ms is not None:
                    self._voters_ms = max(self._voters_ms, asked_ms - answer.voters_age_ms)
        voters, datacenter = list(self._voters()), self._datacenter()
        self._voters_ms = max(self._voters_ms, _majority_ms(voters, heard_ms))
        contact_ms = max(self._voters_ms, _majority_ms(datacenter, heard_ms))
        if [node.settings.node] in (voters, datacenter):
            self._renewed_ms = now_ms  # It is a majority by itself, so this needs no record.
        elif contact_ms > self._renewed_ms:
            self._renew(contact_ms)
        age_ms = now_ms - self._renewed_ms
        self._announce(has_expired=age_ms >= self._lease_ms)
        return age_ms

    def _renew(self, contact_ms: int) -> None:
        self._renewed_ms = contact_ms
        wall_ms = self._env.wall_us() // 1_000 - (self._now_ms() - contact_ms)
        self._node.store.put_meta(META, max(wall_ms, 0).to_bytes(8))

    def _announce(self, *, has_expired: bool) -> None:
        roles, now_ms = self._node.roles, self._now_ms()
        if not has_expired:
            if roles.stale_reason:
                _log.info("the roles are confirmed; serving requests for data")
                roles.set_stale_reason("")
        elif not roles.stale_reason and now_ms < self._woke_ms + CATCH_UP_HOLD_MS_MAX:
            self._provisional_until_ms = self._woke_ms + CATCH_UP_HOLD_MS_MAX
            # Timers may fire up to a millisecond early.
            self._env.set_timer(self._provisional_until_ms - now_ms + 2, self.review)
            roles.set_stale_reason(self._reason(), is_provisional=True)
        elif not roles.stale_reason or (
            roles.is_provisionally_stale and now_ms >= self._provisional_until_ms
        ):
            _log.warning("refusing requests for data until a majority confirms the roles")
            roles.set_stale_reason(self._reason())

    def _reason(self) -> str:
        return (
            f"this node has reached no majority for {self._lease_ms // 1_000} s "
            "(role_lease_s), so its roles may be outdated; use another node"
        )

    def _log_index(self) -> int:
        position = self._node.log.position
        return _NO_LOG if position is None else position.index

    def _voters(self) -> Collection[NodeId]:
        position = self._node.log.position
        return () if position is None else position.configuration.nodes

    def _datacenter(self) -> list[NodeId]:
        own = self._node.settings.location.datacenter
        members = self._node.ring.view.members
        return [each.node for each in members if each.location.datacenter == own]


def _majority_ms(nodes: Collection[NodeId], heard_ms: dict[NodeId, int]) -> int:
    """Return the latest time since which a majority of the nodes has been heard."""
    latest_first = sorted((heard_ms.get(each, _NEVER_MS) for each in nodes), reverse=True)
    return latest_first[len(nodes) // 2] if nodes else _NEVER_MS
