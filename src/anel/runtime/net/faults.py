"""A node that can be made to suffer: slow, lost and cut links, a wrong clock, a full disk.

For `anel.testing` and `anel chaos`. Nodes that serve people run `NodeServer`, which has none of
this and pays nothing for it::

    Faults           what one node suffers just now; the default is nothing
    FaultyTransport  links that lose messages or deliver them late, in order
    FaultyServer     takes Faults at any time and keeps them through restarts
"""

from collections import deque
from typing import Any

import msgspec

from anel.config import Strict
from anel.env import NodeId
from anel.errors import DiskFailed
from anel.limits import PEER_QUEUE_BYTES_MAX
from anel.node.node import Node
from anel.runtime.net.transport import Transport
from anel.runtime.server import NodeServer


class Faults(Strict, frozen=True):
    """What one node suffers.

    Attributes:
        cut: Node ids, 32 hexadecimal digits each, with which it exchanges nothing.
        delay_ms: Each message to another node leaves so much later.
        drop: The share of its messages to other nodes that is lost, 0 to 1.
        skew_ms: Its clock is so much ahead; behind when negative.
        full_disk: Its disk has no room: it refuses every write, and so it does once there is
            room again, until it is restarted. Without room it does not start.
    """

    cut: tuple[str, ...] = ()
    delay_ms: int = 0
    drop: float = 0.0
    skew_ms: int = 0
    full_disk: bool = False


NO_FAULTS = Faults()


class FaultyTransport(Transport):
    """The links of a node, which lose messages and deliver late when told to.

    Attributes:
        delay_ms: As in `Faults`.
        drop: Likewise.
    """

    delay_ms = 0
    drop = 0.0

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self._late: deque[tuple[float, NodeId, bytes]] = deque()
        self._late_bytes = 0

    def send(self, peer: NodeId, message: bytes) -> bool:
        """Queue one message, lose it, or hold it back."""
        if not (self.drop or self.delay_ms or self._late) or not self.is_up(peer):
            return super().send(peer, message)
        if self.drop and self._random.random() < self.drop:
            return True  # An attempt is all that is promised.
        if self._late_bytes + len(message) > PEER_QUEUE_BYTES_MAX:
            return False
        due = self._loop.time() + self.delay_ms / 1000
        if not self._late:
            self._loop.call_at(due, self._send_late)
        else:
            due = max(due, self._late[-1][0])  # None overtakes another.
        self._late.append((due, peer, message))
        self._late_bytes += len(message)
        return True

    def _send_late(self) -> None:
        late, now = self._late, self._loop.time()
        while late and late[0][0] <= now:
            _, peer, message = late.popleft()
            self._late_bytes -= len(message)
            super().send(peer, message)
        if late:
            self._loop.call_at(late[0][0], self._send_late)


class FaultyServer(NodeServer):
    """A node with everything real around it, and faults on demand."""

    links: type[Transport] = FaultyTransport
    faults = NO_FAULTS

    def suffer(self, faults: Faults) -> None:
        """Suffer exactly this from now on; lasts through restarts."""
        former, self.faults = self.faults, faults
        if self.is_running:
            self._change(former)

    def _build(self) -> Node:
        if self.faults.full_disk:
            raise DiskFailed("the disk is full; free some space and start the node again")
        node = super()._build()
        self._change(NO_FAULTS)
        return node

    def _change(self, former: Faults) -> None:
        faults, transport, env, store = self.faults, self.transport, self.env, self.store
        assert isinstance(transport, FaultyTransport)
        assert env is not None
        assert store is not None
        for peer in former.cut:
            if peer not in faults.cut:
                transport.unblock(NodeId(bytes.fromhex(peer)))
        for peer in faults.cut:
            if peer not in former.cut:
                transport.block(NodeId(bytes.fromhex(peer)))
        transport.delay_ms, transport.drop = faults.delay_ms, faults.drop
        env.skew_us = 1000 * faults.skew_ms
        if faults.full_disk != former.full_disk:
            store.fill_disk(is_full=faults.full_disk)


def read_faults(text: bytes) -> Faults:
    """Read faults from JSON.

    Raises:
        msgspec.MsgspecError: It is none.
    """
    return msgspec.json.decode(text, type=Faults)
