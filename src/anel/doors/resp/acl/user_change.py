"""Applies the arguments of ACL SETUSER to a role.

    on off nopass resetpass reset clearselectors    >password <password #sha256 !sha256
    (selector)                                      everything else: a rule of `rules.py`

Password hashing is slow and happens elsewhere: `digests` lists the passwords to hash, and `Draft`
is given the results.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from hashlib import sha256

import msgspec

from anel.doors.resp.acl.rules import (
    NOTHING,
    CommandNames,
    RuleError,
    Selector,
    read_selector,
    write_rules,
)
from anel.errors import InvalidRequest
from anel.limits import RESP_ACL_BYTES_MAX
from anel.security.role import NO_PASSWORD, PASSWORDS_MAX, Role

_DIGEST = re.compile(rb"[0-9a-f]{64}")
_BAD_DIGEST = (
    "The password hash must be exactly 64 characters and contain only lowercase hexadecimal "
    "characters"
)
_NO_SUCH_PASSWORD = "The password you are trying to remove from the user does not exist"
_IGNORED = ("", "sanitize-payload", "skip-sanitize-payload")  # About RESTORE of foreign dumps.


def joined(words: Iterable[bytes]) -> list[bytes]:
    """Join selectors that were split across arguments, such as `(+get` `~a)`.

    Raises:
        RuleError: A selector has no closing parenthesis.
    """
    found: list[bytes] = []
    selector = b""
    for word in words:
        selector = selector + b" " + word if selector else word
        if selector.startswith(b"(") and not selector.endswith(b")"):
            continue
        found.append(selector)
        selector = b""
    if selector:
        shown = selector.decode(errors="replace")
        raise RuleError(f"Unmatched parenthesis in acl selector starting at '{shown}'.")
    return found


def digests(words: Iterable[bytes]) -> dict[bytes, bool]:
    """Map the SHA-256 of each password in the arguments to whether it is being added."""
    found: dict[bytes, bool] = {}
    for word in words:
        digest = _digest_of(word)
        if digest is not None:
            found[digest] = found.get(digest, False) or word[:1] in {b">", b"#"}
    return found


def _digest_of(word: bytes) -> bytes | None:
    if word[:1] in {b">", b"<"}:
        return sha256(word[1:]).digest()
    if word[:1] in {b"#", b"!"} and _DIGEST.fullmatch(word[1:]):
        return bytes.fromhex(word[1:].decode())
    return None


class Draft:
    """A role that is being changed by the arguments of ACL SETUSER, from left to right.

    Args:
        selectors: The role's current rules, which the arguments extend.
        stored: The stored form of each password, by its SHA-256.
    """

    def __init__(
        self,
        role: Role,
        selectors: Sequence[Selector],
        names: CommandNames,
        stored: Mapping[bytes, str],
    ) -> None:
        self._role = role
        self._names = names
        self._stored = stored
        self._can_login = role.can_login
        self._passwords = list(role.passwords)
        self._is_open = role.is_open
        self._before = list(selectors) or [NOTHING]
        self._own, *self._others = self._before

    def take(self, word: bytes) -> None:
        """Apply one argument.

        Raises:
            RuleError: The argument is invalid.
        """
        try:
            text = word.decode()
        except UnicodeDecodeError:
            if word[:1] not in {b">", b"<"}:
                raise RuleError("Must be valid UTF-8") from None
            text = word[:1].decode()
        match text.lower():
            case "on" | "off":
                self._can_login = text.lower() == "on"
            case "nopass" | "resetpass":
                self._passwords.clear()
                self._is_open = text.lower() == "nopass"
            case "clearselectors":
                self._others.clear()
            case "reset":
                self._can_login = self._is_open = False
                self._passwords.clear()
                self._own, self._others = NOTHING, []
            case known if known in _IGNORED:
                pass
            case _ if text[0] in "><#!":
                self._take_password(word)
            case _ if text[0] == "(":
                self._others.append(read_selector(text, self._names))
            case _:
                self._own = self._own.with_rule(text, self._names)

    def _take_password(self, word: bytes) -> None:
        digest = _digest_of(word)
        if digest is None:
            raise RuleError(_BAD_DIGEST)
        stored = self._stored.get(digest, "")
        if word[:1] in {b">", b"#"}:
            self._is_open = False
            if stored not in self._passwords:
                self._passwords.append(stored)
            if len(self._passwords) > PASSWORDS_MAX:
                raise RuleError(f"A user has at most {PASSWORDS_MAX} passwords")
        elif stored in self._passwords:
            self._passwords.remove(stored)
        else:
            raise RuleError(_NO_SUCH_PASSWORD)

    def role(self) -> Role:
        """Return the changed role.

        Raises:
            InvalidRequest: Its rules are too long, or inherited ones cannot be copied.
        """
        selectors = [self._own, *self._others]
        rules = self._role.redis.removeprefix(NO_PASSWORD).lstrip()
        if selectors != self._before:  # Otherwise a role without its own rules gets none.
            rules = self._rules_text()
        if self._is_open:
            rules = f"{NO_PASSWORD} {rules or self._rules_text()}"
        if len(rules.encode()) > RESP_ACL_BYTES_MAX:
            raise InvalidRequest(
                f"the rules of a user may have at most {RESP_ACL_BYTES_MAX} bytes"
            )
        return msgspec.structs.replace(
            self._role,
            can_login=self._can_login,
            passwords=tuple(self._passwords),
            redis=rules,
        )

    def _rules_text(self) -> str:
        for selector in self._others:
            # Such a rule would close its selector, and the rules after it would apply to the root.
            if any(rule.endswith(")") for rule in str(selector).split()):
                raise InvalidRequest(
                    "an inherited rule that ends in ')' cannot be copied into a selector; "
                    "add 'clearselectors' to leave out the inherited rules"
                )
        return write_rules([self._own, *self._others])
