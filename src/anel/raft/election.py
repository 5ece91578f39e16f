"""Leader election with pre-vote.

A member whose election timeout expires first asks whether the others would vote for it, without
raising its term, so a node that was only slow or partitioned deposes nobody. Every vote is synced
before it is sent, and the candidate syncs its own before it asks for others. A member that rejects
a candidate for its shorter log campaigns itself if it has no leader.

Timeouts are staggered by rank. The group's first member campaigns soonest, and any other leader
transfers leadership back to it.

A member that has forgotten its log still votes by that log's end, also when it comes to itself.

Source: Ongaro (2014), sections 3.4 and 9.6; CORRECTNESS 33.
"""

from collections.abc import Callable
from functools import partial

from anel.env import Callback, NodeId
from anel.internode.messages import MessageType
from anel.limits import NS_PER_MS
from anel.raft.member import Member
from anel.raft.messages import VOTE, VOTE_REPLY

HEARTBEAT_MS = 50
ELECTION_TIMEOUT_MS = 250  # Five heartbeats.
ELECTION_TIMEOUT_MS_MAX = 1_000  # Half of a write's timeout.
QUIET_HEARTBEAT_MS = 500  # Of a group that nobody has used for a while.
QUIET_TIMEOUT_MS = 2_000
RANK_MS = 40  # Added to the timeout for each position in the group, to avoid split votes.
_DOUBLINGS_MAX = 2
_IDLE_TERMS_MAX = 3
PAUSE_NS_MAX = ELECTION_TIMEOUT_MS_MAX // 2 * NS_PER_MS  # See `Member.pause_ns`.


class _Votes:
    """The votes or pre-votes granted to this node for one term."""

    __slots__ = ("term", "voters")

    def __init__(self, term: int = 0) -> None:
        self.term = term
        self.voters: set[NodeId] = set()


class Election:
    """A member's election timer, and its behaviour as a candidate and as a voter.

    Args:
        become_leader: Called when this member has won the present term.
    """

    def __init__(self, member: Member, become_leader: Callable[[], None]) -> None:
        self._member = member
        self._become_leader = become_leader
        self._rank = member.group.members.index(member.host.self_id)
        # Counted apart, because votes from slow disks may arrive after the next pre-vote has begun.
        self._pre_votes, self._votes = _Votes(), _Votes()
        self._campaigned_ns = 0
        self._unsynced_term = 0  # The term of a vote that is not on disk yet, or 0.
        self._campaigns = 0  # Since there last was a leader.
        self._jitter_ms = self._draw_jitter(0)

    @property
    def _timeout_ns(self) -> int:
        """The election timeout: at least twice the leader's longest recent pause.

        On an overloaded machine a new leader would be as slow as the old one.
        """
        member = self._member
        least_ms = QUIET_TIMEOUT_MS if member.is_quiet else ELECTION_TIMEOUT_MS
        return max(least_ms * NS_PER_MS, 2 * member.pause_ns) * member.host.stretch

    @property
    def _doublings(self) -> int:
        """How often to double the timeout after failed campaigns, in case votes are just slow."""
        return min(max(self._campaigns - 1, 0), _DOUBLINGS_MAX)

    def on_timer(self, now_ns: int) -> None:
        """Start a pre-vote if the election timeout has expired or the leader's link is down."""
        member = self._member
        pause_ns = min(member.pause_ns, PAUSE_NS_MAX)
        member.pause_ns = pause_ns - (pause_ns >> 6)  # Decays by half in two seconds.
        # Only a leader resets the backoff. A vote must not, or a split vote would repeat in step.
        if (
            self._campaigns
            and member.leader is not None
            and member.heard_ns > self._campaigned_ns
        ):
            self._reset_backoff()
        doublings = self._doublings
        overdue_ns = now_ns - member.heard_ns - self._timeout_ns
        unlinked_ns = now_ns - member.host.unlinked.get(member.leader, now_ns)
        has_timed_out = max(overdue_ns, unlinked_ns) > self._jitter_ms * NS_PER_MS
        backoff_ms = (ELECTION_TIMEOUT_MS << doublings) * member.host.stretch
        backoff_ns = (backoff_ms + self._jitter_ms) * NS_PER_MS
        may_retry = not self._campaigns or now_ns - self._campaigned_ns > backoff_ns
        if has_timed_out and may_retry and not self._unsynced_term and member.is_needed:
            if member.leader is not None:
                member.host.when_silent(member.leader)
            self._campaigns += 1
            self._jitter_ms = self._draw_jitter(2 * doublings)
            self.campaign(pre_vote=True)

    def _reset_backoff(self) -> None:
        self._campaigns = 0
        self._jitter_ms = self._draw_jitter(0)

    def _draw_jitter(self, doublings: int) -> int:
        """Return the milliseconds to add to the timeout, by rank and at random."""
        random = self._member.host.env.random
        return self._rank * RANK_MS + random.randrange(RANK_MS << doublings)

    def campaign(self, *, pre_vote: bool = False) -> None:
        """Start an election; a pre-vote does not raise the term (Ongaro, 9.6)."""
        member = self._member
        log, host = member.log, member.host
        if log.needs_snapshot or log.end < log.acknowledged:
            return
        member.mark_active()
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
            member.leader = None  # If the old leader wins again, `matched` must be reset.
            # Sync first: after a power loss it could campaign again in this term, with a shorter
            # log.
            self._vote(term, host.self_id, request_votes)

    def _vote(self, term: int, candidate: NodeId, on_synced: Callback) -> None:
        """Persist a vote, and call `on_synced` after the fsync unless the term has changed."""
        member = self._member
        log, env = member.log, member.host.env

        def synced() -> None:
            if self._unsynced_term == term:
                self._unsynced_term = 0
            if log.term == term:
                member.heard_ns = env.now_ns()  # Other voters' fsyncs may take as long.
                on_synced()

        if term - log.term_at(log.applied) > _IDLE_TERMS_MAX:
            # Leaders keep being deposed before they commit, as on slow links, so wait longer.
            member.pause_ns = ELECTION_TIMEOUT_MS_MAX // 2 * NS_PER_MS
        self._unsynced_term = term
        member.heard_ns = env.now_ns()
        log.set_term(term, candidate)
        member.host.batch.when_synced(synced, forced=True)

    def on_vote(self, peer: NodeId, message: bytes) -> None:
        """Grant or reject a request for a vote or a pre-vote."""
        _, group, term, last_term, last, pre_vote = VOTE.unpack_from(message)
        member = self._member
        log, host = member.log, member.host
        now_ns = host.env.now_ns()
        is_ahead = (last_term, last) > log.acknowledged
        is_up_to_date = (last_term, last) >= log.acknowledged
        is_leaderless = member.lead is None and (
            member.leader in host.unlinked or now_ns - member.heard_ns > self._timeout_ns // 2
        )

        member.mark_active()

        def reply(is_granted: bool) -> None:
            kind = MessageType.GROUP_VOTE_REPLY
            packed = VOTE_REPLY.pack(kind, group, term, pre_vote, is_granted, log.term)
            host.env.send(peer, packed)

        if pre_vote:
            if member.lead is not None:
                host.when_silent(
                    peer
                )  # It does not hear this leader, perhaps for a one-way cut.
            # Of two simultaneous candidates with equal logs, the one of lower rank wins.
            rivalry_ns = (ELECTION_TIMEOUT_MS << self._doublings) // 2 * NS_PER_MS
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
        if not is_up_to_date:  # Only a leader can bring the candidate up to date.
            member.need()
            if is_leaderless:
                self.campaign(pre_vote=True)

    def on_vote_reply(self, peer: NodeId, message: bytes) -> None:
        """Count a granted vote; on a rejection from a later term, adopt it and try again."""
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
            return  # The reply is for an earlier campaign, or the term has moved on.
        if pre_vote and member.leader is not None and member.heard_ns > self._campaigned_ns:
            return  # The leader has been heard since this pre-vote began.
        votes.voters.add(voter)
        count = 1 + sum(
            node in votes.voters for node in member.others
        )  # A loss may remove voters.
        # Its own vote must be on disk, so that it leads at most once in a term.
        has_own = member.host.self_id in votes.voters
        if count < member.majority or not has_own or member.lead is not None:
            return
        if pre_vote:
            self._pre_votes = _Votes()
            self.campaign()
        else:
            self._votes = _Votes()
            self._reset_backoff()
            self._become_leader()
