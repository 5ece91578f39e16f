"""The native protocol's constants, and the encoding of its strings, bytes, maps and addresses.

    envelope   version 1 | flags 1 | stream 2 | opcode 1 | size 4 | body
    [string]   size 2 | utf-8        [long string]  size 4 | utf-8
    [bytes]    size 4 | bytes, -1: null             [short bytes]  size 2 | bytes

Integers are big-endian. The frequent messages (EXECUTE, QUERY) are decoded by slicing, in
`parameters`; `Reader` decodes the rare ones.

Source: native protocol v3, v4 and v5, sections 2 to 4.
"""

import struct
from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from typing import Final

from anel.env import Address
from anel.errors import RemoteProtocolError

VERSION_MIN: Final = 3
VERSION_MAX: Final = 5
RESPONSE: Final = 0x80  # The first bit of the version byte: from server to client.

HEADER: Final = struct.Struct(">BBhBI")
HEADER_SIZE: Final = HEADER.size

# Opcodes.
ERROR: Final = 0x00
STARTUP: Final = 0x01
READY: Final = 0x02
AUTHENTICATE: Final = 0x03
OPTIONS: Final = 0x05
SUPPORTED: Final = 0x06
QUERY: Final = 0x07
RESULT: Final = 0x08
PREPARE: Final = 0x09
EXECUTE: Final = 0x0A
REGISTER: Final = 0x0B
EVENT: Final = 0x0C
BATCH: Final = 0x0D
AUTH_RESPONSE: Final = 0x0F
AUTH_SUCCESS: Final = 0x10

OPCODE_NAMES: Final = {
    ERROR: "ERROR",
    STARTUP: "STARTUP",
    READY: "READY",
    AUTHENTICATE: "AUTHENTICATE",
    OPTIONS: "OPTIONS",
    SUPPORTED: "SUPPORTED",
    QUERY: "QUERY",
    RESULT: "RESULT",
    PREPARE: "PREPARE",
    EXECUTE: "EXECUTE",
    REGISTER: "REGISTER",
    EVENT: "EVENT",
    BATCH: "BATCH",
    0x0E: "AUTH_CHALLENGE",
    AUTH_RESPONSE: "AUTH_RESPONSE",
    AUTH_SUCCESS: "AUTH_SUCCESS",
}

# Flags of an envelope.
COMPRESSED: Final = 0x01
TRACING: Final = 0x02
PAYLOAD: Final = 0x04
WARNING: Final = 0x08

# Kinds of RESULT.
KIND_VOID: Final = 1
KIND_ROWS: Final = 2
KIND_SET_KEYSPACE: Final = 3
KIND_PREPARED: Final = 4
KIND_SCHEMA_CHANGE: Final = 5

U16: Final = struct.Struct(">H")
I32: Final = struct.Struct(">i")
U32: Final = struct.Struct(">I")
I64: Final = struct.Struct(">q")


def envelope(version: int, stream: int, opcode: int, body: bytes, flags: int = 0) -> bytes:
    """Return a response's envelope: the header, followed by `body`."""
    return HEADER.pack(version | RESPONSE, flags, stream, opcode, len(body)) + body


def string(text: str) -> bytes:
    """Write [string], truncated at a character boundary if it exceeds 65,535 bytes."""
    raw = text.encode()
    if len(raw) > 0xFFFF:
        raw = raw[:0xFFFF].decode(errors="ignore").encode()
    return U16.pack(len(raw)) + raw


def string_list(texts: Sequence[str]) -> bytes:
    """Write [string list]."""
    return U16.pack(len(texts)) + b"".join(map(string, texts))


def string_multimap(entries: Mapping[str, Sequence[str]]) -> bytes:
    """Write [string multimap]."""
    parts = [U16.pack(len(entries))]
    for key, values in entries.items():
        parts += [string(key), string_list(values)]
    return b"".join(parts)


def short_bytes(data: bytes) -> bytes:
    """Write [short bytes]."""
    return U16.pack(len(data)) + data


def long_bytes(data: bytes) -> bytes:
    """Write [bytes]."""
    return I32.pack(len(data)) + data


def inet_address(host: str) -> bytes:
    """Write [inetaddr]: an address without a port."""
    packed = ip_address(host).packed
    return bytes((len(packed),)) + packed


def inet(address: Address) -> bytes:
    """Write [inet]: an address with its port."""
    return inet_address(address[0]) + I32.pack(address[1])


class Reader:
    """Reads the values of a body in sequence; used for the rare messages.

    Attributes:
        at: Where the next value begins.

    Raises:
        RemoteProtocolError: From every method, if the body is truncated or malformed.
    """

    __slots__ = ("at", "body")

    def __init__(self, body: bytes) -> None:
        self.body = body
        self.at = 0

    def take(self, size: int) -> bytes:
        """Read `size` bytes."""
        end = self.at + size
        if size < 0 or end > len(self.body):
            raise RemoteProtocolError("the body of the message ends too early")
        taken = self.body[self.at : end]
        self.at = end
        return taken

    def short(self) -> int:
        """Read [short]."""
        return int.from_bytes(self.take(2), "big")

    def int(self) -> int:
        """Read [int]."""
        return int.from_bytes(self.take(4), "big", signed=True)

    def string(self) -> str:
        """Read [string]."""
        return _text(self.take(self.short()))

    def long_string(self) -> str:
        """Read [long string]."""
        return _text(self.take(self.int()))

    def string_list(self) -> list[str]:
        """Read [string list]."""
        return [self.string() for _ in range(self.short())]

    def string_map(self) -> dict[str, str]:
        """Read [string map]."""
        entries: dict[str, str] = {}
        for _ in range(self.short()):
            key = self.string()
            entries[key] = self.string()
        return entries

    def skip_payload(self) -> None:
        """Skip a [bytes map]: a custom payload, which Anel ignores."""
        for _ in range(self.short()):
            self.take(self.short())
            self.take(max(0, self.int()))


def _text(raw: bytes) -> str:
    try:
        return raw.decode()
    except UnicodeDecodeError as error:
        raise RemoteProtocolError("a string of the message is not UTF-8") from error
