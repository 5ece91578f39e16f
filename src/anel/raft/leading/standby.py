"""Lets the followers that a commit has not needed take their entries in batches.

::

    an entry is committed     the followers that have not acknowledged it go on standby
    further entries           the others get each at once, and the leader holds it for these
    the next heartbeat        they get all, and race the others again for the next entry

A follower on standby wakes and syncs once for many entries. It gets them early if it asks for a read
point, or if the others are slow to commit. To Raft all this is only a delay of messages.

Source: Moraru, Andersen and Kaminsky (2013), section 6.2, where it is called thriftiness.
"""

from collections.abc import Mapping

from anel.env import NodeId, Timer
from anel.internode.messages import MessageType, pack_control
from anel.limits import KIB, NS_PER_MS
from anel.raft.member import Member
from anel.raft.progress import Progress

HEDGE_MS = 5  # The most that a write loses if a follower stalls while another is on standby.
_HELD_BYTES_MAX = 64 * KIB  # A follower takes in so much within a few milliseconds.


class Standbys:
    """Sends one leader's small entries, and holds them for the followers on standby."""

    def __init__(self, member: Member, followers: Mapping[NodeId, Progress]) -> None:
        self._member = member
        self._env = member.host.env
        self._followers = followers
        self._held: dict[NodeId, list[bytes]] = {}  # It has a key for each follower on standby.
        self._held_bytes = self._sent_ns = 0
        self._hedge: Timer | None = None

    def __contains__(self, node: NodeId) -> bool:
        return node in self._held

    def count_held(self, node: NodeId) -> int:
        return len(self._held.get(node, ()))

    def send(self, nodes: list[NodeId], message: bytes) -> None:
        """Send a new entry to some followers, or hold it for them."""
        self._sent_ns = self._env.now_ns()
        if self._member.host.is_traced:
            self.release_all()
        for node in nodes:
            if node in self._held:
                self._held[node].append(message)
                self._held_bytes += len(message)
                self._hedge = self._hedge or self._env.set_timer(HEDGE_MS, self.release_all)
            else:
                self._env.send(node, message)
        if self._held_bytes > _HELD_BYTES_MAX:
            self.release_all()

    def on_all_committed(self, index: int) -> None:
        """Put the followers on standby without which the log has been committed up to its end.

        Where disks or links are slow, every entry would wait for the hedge, so none goes on standby.
        """
        self._cancel_hedge()
        if self._env.now_ns() - self._sent_ns < HEDGE_MS * NS_PER_MS:
            for node, progress in self._followers.items():
                if progress.match_index < index:
                    self._held.setdefault(node, [])

    def release(self, node: NodeId) -> None:
        """End a follower's standby, and send it what was held."""
        if not (held := self._held.pop(node, None)):
            return
        self._held_bytes -= sum(map(len, held))
        kind, group = MessageType.GROUP_APPENDS, self._member.group.id
        self._env.send(node, held[0] if len(held) == 1 else pack_control(kind, group, held))

    def release_all(self) -> None:
        self._cancel_hedge()
        for node in list(self._held):
            self.release(node)

    def _cancel_hedge(self) -> None:
        if self._hedge is not None:
            self._hedge.cancel()
            self._hedge = None
