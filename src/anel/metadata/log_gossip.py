"""How the ring's log reaches every node: gossip tells how far each is, who is behind pulls.

    gossip     `log` is a node's last entry, `log_store` the incarnation of its store
    pull       "I know it up to n": the entries after n, or the state after a later one
    tell       a configuration is told at once to all: its voters must know that they are
    look       a voter whose disk has something undecided, or decided and not applied, reads the
               log: whoever proposed it may be dead, and would have told the others
    begin      a ring of its first view: the voters follow from the view. One that is older than
               its log asks all members; when none has a log and all are at one view, likewise
    mend       the first living voter proposes who votes next: the ring grew, a disk was lost

Source: CORRECTNESS 20; decision 0017.
"""

from collections.abc import Callable

import msgspec

from anel.data.log_entry import (
    EntryKind,
    Position,
    Snapshot,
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
    """LOG_PULL: tell me of the log; I know it up to this entry (NOWHERE: not at all)."""

    after: int


class LogReport(msgspec.Struct, frozen=True, array_like=True):
    """What one node tells another of the log: LOG_TELL, the answer to LOG_PULL, part of a push.

    Attributes:
        epoch: Of the teller's ring view.
        snapshot: Where it stands; empty for one that has no log yet.
        is_whole: The snapshot has all that entries so far amount to, or what is told beside it
            has: it can be taken for them.
        entries: Its last ones, or those asked for.
        first: The index of the first of them.
    """

    epoch: int
    snapshot: bytes = b""
    is_whole: bool = False
    entries: list[bytes] = []
    first: int = 0


class LogGossip:
    """Spreading, on one node.

    Args:
        env: The node's world.
        requests: The node's requests under way.
        ring: The node's ring.
        membership: Tells who lives, and how far each knows the log.
        log: What is spread.
        unfinished: Tells of a partition of the log what this voter has accepted and not committed,
            as a ballot or nothing, and the last entry that it has.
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
        """Return where this node stands, with the last entries; the schema goes another way."""
        log = self._log
        if log.position is None:
            return LogReport(self._ring.epoch)
        index = max(0, log.position.index - LOG_PUSHED_MAX)
        entries = log.store.entries_after(index, LOG_PUSHED_MAX) or []
        # Who takes the place takes the ring's view, too: the next one follows from it.
        snapshot = encode_snapshot(log.snapshot(without=EntryKind.SCHEMA))
        first = log.position.index + 1 - len(entries)
        return LogReport(self._ring.epoch, snapshot, True, entries, first)

    def hear(self, report: LogReport) -> None:
        """Take in what another node tells."""
        log = self._log
        for offset, data in enumerate(report.entries):
            log.apply(report.first + offset, data)
        if report.is_whole and report.snapshot:
            log.install(decode_snapshot(report.snapshot))

    def on_log_tell(self, peer: NodeId, message: bytes) -> None:
        """Serve LOG_TELL: entries that follow are taken, for all else the peer is asked."""
        report = body_of(message, LogReport)
        self.hear(msgspec.structs.replace(report, is_whole=False))
        if report.snapshot:
            self.heard(peer, decode_snapshot(report.snapshot).position.index)

    def on_log_pull(self, peer: NodeId, message: bytes) -> None:
        """Serve LOG_PULL."""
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
        """Tell all living members where this node stands: gossip would take a moment."""
        report = pack_control(MessageType.LOG_TELL, 0, self.report())
        for node in self._membership.live_peers():
            self._env.send(node, report)

    def log_changed(self) -> None:
        """Let gossip tell how far this node is."""
        position = self._log.position
        if position is not None:
            self._membership.update(
                log=position.index, log_store=self._log.store.incarnation.hex()
            )

    # ------------------------------------------------------------------ pulling

    def heard(self, peer: NodeId, index: int) -> None:
        """Note how far a peer is, as gossip tells; pull from one that is ahead.

        Gossip tells it once: a pull without an answer is repeated while the peer is a member.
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
        """Forget who has left."""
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
        """Look after the log."""
        if not self._ring.is_formed:
            return
        position = self._log.position
        if position is None:
            self._begin()
        elif not self._log.halted:
            self._look(position)
            self._mend(position)

    def begin_if_first(self) -> None:
        """Begin the log of a ring that is at its first view."""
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
            # A member that begins it after its answer was at a later view than that by then, or
            # at this one, which gives the same voters.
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
            return  # Nothing can be decided now, and asking for it would only keep all busy.
        stores = self._log.voters.stores()
        if next_voters(made, self._ring.view, stores) is None:
            return
        self._is_mending = True

        def make(_: Stamp) -> tuple[str, bytes] | None:
            now = self._log.position
            assert now is not None
            voters = next_voters(now.configuration, self._ring.view, self._log.voters.stores())
            if voters is None:
                return None
            names = ", ".join(short(voter.node) for voter in voters)
            return f"voters are {names}", configuration_body(voters)

        def done(_: Exception | None) -> None:
            self._is_mending = False
            self.tell_all()

        self._log.propose(EntryKind.CONFIGURATION, make, done)


def _readable(reply: bytes) -> LogReport:
    """Read an answer; one with a snapshot that cannot be read is none."""
    report: LogReport = body_of(reply, LogReport)
    if report.snapshot:
        decode_snapshot(report.snapshot)
    return report
