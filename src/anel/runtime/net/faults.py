"""Fault injection for a node: slow, lossy and cut links, clock skew, and a full disk.

For `anel.testing` and `anel chaos`. Production nodes run `NodeServer`, which has none of this
and pays nothing for it::

    Faults           the current faults of one node; none by default
    FaultyTransport  links that are cut, lose messages or deliver them late, in order
    FaultyServer     accepts Faults at any time and keeps them across restarts
"""

from collections import deque
from typing import Any, cast

import msgspec

from anel.config import Strict
from anel.env import Callback, NodeId
from anel.errors import DiskFailed
from anel.internode.handshake import Hello
from anel.limits import PEER_QUEUE_BYTES_MAX
from anel.node.node import Node
from anel.runtime.net.link import UNTAKEN_MS_MAX, Accepted
from anel.runtime.net.transport import Transport
from anel.runtime.server import NodeServer


class Faults(Strict, frozen=True):
    """The faults injected into one node.

    Attributes:
        cut: The ids of the nodes that it is cut off from, as 32 hex digits each.
        cut_links: The ids of the nodes whose connections to it silently carry nothing. Unlike
            with `cut`, a third node can relay their links.
        delay_ms: The delay of each message that it sends to another node.
        drop: The fraction of its messages to other nodes that is lost, from 0 to 1.
        skew_ms: How far its clock is ahead, or behind if negative.
        full_disk: Whether its disk is full. The node then refuses all writes until it is
            restarted, even if there is space again. It cannot start while the disk is full.
    """

    cut: tuple[str, ...] = ()
    cut_links: tuple[str, ...] = ()
    delay_ms: int = 0
    drop: float = 0.0
    skew_ms: int = 0
    full_disk: bool = False


NO_FAULTS = Faults()


class _Cuttable(Accepted):
    """An incoming connection that ignores what crosses a cut link, and then times out like TCP."""

    _neighbour = b""  # The node that has dialled it.
    _has_lost_bytes = False

    @property
    def _is_cut(self) -> bool:
        return self._neighbour in cast("FaultyTransport", self._owner).cut_links

    def on_hello(self, hello: Hello) -> None:
        is_second_hop = hello.target == self._owner.own_hello().node_id
        self._neighbour = hello.helper if is_second_hop else hello.node_id
        if not self._is_cut:
            super().on_hello(hello)

    def data_received(self, data: bytes) -> None:
        if not self._is_cut:
            if self._has_lost_bytes:
                self.abort()
            else:
                super().data_received(data)
        elif not self._has_lost_bytes:
            self._has_lost_bytes = True
            self._loop.call_later(UNTAKEN_MS_MAX / 1000, self.abort)


class FaultyTransport(Transport):
    """A transport with the faults `cut_links`, `delay_ms` and `drop` of `Faults`."""

    accepts: type[Accepted] = _Cuttable
    cut_links: tuple[bytes, ...] = ()
    delay_ms = 0
    drop = 0.0

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self._late: deque[tuple[float, NodeId, bytes]] = deque()
        self._late_bytes = 0

    def send(self, peer: NodeId, message: bytes) -> bool:
        """Queue a message, or drop or delay it as the injected faults require."""
        if not (self.drop or self.delay_ms or self._late) or not self.is_up(peer):
            return super().send(peer, message)
        if self.drop and self._random.random() < self.drop:
            return True  # `send` does not promise delivery.
        if self._late_bytes + len(message) > PEER_QUEUE_BYTES_MAX:
            return False
        due = self._loop.time() + self.delay_ms / 1000
        if not self._late:
            self._loop.call_at(due, self._send_late)
        else:
            due = max(due, self._late[-1][0])  # Keep the messages in order.
        self._late.append((due, peer, message))
        self._late_bytes += len(message)
        return True

    def prepare_reply(self, peer: NodeId, message: bytes) -> Callback | None:
        """Leave the reply to `send` while any fault is injected."""
        if self.drop or self.delay_ms or self.cut_links:
            return None
        return super().prepare_reply(peer, message)

    def _send_late(self) -> None:
        late, now = self._late, self._loop.time()
        while late and late[0][0] <= now:
            _, peer, message = late.popleft()
            self._late_bytes -= len(message)
            super().send(peer, message)
        if late:
            self._loop.call_at(late[0][0], self._send_late)


class FaultyServer(NodeServer):
    """A real node into which faults can be injected."""

    links: type[Transport] = FaultyTransport
    is_time_faked = True
    faults = NO_FAULTS

    def suffer(self, faults: Faults) -> None:
        """Replace the node's faults. They stay in effect across restarts."""
        former, self.faults = self.faults, faults
        if self.is_running:
            self._change(former)

    def _build(self, *args: Any) -> Node:
        if self.faults.full_disk:
            raise DiskFailed("the disk is full; free some space and start the node again")
        node = super()._build(*args)
        self._change(NO_FAULTS)
        return node

    def _change(self, former: Faults) -> None:
        faults, running = self.faults, self.running
        transport, env, store = running.transport, running.env, running.store
        assert isinstance(transport, FaultyTransport)
        for peer in former.cut:
            if peer not in faults.cut:
                transport.unblock(NodeId(bytes.fromhex(peer)))
        for peer in faults.cut:
            if peer not in former.cut:
                transport.block(NodeId(bytes.fromhex(peer)))
        transport.cut_links = tuple(map(bytes.fromhex, faults.cut_links))
        transport.delay_ms, transport.drop = faults.delay_ms, faults.drop
        env.skew_us = 1000 * faults.skew_ms
        if faults.full_disk != former.full_disk:
            store.fill_disk(is_full=faults.full_disk)


def read_faults(text: bytes) -> Faults:
    """Read faults from JSON.

    Raises:
        msgspec.MsgspecError: The text is not a valid `Faults` object.
    """
    return msgspec.json.decode(text, type=Faults)
