"""Delivers the numbered pages of one snapshot or handover in order, with several in flight.

The receiver takes pages only in order and acknowledges each. After a silence the sender goes back
to the oldest one that lacks an acknowledgement. A page that is sent while earlier ones are
unacknowledged is marked AHEAD: if it finds a gap, they were only lost or postponed. An unmarked page
that finds one shows that the receiver has forgotten what it acknowledged (`anel.raft.snapshot`).
"""

from dataclasses import dataclass

from anel.env import NodeId
from anel.internode.lanes import Bulk
from anel.internode.messages import MessageType
from anel.internode.window import Window
from anel.limits import GROUP_PAGE_BYTES, NS_PER_MS
from anel.raft.member import Member
from anel.raft.messages import SNAPSHOT

AHEAD = 0x80  # Added to a page's kind.
RESEND_MS = 500  # Beyond the round trip.
_DOUBLINGS_MAX = 3  # A reply may just be slow, and each copy of its page would bring another.


@dataclass(slots=True)
class _Page:
    kind: int
    body: bytes
    sent_ns: int | None = None  # None until it is sent, and again once it counts as lost.


class PageStream:
    """The unacknowledged pages of one transfer.

    Attributes:
        id: Names the transfer to the receiver.
        number: The number of the latest page.
    """

    def __init__(self, member: Member, node: NodeId) -> None:
        self._host = member.host
        self._env = member.host.env
        self._group = member.group.id
        self._term = member.log.term
        self._node = node
        self._window = Window(GROUP_PAGE_BYTES)
        self._pages: dict[int, _Page] = {}
        self._progress_ns = self._doublings = 0
        self.id = self._env.random.getrandbits(64)
        self.number = 0

    @property
    def is_drained(self) -> bool:
        """Whether every page has been acknowledged."""
        return not self._pages

    @property
    def has_room(self) -> bool:
        """Whether to add a page now."""
        return not self._pages or self._window.has_room

    def add(self, kind: int, body: bytes) -> None:
        if not self._pages:
            self._progress_ns = self._env.now_ns()
        self.number += 1
        self._pages[self.number] = _Page(kind, body)
        self._send(self.number)

    def _send(self, number: int) -> None:
        page = self._pages[number]
        page.sent_ns = self._env.now_ns()
        self._window.sent(len(page.body))
        kind = page.kind if number == next(iter(self._pages)) else page.kind | AHEAD
        head = SNAPSHOT.pack(
            MessageType.GROUP_SNAPSHOT, self._group, self._term, self.id, number, kind
        )
        self._env.send(self._node, Bulk(head + page.body))

    def on_ack(self, number: int) -> int | None:
        """Forget an acknowledged page; return how long that took, or None for a duplicate."""
        page = self._pages.pop(number, None)
        if page is None:
            return None
        self._progress_ns = now_ns = self._env.now_ns()
        took_ns = self._doublings = 0
        if page.sent_ns is not None:
            took_ns = now_ns - page.sent_ns
            self._window.answered(took_ns, len(page.body))
        self._resend_lost()
        return took_ns

    def on_timer(self, now_ns: int) -> None:
        """Go back to the oldest page if nothing has been acknowledged for too long."""
        timeout_ns = (RESEND_MS << self._doublings) * NS_PER_MS + self._window.round_trip_ns
        if self._pages and now_ns - self._progress_ns > timeout_ns:
            self._progress_ns = now_ns
            self._doublings = min(self._doublings + 1, _DOUBLINGS_MAX)
            self._window.lost()
            for page in self._pages.values():
                page.sent_ns = None
            self._resend_lost()

    def _resend_lost(self) -> None:
        for number, page in self._pages.items():
            if page.sent_ns is None and self._window.has_room:
                self._send(number)
