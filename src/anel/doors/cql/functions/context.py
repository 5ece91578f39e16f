"""What functions need from their node: the time and unique identifiers.

Code that runs at the leader uses this module.

Both kinds of uuid are derived from the node's id and from its clock, which never returns the
same time twice. So they are unique in the ring without relying on randomness.

Source: RFC 4122, sections 4.2 (time) and 4.4 (random, here a hash).
"""

from collections.abc import Callable
from hashlib import blake2b
from typing import Protocol

from anel.data.types.moments import timestamp_text
from anel.env import NodeId
from anel.errors import InvalidRequest

# From the start of the Gregorian calendar to the Unix epoch, in units of 100 ns.
GREGORIAN = 0x01B21DD213814000
_UNITS_PER_US = 10
_UNITS_PER_MS = 10_000
# While the timestamps lead the wall clock by less, order matters more than the time of day.
_LEAD_US_MAX = 60_000_000


class Node(Protocol):
    """The part of the node that functions need (`anel.doors.cql.backend.CqlBackend`)."""

    def now(self) -> int:
        """Return a timestamp in microseconds, greater than all earlier ones of this node."""

    def now_ms(self) -> int:
        """Return the wall clock, milliseconds since the Unix epoch."""


def _tail_of(seed: bytes) -> bytes:
    """Derive the last eight bytes of a timeuuid (clock sequence and node) from `seed`."""
    tail = bytearray(blake2b(seed, digest_size=8).digest())
    tail[0] = tail[0] & 0x3F | 0x80
    tail[2] |= 1  # Set the multicast bit, so that it matches no real MAC address.
    return bytes(tail)


class Context:
    """Provides CQL functions with this node's time and with new uuids.

    Args:
        node_id: Makes its identifiers differ from those of all other nodes.
    """

    __slots__ = ("_last_bytes", "_last_units", "_node_id", "_now", "now_ms")

    def __init__(self, node: Node, node_id: NodeId) -> None:
        self._now = node.now
        self.now_ms: Callable[[], int] = node.now_ms
        self._node_id = node_id
        self._last_bytes = _tail_of(node_id)
        self._last_units = 0

    def timeuuid(self) -> bytes:
        """Return a new timeuuid, later than the last unless a wrong clock was corrected."""
        stamp, wall_us = self._now(), self.now_ms() * 1000
        if stamp - wall_us < _LEAD_US_MAX:
            return timeuuid_of(stamp * _UNITS_PER_US, self._last_bytes)
        # Applications read the time of day from a timeuuid, so use the wall clock. That may
        # repeat, so the remaining bytes are derived from the unique timestamp.
        self._last_units = max(self._last_units + 1, wall_us * _UNITS_PER_US)
        return timeuuid_of(self._last_units, _tail_of(self._node_id + stamp.to_bytes(8, "big")))

    def uuid(self) -> bytes:
        """Make a uuid of version 4."""
        seed = self._now().to_bytes(8, "big", signed=True) + self._node_id
        body = bytearray(blake2b(seed, digest_size=16).digest())
        body[6] = body[6] & 0x0F | 0x40
        body[8] = body[8] & 0x3F | 0x80
        return bytes(body)


def timeuuid_of(units: int, last_bytes: bytes) -> bytes:
    """Make a timeuuid.

    Args:
        units: The time since the Unix epoch, in units of 100 ns.
        last_bytes: The eight bytes after the time.

    Raises:
        InvalidRequest: The time does not fit into a timeuuid's 60 bits.
    """
    time = units + GREGORIAN
    if not 0 <= time < 1 << 60:
        raise InvalidRequest(
            f"{timestamp_text(units // _UNITS_PER_MS)} is out of a timeuuid's range, "
            "1582-10-15 to 5236-03-31"
        )
    low, middle, high = time & 0xFFFFFFFF, time >> 32 & 0xFFFF, time >> 48 | 0x1000
    return (low << 32 | middle << 16 | high).to_bytes(8, "big") + last_bytes


def units_of(value: bytes) -> int:
    """Return a timeuuid's time in units of 100 ns since the Unix epoch."""
    return int.from_bytes(value[6:8] + value[4:6] + value[:4], "big") % (1 << 60) - GREGORIAN
