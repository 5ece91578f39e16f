"""Remembers which nodes have missed a change of the schema or the roles, and until when.

A partition that drops packets keeps a peer's programs in its sockets, and the peer retries them for
seconds. They were planned by what it knew then, so the Raft groups refuse those that it began before
its return. What it begins afterwards waits until it has caught up (`anel.node.returning.catch_up`).
The lead of a group may return to that peer meanwhile, so it marks its own programs too when it
learns of the change.

Source: CORRECTNESS 13; docs/design/late-requests.md#the-gate.
"""

from functools import partial

from anel.env import NodeId
from anel.limits import GROUP_BUSY_MS_MAX, HARMLESS_PAUSE_MS
from anel.node.parts import NodeParts

_STILL_AWAY = 1 << 64  # Later than every timestamp.


class OutdatedPrograms:
    """Follows the log and the peers' liveness, and keeps `GroupHost.outdated_until` up to date."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._until = node.groups.outdated_until
        self._known = ("", b"")  # The schema's digest and the roles, as of the last entry.
        self._changed_index = 0  # The last entry that changed either.

    def start(self) -> None:
        """Begin to follow changes; the node has loaded its schema and its roles."""
        node = self._node
        self._known = node.schema.digest, node.roles.state()
        node.log.listeners.append(self._on_entry)
        node.membership.when_down.append(self._on_death)
        node.membership.when_up.append(self._on_return)

    def _on_entry(self) -> None:
        node, dead = self._node, self._node.membership.dead
        known, position = (node.schema.digest, node.roles.state()), node.log.position
        assert position is not None
        if known != self._known:
            self._known, self._changed_index = known, position.index
            for peer in dead:
                self._on_death(peer)
            if node.clock.last_us - position.at > HARMLESS_PAUSE_MS * 1000:
                self._refuse_until(node.settings.node, node.clock.last_us)
        for peer in [peer for peer in self._until if peer not in dead]:
            self._on_return(peer)  # It may have left the ring instead.

    def _on_death(self, peer: NodeId) -> None:
        # A peer falls silent seconds before it counts as dead, so its last gossip decides.
        endpoint = self._node.membership.endpoint(peer)
        if endpoint is not None and int(endpoint.states.get("log", 0)) < self._changed_index:
            self._until[peer] = _STILL_AWAY

    def _on_return(self, peer: NodeId) -> None:
        if self._until.get(peer) == _STILL_AWAY:
            # This clock has passed the timestamps of all that the peer did before it refuted.
            self._refuse_until(peer, self._node.clock.now())

    def _refuse_until(self, sender: NodeId, stamp: int) -> None:
        self._until[sender] = stamp
        self._node.env.set_timer(GROUP_BUSY_MS_MAX, partial(self._forget, sender, stamp))

    def _forget(self, sender: NodeId, stamp: int) -> None:
        if self._until.get(sender) == stamp:
            del self._until[sender]
