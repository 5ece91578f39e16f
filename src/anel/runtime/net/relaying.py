"""The connections that relayed links need beside their own: a helper's second hop, and trials.

    node --hello(helper, target)--> helper --the same hello--> target

After the hello the helper only copies bytes. The handshake, the checks of clocks, the order of
messages and both lanes stay between the two ends. `anel.node.health.relays` chooses the routes.

Both hops use TLS, or neither does. On plain hops the helper checks who runs its two neighbours, if
it or either end would do so on a direct link.
"""

import asyncio
from collections.abc import Callable
from typing import cast

from msgspec.structs import replace

from anel.env import Address, NodeId
from anel.errors import PeerRefused
from anel.internode.handshake import Hello, Lane, Refusal, encode_hello
from anel.runtime.net.bulk_lane import LaneOwner
from anel.runtime.net.link import Accepted, Dialled, limit_buffers


class Onward(asyncio.Protocol):
    """A helper's connection to the target. It ends together with the incoming one.

    Args:
        count: Called with the size of each piece that is passed on.
        check_user: If given, it raises `PeerRefused` when another user runs the target.
    """

    def __init__(
        self,
        incoming: Accepted,
        hello: Hello,
        address: Address,
        count: Callable[[int], None],
        check_user: Callable[[asyncio.BaseTransport], None] | None,
    ) -> None:
        assert incoming.transport is not None
        self.address = address
        self.hello = hello
        self.is_secure = incoming.is_secure
        self._incoming = incoming.transport
        self._count = count
        # A trial carries nothing, and its target has closed before its user can be looked up.
        self._check_user = None if hello.lane is Lane.TRIAL else check_user
        self._transport: asyncio.Transport | None = None
        self._has_answered = False
        self._is_full = False
        self._is_over = False

    def is_superseded_by(self, later: Hello) -> bool:
        """Return whether a hello opens the same lane again; its sender may have left unnoticed."""
        own = self.hello
        is_same = (own.node_id, own.target, own.lane) == (
            later.node_id,
            later.target,
            later.lane,
        )
        is_newer = (later.generation, later.link_number) > (own.generation, own.link_number)
        return is_same and is_newer and own.lane is not Lane.TRIAL

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport = cast("asyncio.Transport", transport)
        if self._is_over:
            transport.abort()
            return
        limit_buffers(transport)
        transport.write(encode_hello(self.hello))

    def pass_on(self, data: bytes) -> None:
        if self._transport is None or not self._has_answered:
            self.abandon()  # No frame may come before the target's hello.
        elif not self._is_over:
            self._transport.write(data)
            self._count(len(data))
            if self._is_full:
                self._incoming.pause_reading()

    def data_received(self, data: bytes) -> None:
        """Pass the target's greeting back, and later its confirmation of the link's end."""
        assert self._transport is not None
        if self._check_user is not None and not self._has_answered:
            try:
                self._check_user(self._transport)
            except PeerRefused:
                self.abandon()  # This node's own link to that address logs the reason.
        self._has_answered = True
        if not self._is_over:
            self._incoming.write(data)

    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False
        if not self._is_over:
            self._incoming.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self.abandon()

    def abandon(self) -> None:
        """Close both connections, and drop the frames that they still hold."""
        if not self._is_over:
            self._is_over = True
            self._incoming.close()  # A refusal may still be on its way back.
            if self._transport is not None:
                self._transport.abort()


class Trial:
    """Owns a connection that only finds out whether a peer answers on a route (`DialOwner`)."""

    def __init__(self, owner: LaneOwner, peer: NodeId, done: Callable[[bool], None]) -> None:
        self._owner = owner
        self._peer = peer
        self._done = done
        self._has_passed = False

    def own_hello(self) -> Hello:
        return replace(self._owner.own_hello(), lane=Lane.TRIAL)

    def connected(self, connection: Dialled) -> None:
        self._owner.connected(connection)

    def answered(self, connection: Dialled, hello: Hello) -> None:
        self._has_passed = hello.node_id == self._peer
        connection.abandon()

    def refused(self, connection: Dialled, refusal: Refusal) -> None:
        """Log nothing, since trials are expected to fail."""

    def writable(self, connection: Dialled) -> None:
        """Do nothing, since a trial sends only its hello."""

    def lost(self, connection: Dialled) -> None:
        self._owner.dialled.pop(connection, None)
        self._done(self._has_passed)
