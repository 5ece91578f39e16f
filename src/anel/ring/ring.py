"""The node's present view of the ring: durable, replaced only by a view of a higher epoch.

    adopt      take a later view, from a join or from a peer that has it
    pull       ask a peer for its view, when a message showed that its epoch differs

The ring's log decides every view but the first (`anel.metadata.ring_changes`), so one epoch has
one view. If two views of one epoch meet anyway, neither node adopts the other's, and both log
an error. A node that receives a view without itself has left the ring, or was removed. It keeps
its last view, whose epoch all other nodes refuse.
"""

import logging
from collections.abc import Callable

import msgspec

from anel.env import Callback, Env, NodeId, short
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, Replies
from anel.internode.requests import Requests
from anel.ring.ring_view import RingView, decode, encode
from anel.ring.token_map import Placement, TokenMap
from anel.storage.store import Store

_log = logging.getLogger("anel.ring")

META = b"ring"
PULL_TIMEOUT_MS = 2_000
RETRY_MS = 1_000


class Pull(msgspec.Struct, frozen=True, array_like=True):
    """RING_PULL: asks for a peer's view. `epoch` is the sender's, or 0 if it has no view."""

    epoch: int


class Pulled(msgspec.Struct, frozen=True, array_like=True):
    """The answer to RING_PULL.

    Attributes:
        view: The encoded ring view; empty if the asker has the same one, or the sender has none.
    """

    view: bytes


class Ring:
    """One node's view of the ring.

    Attributes:
        epoch: The present view's epoch, or 0 before there is one. Requests carry it.
        token_map: The present view's token map; set only while `is_formed`.
        members: All members, and those that are about to be, in order of node id.
        is_confirmed: Some member has answered with its view since the node's start.
        has_left: A later view does not name this node.
        view_without_self: That view, or None while the node is in its ring.
        when_left: Called once, when `has_left` becomes true.
        listeners: Called with each new view, after it has taken effect.
        conflicts: How many views were refused because they contradict the present one.
    """

    def __init__(self, env: Env, store: Store, self_id: NodeId, requests: Requests) -> None:
        self._env = env
        self._store = store
        self.self_id = self_id
        self._requests = requests
        self._view: RingView | None = None
        self._pulling: dict[NodeId, bool] = {}
        self._heard: dict[NodeId, int] = {}
        self.epoch = 0
        self.is_confirmed = False
        self.has_left = False
        self.view_without_self: RingView | None = None
        self.when_left: list[Callable[[], None]] = []
        self.members: tuple[NodeId, ...] = ()
        self.listeners: list[Callable[[RingView], None]] = []
        self.conflicts = 0

    @property
    def is_formed(self) -> bool:
        """Whether the node belongs to a ring."""
        return self._view is not None

    @property
    def view(self) -> RingView:
        """The present view; only while `is_formed`."""
        assert self._view is not None
        return self._view

    def load(self) -> bool:
        """Load the view from disk; return whether there was one.

        Raises:
            UnknownFormat: A newer release wrote it.
            CorruptData: It cannot be read.
        """
        kept = self._store.get_meta(META)
        if kept is None:
            return False
        self._take(decode(kept))
        return True

    def replicas(self, token: int, replication: Placement) -> tuple[NodeId, ...]:
        """List the replicas of a token, the first copy first (`TokenMap.replicas`)."""
        return self.token_map.replicas(token, replication)

    def locate(self, token: int, replication: Placement, then: Callback) -> None:
        """Call back at once, because the token map knows the replicas of every token."""
        del token, replication
        then()

    def adopt(self, view: RingView) -> bool:
        """Adopt a view if it is newer; return whether it is the present view afterwards.

        It is written at once and synced with the next fsync, which a reply to a peer must wait
        for.
        """
        present = self._view
        if present is not None and view.epoch <= present.epoch:
            if view.epoch == present.epoch and view != present:
                self._refuse(view, "it contradicts the present view of the same epoch")
            return view == present
        if present is not None and view.ring_id != present.ring_id:
            self._refuse(view, "it belongs to another ring")
            return False
        if not view.concerns(self.self_id):
            self._leave(view)
            return False
        self._store.put_meta(META, encode(view))
        self._take(view)
        _log.info(
            "ring epoch %d: %d nodes%s",
            view.epoch,
            len(view.members),
            "" if view.change is None else f"; {view.change.what}",
        )
        for listener in list(self.listeners):
            listener(view)
        return True

    def on_ring_pull(self, peer: NodeId, message: bytes) -> None:
        """Serve RING_PULL; a peer that is ahead is asked in turn."""
        epoch = body_of(message, Pull).epoch
        view = b"" if self._view is None or epoch == self.epoch else encode(self._view)
        kind = MessageType.RING_PULL | REPLY
        self._env.send(peer, pack_control(kind, request_of(message), Pulled(view)))
        self.heard(peer, epoch)

    def heard(self, peer: NodeId, epoch: int) -> None:
        """Record a peer's gossiped epoch, and pull its view if the peer is ahead.

        Gossip reports each epoch only once, so a failed pull is retried while the peer is a
        member.
        """
        self._heard[peer] = epoch
        if self.is_formed and epoch > self.epoch:
            self.pull(peer)

    def pull(self, peer: NodeId) -> None:
        """Pull a peer's view and send our epoch, so that whichever is behind catches up."""
        if self._pulling.get(peer) or not self.is_formed:
            return  # `Joining` fetches a joining node's first view.
        self._pulling[peer] = True

        def done(replies: Replies[RingView | None]) -> None:
            del self._pulling[peer]
            if peer in replies:
                self.is_confirmed = True
                found = replies[peer]
                if found is not None:
                    self.adopt(found)
            elif peer in self.members and self._heard.get(peer, 0) > self.epoch:
                self._env.set_timer(RETRY_MS, lambda: self._again(peer))

        question = (MessageType.RING_PULL, Pull(self.epoch))
        Poll(
            self._env,
            self._requests,
            [peer],
            question,
            read=_pulled_view,
            timeout_ms=PULL_TIMEOUT_MS,
            done=done,
        )

    def _again(self, peer: NodeId) -> None:
        if peer in self._heard:
            self.heard(peer, self._heard[peer])

    def _take(self, view: RingView) -> None:
        self._view = view
        self.epoch = view.epoch
        self.token_map = TokenMap(view)
        self.members = self.token_map.nodes
        self._heard = {peer: self._heard[peer] for peer in self.members if peer in self._heard}
        self.replicas = self.token_map.replicas  # type: ignore[method-assign]  # One call less.

    def _leave(self, view: RingView) -> None:
        if self._view is None:
            self._refuse(view, "this node is not in it")
        elif not self.has_left and view.epoch > self._view.epoch:
            self.has_left, self.view_without_self = True, view
            _log.warning("this node is not in the ring any more, since epoch %d", view.epoch)
            for callback in self.when_left:
                callback()

    def _refuse(self, view: RingView, reason: str) -> None:
        self.conflicts += 1
        _log.error(
            "refused ring view %s of epoch %d with %d nodes: %s (node %s, epoch %d)",
            view.ring_id.hex()[:8],
            view.epoch,
            len(view.members),
            reason,
            short(self.self_id),
            self.epoch,
        )


def _pulled_view(reply: bytes) -> RingView | None:
    """Read the answer to RING_PULL; None where the peer has no ring yet."""
    view = body_of(reply, Pulled).view
    return decode(view) if view else None
