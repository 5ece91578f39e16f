r"""The four calls as bytes of the Redis protocol, and what its answers mean.

::

    put       SET key value NX GET
    update    SET key value XX GET
    get       GET key
    delete    GETDEL key
    answer    $5\r\nhello\r\n   a value      $-1\r\n   nothing      -X ...\r\n   an error

Source: the RESP specification; docs/reference/resp.md.
"""

import re
from base64 import b64encode
from typing import NamedTuple, TypeAlias

from anel.env import Address
from anel.errors import (
    AnelError,
    ConfigurationError,
    LoginFailed,
    NotAuthorised,
    NotReady,
    OutcomeUnknown,
    RemoteProtocolError,
    RequestFailed,
    RequestRefused,
    Unavailable,
    all_errors,
)

Bytes: TypeAlias = bytes | bytearray | memoryview | str
"""A key or a value; text stands for its UTF-8 bytes."""

NOTHING_DONE = (NotReady, Unavailable)
"""Errors that another node may not give, and that leave nothing half done."""

_CODE = re.compile(r"^[A-Z]+ (?:internal )?([A-Z]\d+): (.*)$", re.DOTALL)

DEFAULT_USER = "default"  # Whom a password alone is for, as in Redis.
_REFUSALS = {"NOAUTH": LoginFailed, "WRONGPASS": LoginFailed, "NOPERM": NotAuthorised}
_FULL = "ERR max number of clients reached"  # As Redis says it, so without a code.


class Call(NamedTuple):
    """One call.

    Attributes:
        request: What is sent.
        is_read: It changes nothing, so it may be sent again.
        has_value: The answer is a value or nothing; else it is OK.
    """

    request: bytes
    is_read: bool = False
    has_value: bool = True


def put(key: Bytes, value: Bytes) -> Call:
    """Store a value where there is none."""
    return Call(_array(b"SET", key, value, b"NX", b"GET"))


def update(key: Bytes, value: Bytes) -> Call:
    """Store a value where there is one."""
    return Call(_array(b"SET", key, value, b"XX", b"GET"))


def get(key: Bytes) -> Call:
    """Read a value."""
    return Call(_array(b"GET", key), is_read=True)


def delete(key: Bytes) -> Call:
    """Remove a value."""
    return Call(_array(b"GETDEL", key))


def store(key: Bytes, value: Bytes) -> Call:
    """Store a value, whether there is one or not."""
    return Call(_array(b"SET", key, value, b"GET"))


def swap(key: Bytes, expected: Bytes, value: Bytes) -> Call:
    """Store a value where there is the expected one."""
    return Call(_array(b"SET", key, value, b"IFEQ", expected, b"GET"))


def enable_keyspace_events() -> Call:
    """Turn on the events of all writes, for the whole ring."""
    return Call(_array(b"CONFIG", b"SET", b"notify-keyspace-events", b"KEA"), has_value=False)


class Login(NamedTuple):
    """Who a client is: a role of the ring, and its password."""

    user: str
    password: str

    def request(self) -> bytes:
        """Write the Redis protocol's AUTH."""
        return _array(b"AUTH", self.user, self.password)

    def header(self) -> dict[str, str]:
        """Write HTTP's Basic authentication."""
        pair = b64encode(f"{self.user}:{self.password}".encode()).decode()
        return {"Authorization": f"Basic {pair}"}


def login_of(user: str | None, password: str | None) -> Login | None:
    """Return who a client says it is, if it does.

    Raises:
        ConfigurationError: There is a name and no password.
    """
    if password is None:
        if user is not None:
            raise ConfigurationError(f"user {user!r} needs a password")
        return None
    return Login(DEFAULT_USER if user is None else user, password)


def check_ok(line: bytes) -> None:
    """Read an answer that has no value, such as that to a login.

    Raises:
        AnelError: The node's error.
        RemoteProtocolError: The bytes are no answer.
    """
    if line != b"+OK\r\n":
        size_of(line)


def doors() -> Call:
    """Ask where the node's other doors are."""
    return Call(_array(b"INFO", b"anel"), is_read=True)


def http_door_of(info: bytes | None) -> Address | None:
    """Read the HTTP door's address from the answer to `doors`."""
    for line in (info or b"").decode().splitlines():
        name, _, address = line.partition(":")
        if name == "http":
            host, _, port = address.rpartition(":")
            return host.strip("[]"), int(port)
    return None


def _array(*words: Bytes) -> bytes:
    parts = [b"*%d\r\n" % len(words)]
    for word in words:
        data = raw(word)
        parts.append(b"$%d\r\n%b\r\n" % (len(data), data))
    return b"".join(parts)


def raw(word: Bytes) -> bytes:
    """Return a key or a value as bytes.

    Raises:
        TypeError: It is neither text nor bytes.
    """
    if isinstance(word, str):
        return word.encode()
    if not isinstance(word, bytes | bytearray | memoryview):  # bytes(5) is five zero bytes.
        raise TypeError(
            "a key or a value is str, bytes, bytearray or memoryview, not "
            + type(word).__name__
        )
    return bytes(word)


def size_of(line: bytes) -> int | None:
    """Read an answer's first line: how many bytes the value has, None for nothing.

    Raises:
        AnelError: The node's error.
        RemoteProtocolError: The bytes are no answer.
    """
    text = line.removesuffix(b"\r\n")
    if line.endswith(b"\r\n") and text[:1] == b"-":
        raise error_of(text[1:].decode("latin-1"))
    if line.endswith(b"\r\n") and text == b"$-1":
        return None
    if line.endswith(b"\r\n") and text[:1] == b"$" and text[1:].isdigit():
        return int(text[1:])
    raise RemoteProtocolError("the server is not an Anel Redis port (6379 + k)")


def value_of(body: bytes) -> bytes:
    """Take the value from what follows the first line.

    Raises:
        RemoteProtocolError: The bytes are no answer.
    """
    if not body.endswith(b"\r\n"):
        raise RemoteProtocolError("malformed answer: wrong length")
    return body[:-2]


def error_of(text: str) -> AnelError:
    """Make of a node's error reply the error that the node meant."""
    found = _CODE.match(text)
    if found is None:
        refusal = _REFUSALS.get(text.partition(" ")[0])
        if refusal is not None:
            return refusal(text.partition(" ")[2])
        return _made(NotReady, text) if text == _FULL else RequestRefused(text)
    return coded(*found.groups())


def coded(code: str, message: str) -> AnelError:
    """Make the error of a code."""
    kind = all_errors().get(code)
    if kind is None:
        kind = RequestFailed if code.startswith("X") else RequestRefused
    return _made(kind, message)


def unknown_outcome(message: str) -> AnelError:
    """Say that a call may have been done, and may still be."""
    return _made(OutcomeUnknown, message)


def _made(kind: type[AnelError], message: str) -> AnelError:
    # The node's own numbers are in the text; the class is what callers branch on.
    error = AnelError.__new__(kind)
    error.args = (message,)
    return error
