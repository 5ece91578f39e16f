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
from anel.raft.messages import VOTE, VOTE_REPLY

HEARTBEAT_MS = 50
ELECTION_TIMEOUT_MS = 250  # Five beats: a leader that stands still for less is not deposed.
ELECTION_TIMEOUT_MS_MAX = 1_000  # Half of the time that a write has.
RANK_MS = 40  # Each further member waits so much longer, so that two seldom ask at once.
_DOUBLINGS_MAX = 2
_IDLE_TERMS_MAX = 3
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
        self._become_leader = lead
        self._rank = member.group.members.index(member.host.self_id)
        # Votes may be late, on a slow disk, and come after the next question.
        self._pre_votes, self._votes = _Votes(), _Votes()
        self._campaigned_ns = 0
        self._unsynced_term = 0  # The term of a vote that is not on disk yet.
        self._campaigns = 0  # Since there was a leader.
        self._jitter_ms = self._draw_jitter(0)

    @property
    def _timeout_ns(self) -> int:
        """How long a leader may be silent: twice as long as it was of late.

        On a machine that is too busy each new leader would be as slow as the one before.
        """
        return max(ELECTION_TIMEOUT_MS * _NS, 2 * self._member.pause_ns)

    @property
    def _doublings(self) -> int:
        """Votes from the other side of the world come later than one would ask again at first."""
        return min(max(self._campaigns - 1, 0), _DOUBLINGS_MAX)

    def tick(self, now_ns: int) -> None:
        """Ask for votes when nobody has led for a while."""
        member = self._member
        pause_ns = min(member.pause_ns, ELECTION_TIMEOUT_MS_MAX // 2 * _NS)
        member.pause_ns = pause_ns - (pause_ns >> 6)  # Half is forgotten after two seconds.
        # Only a leader counts: after a split vote all have voted, and would ask in step again.
        if (
            self._campaigns
            and member.leader is not None
            and member.heard_ns > self._campaigned_ns
        ):
            self._reset_backoff()
        doublings = self._doublings
        overdue_ns = now_ns - member.heard_ns - self._timeout_ns
        unlinked_ns = now_ns - member.host.unlinked.get(member.leader, now_ns)
        has_timed_out = max(overdue_ns, unlinked_ns) > self._jitter_ms * _NS
        backoff_ns = ((ELECTION_TIMEOUT_MS << doublings) + self._jitter_ms) * _NS
        may_retry = not self._campaigns or now_ns - self._campaigned_ns > backoff_ns
        if has_timed_out and may_retry and not self._unsynced_term and member.is_needed:
            self._campaigns += 1
            self._jitter_ms = self._draw_jitter(2 * doublings)
            self.campaign(pre_vote=True)

    def _reset_backoff(self) -> None:
        self._campaigns = 0
        self._jitter_ms = self._draw_jitter(0)

    def _draw_jitter(self, doublings: int) -> int:
        """Draw how much longer this node waits than others, so that two seldom ask at once."""
        random = self._member.host.env.random
        return self._rank * RANK_MS + random.randrange(RANK_MS << doublings)

    def campaign(self, *, pre_vote: bool = False) -> None:
        """Ask for votes, or whether there would be any."""
        member = self._member
        log, host = member.log, member.host
        self._campaigned_ns = host.env.now_ns()
        term = log.term + 1
        kind = MessageType.GROUP_VOTE
        message = VOTE.pack(kind, member.group.id, term, log.last_term, log.last, pre_vote)

        def request_votes() -> None:
            for node in member.others:
                host.env.send(node, message)
            self._count_vote(host.self_id, term, pre_vote=pre_vote)

        if pre_vote:
            self._pre_votes = _Votes(term)
            request_votes()
        else:
            self._votes = _Votes(term)
            host.counters.elections += 1
            member.step_down()
            member.leader = None  # The same node may lead again, with others' entries.
            # Only then: after a power loss it would ask again, perhaps with fewer entries.
            self._vote(term, host.self_id, request_votes)

    def _vote(self, term: int, candidate: NodeId, on_synced: Callback) -> None:
        """Vote; `voted` is called once it is on disk, unless a later term has begun."""
        member = self._member
        log, env = member.log, member.host.env

        def synced() -> None:
            if self._unsynced_term == term:
                self._unsynced_term = 0
            if log.term == term:
                member.heard_ns = env.now_ns()  # Others may take as long.
                on_synced()

        if term - log.term_at(log.applied) > _IDLE_TERMS_MAX:
            # Leaders are deposed before they commit, as where round trips are long: give time.
            member.pause_ns = ELECTION_TIMEOUT_MS_MAX // 2 * _NS
        self._unsynced_term = term
        member.heard_ns = env.now_ns()
        log.set_term(term, candidate)
        member.host.batch.when_synced(synced, forced=True)

    def on_vote(self, peer: NodeId, message: bytes) -> None:
        """Vote, or say whether this node would."""
        _, group, term, last_term, last, pre_vote = VOTE.unpack_from(message)
        member = self._member
        log, host = member.log, member.host
        now_ns = host.env.now_ns()
        is_ahead = (last_term, last) > (log.last_term, log.last)
        is_up_to_date = (last_term, last) >= (log.last_term, log.last)
        is_leaderless = member.lead is None and (
            member.leader in host.unlinked or now_ns - member.heard_ns > self._timeout_ns // 2
        )

        def reply(is_granted: bool) -> None:
            kind = MessageType.GROUP_VOTE_REPLY
            packed = VOTE_REPLY.pack(kind, group, term, pre_vote, is_granted, log.term)
            host.env.send(peer, packed)

        if pre_vote:
            # Of two that ask at once and have the same, the one that is named first is to lead.
            rivalry_ns = (ELECTION_TIMEOUT_MS << self._doublings) // 2 * _NS
            is_rival = now_ns - self._campaigned_ns < rivalry_ns and not is_ahead
            is_first = self._rank < member.group.members.index(peer)
            reply(
                is_up_to_date
                and term > log.term
                and is_leaderless
                and not (is_rival and is_first)
            )
        else:
            member.observe_term(term)
            if term < log.term or not is_up_to_date or not log.may_vote_for(peer):
                reply(False)
            else:
                self._vote(term, peer, partial(reply, is_granted=True))
        if not is_up_to_date:  # Who asks lacks something, and can only get it from a leader.
            member.need()
            if is_leaderless:
                self.campaign(pre_vote=True)

    def on_vote_reply(self, peer: NodeId, message: bytes) -> None:
        """Count a vote."""
        _, _, term, pre_vote, is_granted, own_term = VOTE_REPLY.unpack_from(message)
        if is_granted:
            self._count_vote(peer, term, pre_vote=bool(pre_vote))
        elif own_term > self._member.log.term:
            self._member.observe_term(own_term)
            self.campaign(pre_vote=True)

    def _count_vote(self, voter: NodeId, term: int, *, pre_vote: bool) -> None:
        member = self._member
        votes = self._pre_votes if pre_vote else self._votes
        if votes.term != term or member.log.term != term - pre_vote:
            return  # Another one leads meanwhile.
        votes.voters.add(voter)
        has_own = member.host.self_id in votes.voters  # On disk: it leads once in a term.
        if len(votes.voters) < member.majority or not has_own or member.lead is not None:
            return
        if pre_vote:
            self._pre_votes = _Votes()
            self.campaign()
        else:
            self._votes = _Votes()
            self._reset_backoff()
            self._become_leader()
