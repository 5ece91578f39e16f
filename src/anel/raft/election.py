"""Who leads a group: one node in each term, chosen by a majority.

A member that has not heard from a leader for a while first asks whether the others would vote
for it, and changes nothing by that: one that was only cut off, or slow, deposes nobody. Then it
enters the next term and asks for votes. A vote is on disk before it is told, the candidate's
own before it asks. Nobody votes for a log that lacks an entry of its own, but asks itself.

The first member of a group asks soonest, and the others lead only while it is away.

Source: Ongaro (2014), sections 3.4 and 9.6.
"""

from collections.abc import Callable
from functools import partial

from anel.env import Callback, NodeId
from anel.internode.messages import MessageType
from anel.raft.member import Member
from anel.raft.messages import VOTE, VOTED

BEAT_MS = 50
SILENT_MS = 250  # Five beats: a leader that stands still for less is not deposed.
SILENT_MS_MAX = 1_000  # Half of the time that a write has.
RANK_MS = 40  # Each further member waits so much longer, so that two seldom ask at once.
_DOUBLINGS_MAX = 2
_TERMS_IN_VAIN_MAX = 3
_NS = 1_000_000


class _Votes:
    """Who would vote for this node, or has, in the term that it asked for last."""

    __slots__ = ("term", "voters")

    def __init__(self, term: int = 0) -> None:
        self.term = term
        self.voters: set[NodeId] = set()


class Election:
    """How a member comes to lead.

    Args:
        member: The member.
        lead: Begins to lead, in the present term.
    """

    def __init__(self, member: Member, lead: Callable[[], None]) -> None:
        self._member = member
        self._lead = lead
        self._rank = member.group.members.index(member.context.self_id)
        # Votes may be late, on a slow disk, and come after the next question.
        self._promises, self._votes = _Votes(), _Votes()
        self._asked_ns = 0
        self._writes = 0  # The term of a vote that is not on disk yet.
        self._tries = 0  # Since there was a leader.
        self._wait_ms = self._draw_wait(0)

    @property
    def _silence_ns(self) -> int:
        """How long a leader may be silent: twice as long as it was of late.

        On a machine that is too busy each new leader would be as slow as the one before.
        """
        return max(SILENT_MS * _NS, 2 * self._member.pause_ns)

    @property
    def _doublings(self) -> int:
        """Votes from the other side of the world come later than one would ask again at first."""
        return min(max(self._tries - 1, 0), _DOUBLINGS_MAX)

    def look(self, now_ns: int) -> None:
        """Ask for votes when nobody has led for a while."""
        member = self._member
        pause_ns = min(member.pause_ns, SILENT_MS_MAX // 2 * _NS)
        member.pause_ns = pause_ns - (pause_ns >> 6)  # Half is forgotten after two seconds.
        # Only a leader counts: after a split vote all have voted, and would ask in step again.
        if self._tries and member.leader is not None and member.heard_ns > self._asked_ns:
            self._settle()
        doublings = self._doublings
        silent_ns = now_ns - member.heard_ns - self._silence_ns
        unlinked_ns = now_ns - member.context.unlinked.get(member.leader, now_ns)
        is_silent = max(silent_ns, unlinked_ns) > self._wait_ms * _NS
        patience_ns = ((SILENT_MS << doublings) + self._wait_ms) * _NS
        may_ask = not self._tries or now_ns - self._asked_ns > patience_ns
        if is_silent and may_ask and not self._writes and member.is_needed:
            self._tries += 1
            self._wait_ms = self._draw_wait(2 * doublings)
            self.stand(asks_first=True)

    def _settle(self) -> None:
        self._tries = 0
        self._wait_ms = self._draw_wait(0)

    def _draw_wait(self, doublings: int) -> int:
        """Draw how much longer this node waits than others, so that two seldom ask at once."""
        chance = self._member.context.env.random
        return self._rank * RANK_MS + chance.randrange(RANK_MS << doublings)

    def stand(self, *, asks_first: bool = False) -> None:
        """Ask for votes, or whether there would be any."""
        member = self._member
        log, context = member.log, member.context
        self._asked_ns = context.env.now_ns()
        term = log.term + 1
        kind = MessageType.GROUP_VOTE
        message = VOTE.pack(kind, member.group.id, term, log.last_term, log.last, asks_first)

        def ask() -> None:
            for node in member.others:
                context.env.send(node, message)
            self._count(context.self_id, term, asks_first=asks_first)

        if asks_first:
            self._promises = _Votes(term)
            ask()
        else:
            self._votes = _Votes(term)
            context.counters.elections += 1
            member.end_lead()
            member.leader = None  # The same node may lead again, with others' entries.
            # Only then: after a power loss it would ask again, perhaps with fewer entries.
            self._vote(term, context.self_id, ask)

    def _vote(self, term: int, candidate: NodeId, voted: Callback) -> None:
        """Vote; `voted` is called once it is on disk, unless a later term has begun."""
        member = self._member
        log, env = member.log, member.context.env

        def is_written() -> None:
            if self._writes == term:
                self._writes = 0
            if log.term == term:
                member.heard_ns = env.now_ns()  # Others may take as long.
                voted()

        if term - log.term_at(log.applied) > _TERMS_IN_VAIN_MAX:
            # Leaders are deposed before they commit, as where round trips are long: give time.
            member.pause_ns = SILENT_MS_MAX // 2 * _NS
        self._writes = term
        member.heard_ns = env.now_ns()
        log.enter(term, candidate)
        member.context.journal.when_synced(is_written, forced=True)

    def on_vote(self, peer: NodeId, message: bytes) -> None:
        """Vote, or say whether this node would."""
        _, group, term, last_term, last, asks_first = VOTE.unpack_from(message)
        member = self._member
        log, context = member.log, member.context
        now_ns = context.env.now_ns()
        has_more = (last_term, last) > (log.last_term, log.last)
        is_whole = (last_term, last) >= (log.last_term, log.last)
        is_alone = member.lead is None and (
            member.leader in context.unlinked
            or now_ns - member.heard_ns > self._silence_ns // 2
        )

        def reply(is_granted: bool) -> None:
            kind = MessageType.GROUP_VOTED
            told = VOTED.pack(kind, group, term, asks_first, is_granted, log.term)
            context.env.send(peer, told)

        if asks_first:
            # Of two that ask at once and have the same, the one that is named first is to lead.
            at_once_ns = (SILENT_MS << self._doublings) // 2 * _NS
            is_rival = now_ns - self._asked_ns < at_once_ns and not has_more
            is_first = self._rank < member.group.members.index(peer)
            reply(is_whole and term > log.term and is_alone and not (is_rival and is_first))
        else:
            member.hear_term(term)
            if term < log.term or not is_whole or not log.may_vote_for(peer):
                reply(False)
            else:
                self._vote(term, peer, partial(reply, is_granted=True))
        if not is_whole:  # Who asks lacks something, and can only get it from a leader.
            member.need()
            if is_alone:
                self.stand(asks_first=True)

    def on_voted(self, peer: NodeId, message: bytes) -> None:
        """Count a vote."""
        _, _, term, asks_first, is_granted, own_term = VOTED.unpack_from(message)
        if is_granted:
            self._count(peer, term, asks_first=bool(asks_first))
        elif own_term > self._member.log.term:
            self._member.hear_term(own_term)
            self.stand(asks_first=True)

    def _count(self, voter: NodeId, term: int, *, asks_first: bool) -> None:
        member = self._member
        votes = self._promises if asks_first else self._votes
        if votes.term != term or member.log.term != term - asks_first:
            return  # Another one leads meanwhile.
        votes.voters.add(voter)
        has_own = member.context.self_id in votes.voters  # On disk: it leads once in a term.
        if len(votes.voters) < member.majority or not has_own or member.lead is not None:
            return
        if asks_first:
            self._promises = _Votes()
            self.stand()
        else:
            self._votes = _Votes()
            self._settle()
            self._lead()
