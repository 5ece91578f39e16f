"""Closes the connections of withdrawn logins, on all ports of all nodes.

A node closes those of a dropped role or key as soon as it learns of the change. A role that may not
log in keeps its connections, as in Redis and Cassandra, until an operator orders them closed.

A node that was away may have run a role's requests after the ring took away its rights. So when it
learns of such a loss, it drops the connections that still wait for replies to that role, and with
them the replies that the listener has withheld.

To check only the rights that a request has used, every door would have to record them. An HTTP
connection belongs to a role only while a request runs, because proxies share their connections
among users.

Source: CORRECTNESS 13; docs/design/security.md#withdrawing-access.
"""

import logging
from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from anel.env import NodeId, address_text, short
from anel.errors import LoginFailed
from anel.node.node import Node
from anel.request_context import RequestContext
from anel.runtime.net.listener import Connection, Listener
from anel.security.roles import Principal

_CLOSE = "close-connections"  # Sent between nodes: never change it.
_TIMEOUT_MS = 3_000  # Far above a round trip, and an operator waits for it.
# A node that is behind the ring's log fetches the missing entries within a round trip or two.
_ATTEMPTS_MAX = 5
_RETRY_MS = 200

_log = logging.getLogger("anel.security")

type Closed = Callable[[dict[NodeId, str]], None]
"""Gets the nodes that have not confirmed an order, each with a name for people."""


class RoleConnections:
    """Closes connections on this node, and orders the other nodes to do so."""

    def __init__(self, node: Node, listeners: Mapping[str, Listener]) -> None:
        self._node = node
        self._listeners = listeners
        # Filled only while the roles change.
        self._unanswered: dict[tuple[str, RequestContext | None], list[Connection]] = {}
        node.roles.when_changing.append(self._note_unanswered)
        # First, since other listeners may end the absence, or flush a connection.
        node.roles.listeners.insert(0, self._drop_unanswered)
        node.door_calls.answerers[_CLOSE] = self._on_order
        # Posted, since the change may come from a request of one of these connections.
        node.roles.listeners.append(partial(node.env.post, self._close))

    def close_everywhere(self, done: Closed, *, role: str = "") -> None:
        """Close the connections of dropped roles and keys, and all those of `role`.

        Call it after the change that keeps their clients from logging in again. A node's answer
        counts only if it had that change when it closed them.
        """
        node, needed_index = self._node, self._log_index()
        self._close(role)
        peers = [*node.ring.members, *node.membership.live_peers()]
        unconfirmed = {peer: self._name(peer) for peer in peers if peer != node.settings.node}

        def ask(attempt: int) -> None:
            node.door_calls.ask(_CLOSE, role.encode(), partial(answered, attempt), _TIMEOUT_MS)

        def answered(attempt: int, replies: dict[NodeId, bytes]) -> None:
            is_one_behind = False
            for peer, reply in replies.items():
                if not reply:
                    continue  # The peer is still starting.
                if msgspec.msgpack.decode(reply, type=int) >= needed_index:
                    unconfirmed.pop(peer, None)
                else:
                    is_one_behind = True
            if is_one_behind and attempt < _ATTEMPTS_MAX:
                node.env.set_timer(_RETRY_MS, partial(ask, attempt + 1))
            else:
                done(unconfirmed)

        ask(1)

    def _on_order(self, _: NodeId, role: bytes) -> bytes:
        self._close(role.decode())
        return msgspec.msgpack.encode(self._log_index())

    def _close(self, role: str = "") -> None:
        for listener in self._listeners.values():
            listener.expel(partial(_objection, role))

    def _note_unanswered(self) -> None:
        if not self._node.gate.is_away:
            return
        for listener in self._listeners.values():
            for login, connection in listener.unanswered():
                self._unanswered.setdefault((login.name, login.context), []).append(connection)

    def _drop_unanswered(self) -> None:
        """Drop without an error, since a write among the requests may have taken effect."""
        unanswered, self._unanswered = self._unanswered, {}
        for (name, context), connections in unanswered.items():
            if context is not None and context.is_cancelled:
                _log.info(
                    "%s lost rights while this node was away; closing its busy connections: %d",
                    name,
                    len(connections),
                )
                for connection in connections:
                    connection.abort()

    def _log_index(self) -> int:
        position = self._node.log.position
        return -1 if position is None else position.index

    def _name(self, peer: NodeId) -> str:
        endpoint = self._node.membership.endpoint(peer)
        if endpoint is None:
            return f"node {short(peer)}"
        name = endpoint.states.get("number", short(peer))
        return f"node {name} ({address_text(endpoint.address)})"


def _objection(barred: str, principal: Principal) -> LoginFailed | None:
    """Return why a login's connections must close, or None if they may stay."""
    credential = principal.credential
    if credential is None:  # A guest or the owner, whose name a role may have too.
        return None
    role = principal.role
    if role is None:
        return LoginFailed(f"role {principal.name} was dropped")
    if role.name == barred:
        return LoginFailed(f"an operator has closed the connections of {role.name}")
    if credential.kind == "key" and not role.accepts(credential):
        return LoginFailed(f"the access key {credential.id} was dropped")
    return None
