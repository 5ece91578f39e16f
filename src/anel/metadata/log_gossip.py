"""Spreads the ring's log to all nodes: gossip carries each node's index, and laggards pull.

::

    gossip     `log` is a node's last index, and `log_store` the incarnation of its store
    pull       a node that is behind asks for the entries after its index, or for a snapshot
    tell       new voters are announced to all nodes at once, so that they can start voting
    look       a voter with an uncommitted or unapplied entry on disk reads the log, because the
               proposer may have died before it told anyone
    begin      a new ring derives the first voters from its first view; a ring that predates the
               log does the same once all members confirm that they have no log and the same view
    mend       the first live voter proposes new voters after the ring changed or a disk was lost

Source: CORRECTNESS 20; docs/design/schema.md#the-rings-log.
"""

from collections.abc import Callable

import msgspec

from anel.data.log_entry import (
    Configuration,
    EntryKind,
    Position,
    Snapshot,
    Voter,
    beginning,
    configuration_body,
    decode_snapshot,
    encode_snapshot,
)
from anel.data.schema.schema_state import Stamp
from anel.env import Env, NodeId, short
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, Replies
from anel.internode.requests import Requests
from anel.limits import LOG_PUSHED_MAX, LOG_READ_MAX
from anel.membership.membership import Membership
from anel.metadata.log import RingLog
from anel.metadata.log_voters import first_voters, next_voters
from anel.ring.ring import Ring

PULL_TIMEOUT_MS = 5_000
RETRY_MS = 1_000
ASK_TIMEOUT_MS = 3_000
FIRST_EPOCH = 1
NOWHERE = -1


class PullLog(msgspec.Struct, frozen=True, array_like=True):
    """LOG_PULL: asks for the entries after an index, or for a snapshot if it is NOWHERE."""

    after: int


class LogReport(msgspec.Struct, frozen=True, array_like=True):
    """A node's view of the log: the body of LOG_TELL, of a reply to LOG_PULL, or part of a push.

    Attributes:
        epoch: The epoch of the sender's ring view.
        snapshot: The sender's position, perhaps with states; empty if it has no log yet.
        is_whole: Whether the snapshot may be installed. If it omits the schema, the schema must
            have arrived in the same message.
        entries: The requested entries, or the sender's most recent ones.
        first: The index of `entries[0]`.
    """

    epoch: int
    snapshot: bytes = b""
    is_whole: bool = False
    entries: list[bytes] = []
    first: int = 0


class LogGossip:
    """Keeps this node's log in step with its peers, and keeps the set of voters up to date.

    Args:
        unfinished: Given a log partition's prefix, returns the ballot that this acceptor has
            accepted but not committed (or b""), and the last index in its rows.
    """

    def __init__(
        self,
        env: Env,
        requests: Requests,
        ring: Ring,
        membership: Membership,
        *,
        log: RingLog,
        unfinished: Callable[[bytes], tuple[bytes, int]],
    ) -> None:
        self._env = env
        self._requests = requests
        self._ring = ring
        self._membership = membership
        self._log = log
        self._unfinished = unfinished
        self._pulling: dict[NodeId, bool] = {}
        self._heard: dict[NodeId, int] = {}
        self._is_asking = False
        self._is_mending = False
        self._looked_at: tuple[int, bytes] = (NOWHERE, b"")

    # ------------------------------------------------------------------ telling

    def report(self) -> LogReport:
        """Return this node's position, recent entries, and a snapshot without the schema."""
        log = self._log
        if log.position is None:
            return LogReport(self._ring.epoch)
        index = max(0, log.position.index - LOG_PUSHED_MAX)
        entries = log.store.entries_after(index, LOG_PUSHED_MAX) or []
        # A node that adopts this position needs the ring view too, as the next view builds on it.
        snapshot = encode_snapshot(log.snapshot(without=EntryKind.SCHEMA))
        first = log.position.index + 1 - len(entries)
        return LogReport(self._ring.epoch, snapshot, True, entries, first)

    def hear(self, report: LogReport) -> None:
        """Apply the entries in a peer's report, and install its snapshot if that is complete."""
        log = self._log
        for offset, data in enumerate(report.entries):
            log.apply(report.first + offset, data)
        if report.is_whole and report.snapshot:
            log.install(decode_snapshot(report.snapshot))

    def on_log_tell(self, peer: NodeId, message: bytes) -> None:
        """Handle LOG_TELL: apply the entries that follow ours, and pull any that are missing."""
        report = body_of(message, LogReport)
        self.hear(msgspec.structs.replace(report, is_whole=False))
        if report.snapshot:
            self.heard(peer, decode_snapshot(report.snapshot).position.index)

    def on_log_pull(self, peer: NodeId, message: bytes) -> None:
        """Handle LOG_PULL: reply with the requested entries, or else with a snapshot."""
        kind = MessageType.LOG_PULL | REPLY
        answer = self._answer(body_of(message, PullLog).after)
        self._env.send(peer, pack_control(kind, request_of(message), answer))

    def _answer(self, after: int) -> LogReport:
        log, epoch = self._log, self._ring.epoch
        if log.position is None:
            return LogReport(epoch)
        if after != NOWHERE:
            entries = log.store.entries_after(after, LOG_READ_MAX)
            if entries is not None:
                place = encode_snapshot(Snapshot(log.position))
                return LogReport(epoch, place, False, entries, after + 1)
        return LogReport(epoch, encode_snapshot(log.snapshot()), True)

    def tell_all(self) -> None:
        """Send this node's report to all live peers, which is faster than waiting for gossip."""
        report = pack_control(MessageType.LOG_TELL, 0, self.report())
        for node in self._membership.live_peers():
            self._env.send(node, report)

    def log_changed(self) -> None:
        """Publish this node's last index through gossip."""
        position = self._log.position
        if position is not None:
            self._membership.update(
                log=position.index, log_store=self._log.store.incarnation.hex()
            )

    # ------------------------------------------------------------------ pulling

    def heard(self, peer: NodeId, index: int) -> None:
        """Record a peer's last index, and pull from the peer if it is ahead.

        Gossip reports each index only once, so a failed pull is retried while the peer is a member.
        """
        self._heard[peer] = index
        position = self._log.position
        known = NOWHERE if position is None else position.index
        if index <= known or self._pulling.get(peer) or self._log.halted:
            return
        self._pulling[peer] = True

        def done(replies: Replies[LogReport]) -> None:
            del self._pulling[peer]
            if peer in replies:
                self.hear(replies[peer])
            if peer not in self._ring.members:
                self._heard.pop(peer, None)
            elif peer in replies and self._has_grown(known):
                self._again(peer)
            else:
                self._env.set_timer(RETRY_MS, lambda: self._again(peer))

        question = (MessageType.LOG_PULL, PullLog(known))
        Poll(
            self._env,
            self._requests,
            [peer],
            question,
            read=_readable,
            timeout_ms=PULL_TIMEOUT_MS,
            done=done,
        )

    def ring_changed(self) -> None:
        """Forget the indexes of nodes that have left the ring."""
        members = self._ring.members
        self._heard = {peer: self._heard[peer] for peer in members if peer in self._heard}

    def _again(self, peer: NodeId) -> None:
        if peer in self._heard:
            self.heard(peer, self._heard[peer])

    def _has_grown(self, since: int) -> bool:
        position = self._log.position
        return position is not None and position.index > since

    # ------------------------------------------------------------------ once a second

    def beat(self) -> None:
        """Do the periodic work of keeping the log alive.

        Start the log if there is none, finish an entry whose proposer has died, and replace voters
        if needed.
        """
        if not self._ring.is_formed:
            return
        position = self._log.position
        if position is None:
            self._begin()
        elif not self._log.halted:
            self._look(position)
            self._mend(position)

    def begin_if_first(self) -> None:
        """Start the log if the ring is new, with voters derived from its first view."""
        is_first = self._ring.is_formed and self._ring.epoch == FIRST_EPOCH
        if is_first and self._log.position is None:
            self._log.begin(beginning(first_voters(self._ring.view)))

    def _begin(self) -> None:
        self.begin_if_first()
        if self._log.position is not None or self._is_asking:
            return
        self._is_asking = True
        epoch = self._ring.epoch
        others = [node for node in self._ring.members if node != self._ring.self_id]

        def done(replies: Replies[LogReport]) -> None:
            self._is_asking = False
            for each in replies.values():
                if each.snapshot:
                    self.hear(each)
            # A member that starts the log after replying is either at a later view by then, or at
            # this one, from which it derives the same voters.
            is_one_view = all(each.epoch == epoch for each in replies.values())
            if (
                self._log.position is None
                and len(replies) == len(others)
                and is_one_view
                and self._ring.epoch == epoch
            ):
                self._log.begin(beginning(first_voters(self._ring.view)))

        question = (MessageType.LOG_PULL, PullLog(NOWHERE))
        Poll(
            self._env,
            self._requests,
            others,
            question,
            read=_readable,
            timeout_ms=ASK_TIMEOUT_MS,
            done=done,
        )

    def _look(self, position: Position) -> None:
        made = position.configuration
        if made.store_of(self._ring.self_id) is None:
            return
        ballot, last = self._unfinished(made.prefix)
        look = (position.index, ballot)

        def looked(is_read: bool) -> None:
            if is_read:
                self._looked_at = look

        if (last > position.index or ballot) and self._looked_at != look:
            self._log.catch_up(looked)

    def _mend(self, position: Position) -> None:
        made = position.configuration
        living = [node for node in made.nodes if self._membership.is_alive(node)]
        if self._is_mending or not living or living[0] != self._ring.self_id:
            return
        if sum(map(self._log.voters.can_vote, made.nodes)) < made.required:
            return  # Without a quorum a proposal would only waste work.
        if self._next_voters(made) is None:
            return
        self._is_mending = True

        def make(_: Stamp) -> tuple[str, bytes] | None:
            now = self._log.position
            assert now is not None
            voters = self._next_voters(now.configuration)
            if voters is None:
                return None
            names = ", ".join(short(voter.node) for voter in voters)
            return f"voters are {names}", configuration_body(voters)

        def done(_: Exception | None) -> None:
            self._is_mending = False
            self.tell_all()

        self._log.propose(EntryKind.CONFIGURATION, make, done)

    def _next_voters(self, made: Configuration) -> list[Voter] | None:
        ring, stores = self._ring, self._log.voters.stores()
        return next_voters(made, ring.view, stores)


def _readable(reply: bytes) -> LogReport:
    """Decode a reply to LOG_PULL, and raise if its snapshot is malformed."""
    report: LogReport = body_of(reply, LogReport)
    if report.snapshot:
        decode_snapshot(report.snapshot)
    return report
