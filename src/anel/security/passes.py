"""Passes: session tokens that a client sends in place of its password after logging in.

A pass is random and is kept only in the memory of the node that issued it. It expires after 12
hours, or as soon as its role is dropped, loses the right to log in, or changes its passwords.
"""

from base64 import urlsafe_b64encode
from collections.abc import Callable
from functools import partial
from hashlib import sha256
from typing import Any, NamedTuple

from anel.security.roles import OWNER, Principal, Roles

LIFETIME_S = 12 * 3600
PASSES_MAX = 10_000  # Beyond this the oldest is evicted; far more than one node has users.
_SIZE = 32


class Pass(NamedTuple):
    """Whom a pass stands for, the passwords that the role had at the login, and its expiry."""

    principal: Principal
    passwords: tuple[str, ...]
    ends_ns: int

    @property
    def is_withdrawn(self) -> bool:
        """Whether its role is gone, may not log in, or has other passwords."""
        if self.principal is OWNER:
            return False
        role = self.principal.role
        return role is None or not role.can_login or role.passwords != self.passwords


def id_of(text: str) -> bytes:
    """Return the id by which nodes know a pass. It does not reveal the pass."""
    return sha256(text.encode()).digest()


def forget_withdrawn(passes: dict[Any, Pass]) -> None:
    """Call this at each change of roles, so that no pass revives when its role may log in again."""
    for key, found in list(passes.items()):
        if found.is_withdrawn:
            del passes[key]


class Passes:
    """The passes that one node has issued.

    Args:
        now_ns: Returns the monotonic time.
        draw: Returns the given number of cryptographically random bytes.
    """

    def __init__(
        self, roles: Roles, now_ns: Callable[[], int], draw: Callable[[int], bytes]
    ) -> None:
        self._roles = roles
        self._now_ns = now_ns
        self._draw = draw
        self._given: dict[bytes, Pass] = {}
        roles.listeners.append(partial(forget_withdrawn, self._given))

    def give(self, principal: Principal) -> str:
        """Issue a pass to a client that has just logged in."""
        text = urlsafe_b64encode(self._draw(_SIZE)).decode().rstrip("=")
        role = self._roles.get(principal.name)
        passwords = () if role is None else role.passwords
        ends_ns = self._now_ns() + LIFETIME_S * 1_000_000_000
        self._given[id_of(text)] = Pass(principal, passwords, ends_ns)
        if len(self._given) > PASSES_MAX:
            del self._given[next(iter(self._given))]
        return text

    def find(self, text: str) -> Principal | None:
        """Return the principal of a pass, or None if the pass is unknown or has expired."""
        found = self.get(id_of(text))
        return None if found is None else found.principal

    def get(self, pass_id: bytes) -> Pass | None:
        found = self._given.get(pass_id)
        if found is None or self._now_ns() >= found.ends_ns:
            return None
        return found

    def end(self, pass_id: bytes) -> None:
        """Revoke a pass."""
        self._given.pop(pass_id, None)
