"""Makes a console login valid on every node, although only one node keeps its pass.

The cookie is ISSUER.PASS. Any other node asks the issuer about the pass's id, and trusts the answer
for a second. The owner's passes are valid only at their issuer.

A flood of made-up cookies can make a node refuse passes that it has not yet seen, but not those
that it knows.

Source: docs/design/security.md#console-logins.
"""

import re
from collections import Counter
from collections.abc import Callable
from functools import partial

import msgspec

from anel.doors.kit.backend import Backend
from anel.env import NodeId
from anel.limits import HTTP_CONNECTIONS_MAX
from anel.security.audit import Origin
from anel.security.logins import Entered
from anel.security.passes import PASSES_MAX, Pass, forget_withdrawn, id_of
from anel.security.role import Credential
from anel.security.roles import Principal

_FIND, _END = "find-pass", "end-pass"  # Sent between nodes: never change them.
_COOKIE = re.compile(r"([0-9a-f]{32})\.([A-Za-z0-9_-]{43})")
# Both count from the question, and so bound how long a pass works here after its logout.
TRUST_NS = 1_000_000_000
_TIMEOUT_MS = 2_000
# Open questions to one node about passes that it has never confirmed. Each holds a connection, so
# made-up cookies that name a silent node must not get them all.
QUESTIONS_MAX = HTTP_CONNECTIONS_MAX // 4

_EXPIRED = "the session has expired; log in again"
_NO_ANSWER = "the node that holds this session does not answer; log in again"


class _Holder(msgspec.Struct, array_like=True):
    """An issuer's answer about a valid pass. Every node has these hashes among its roles."""

    role: str
    credential: Credential
    passwords: tuple[str, ...]


class RingPasses:
    """Issues, checks and ends the passes in browsers' cookies."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._logins = backend.logins
        self._own = backend.logins.passes
        self._confirmed: dict[str, Pass] = {}  # By cookie; each ends when the trust in it does.
        self._questions = Counter[NodeId]()
        backend.logins.roles.listeners.append(partial(forget_withdrawn, self._confirmed))
        backend.door_calls.answerers[_FIND] = self._on_find
        backend.door_calls.answerers[_END] = self._on_end

    def give(self, principal: Principal) -> str:
        """Return the cookie for a client that has just logged in."""
        return f"{self._backend.node.hex()}.{self._own.give(principal)}"

    def log_in(self, cookie: str, origin: Origin, done: Entered) -> None:
        """Find a cookie's principal; `done` is called once, possibly before this returns."""
        issuer, pass_id = self._parse(cookie)
        if issuer == self._backend.node:
            self._admit(self._own.get(pass_id), origin, done)
            return
        asked_ns = self._backend.now_ns()
        known = self._confirmed.get(cookie)
        if known is not None and asked_ns < known.ends_ns:
            self._admit(known, origin, done)
            return

        def answered(reply: bytes) -> None:
            if reply:
                self._admit(self._remember(cookie, reply, asked_ns), origin, done)
            else:
                done(self._logins.refuse("", origin, _NO_ANSWER))

        self._ask(_FIND, cookie, answered)

    def end(self, cookie: str, done: Callable[[bool], None]) -> None:
        """End a cookie's pass; `done` learns whether its issuer has confirmed that."""
        issuer, pass_id = self._parse(cookie)
        if issuer == self._backend.node:
            self._own.end(pass_id)
            done(True)
            return

        def answered(reply: bytes) -> None:
            self._confirmed.pop(cookie, None)
            done(bool(reply))

        self._ask(_END, cookie, answered)

    def _parse(self, cookie: str) -> tuple[NodeId, bytes]:
        """Return the issuer and the pass's id; a malformed cookie is an unknown one of this node."""
        found = _COOKIE.fullmatch(cookie)
        if found is None:
            return self._backend.node, b""
        return NodeId(bytes.fromhex(found[1])), id_of(found[2])

    def _admit(self, found: Pass | None, origin: Origin, done: Entered) -> None:
        if found is None or found.is_withdrawn:
            done(self._logins.refuse("", origin, _EXPIRED))
        else:
            done(found.principal)

    def _ask(self, question: str, cookie: str, done: Callable[[bytes], None]) -> None:
        """Call a cookie's issuer; the reply is empty if it cannot be asked, or does not answer."""
        calls = self._backend.door_calls
        issuer, pass_id = self._parse(cookie)
        has_room = cookie in self._confirmed or self._questions[issuer] < QUESTIONS_MAX
        if not has_room or issuer not in calls.live_peers():
            done(b"")
            return

        def answered(reply: bytes) -> None:
            self._questions[issuer] -= 1
            done(reply)

        self._questions[issuer] += 1
        calls.ask_one(question, pass_id, issuer, _TIMEOUT_MS, answered)

    def _remember(self, cookie: str, reply: bytes, asked_ns: int) -> Pass | None:
        self._confirmed.pop(cookie, None)
        holder: _Holder | None = msgspec.msgpack.decode(reply, type=_Holder | None)
        roles = self._logins.roles
        if holder is None or roles.get(holder.role) is None:
            return None
        principal = roles.principal(holder.role, holder.credential)
        found = Pass(principal, holder.passwords, asked_ns + TRUST_NS)
        self._confirmed[cookie] = found
        if len(self._confirmed) > PASSES_MAX:
            del self._confirmed[next(iter(self._confirmed))]
        return found

    def _on_find(self, _: NodeId, pass_id: bytes) -> bytes:
        found = self._own.get(pass_id)
        # The owner has no credential. It has shown only that it can read this node's folder.
        if found is None or found.principal.credential is None:
            return msgspec.msgpack.encode(None)
        holder = _Holder(found.principal.name, found.principal.credential, found.passwords)
        return msgspec.msgpack.encode(holder)

    def _on_end(self, _: NodeId, pass_id: bytes) -> bytes:
        self._own.end(pass_id)
        return msgspec.msgpack.encode(None)
