"""Tracks a leader's unapplied entries, and decides when it may append the next one.

On a fast network one entry is in flight, so the programs that arrive meanwhile fill the next one;
that is what makes writes cheap. Where the majority is far, further entries follow at short
intervals, and a write takes little more than one round trip.

Programs are always evaluated on the applied rows. One that needs a partition which an entry in
flight changes waits until that entry is applied. So no entry, answer or error ever depends on an
earlier entry that might be lost. A retry waits for its own first attempt in the same way.

Source: CORRECTNESS 16; docs/design/raft.md#long-distances.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from anel.env import NodeId
from anel.errors import InvalidRequest
from anel.limits import FRAME_BYTES_MAX, GROUP_ENTRY_BYTES_MAX, GROUP_ENTRY_PROGRAMS_MAX
from anel.raft.messages import ClientRequest, Item, ProgramId, Reply
from anel.raft.plain_tables import WriteBack

NEVER_MS = 1 << 63
# An entry that does not fit into a frame could never be committed, and would stop its group.
ITEM_BYTES_MAX = FRAME_BYTES_MAX - 2 * GROUP_ENTRY_BYTES_MAX
_ENTRIES_PER_ROUND_TRIP = 8  # A write then waits a sixteenth of it for its entry, on average.
_ENTRIES_MAX = 32  # Full entries do not wait for their interval.
_BYTES_MAX = 4 * GROUP_ENTRY_BYTES_MAX  # What Linux lets one connection have in flight.


class Response(NamedTuple):
    """A response that is held back until its entry has been applied."""

    peer: NodeId
    request: ClientRequest
    reply: Reply
    result: bytes
    write_back: WriteBack | None


@dataclass(slots=True)
class Entry:
    """An entry in flight.

    Attributes:
        expiry_ms: When the first value expires that its programs have taken for live.
    """

    index: int
    sent_ns: int
    size_bytes: int
    items: Sequence[Item]
    responses: list[Response]
    expiry_ms: int = NEVER_MS


class InFlight:
    """The entries in flight, the oldest first.

    Attributes:
        round_trip_ns: To the nearest majority, if that is far; otherwise 0.
        awaited: No entry follows until the one with this index is applied.
    """

    def __init__(self) -> None:
        self.entries: deque[Entry] = deque()
        self.round_trip_ns = 0
        self.awaited = 0

    @property
    def size_bytes(self) -> int:
        return sum(entry.size_bytes for entry in self.entries)

    def holders(self) -> dict[bytes | ProgramId, Entry]:
        """Return the entry that holds each changed partition, and each logged program."""
        return {
            key: entry
            for entry in self.entries
            for id_, _, prefix, _ in entry.items
            for key in (id_, prefix)
        }

    def expiry_after(self, index: int) -> int:
        """Return the earliest `expiry_ms` of the entries after `index`."""
        expiry_ms = NEVER_MS
        for entry in self.entries:
            if entry.expiry_ms < expiry_ms and entry.index > index:
                expiry_ms = entry.expiry_ms
        return expiry_ms

    def wait_ns(self, queued: int, now_ns: int) -> int | None:
        """Return how long `queued` programs must wait for an entry; None for a commit."""
        entries = self.entries
        if (
            not entries
            or entries[0].index <= self.awaited
            or len(entries) >= _ENTRIES_MAX
            or self.size_bytes >= _BYTES_MAX
            # The outcome of all that a deposed leader has logged is unknown to its clients.
            or now_ns - entries[0].sent_ns > 2 * self.round_trip_ns
        ):
            return None
        if queued >= GROUP_ENTRY_PROGRAMS_MAX:
            return 0
        interval_ns = self.round_trip_ns // _ENTRIES_PER_ROUND_TRIP
        return max(entries[-1].sent_ns + interval_ns - now_ns, 0)


def too_large() -> InvalidRequest:
    return InvalidRequest(
        f"a request's changes and its reply may have {ITEM_BYTES_MAX} bytes together: "
        "read less at once"
    )
