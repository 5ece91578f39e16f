"""The cycle of a group's rebalances, as a state machine on its head.

This module runs at the leader.

::

    Empty, Stable         -> PreparingRebalance     a member joins, leaves, expires or changes
    PreparingRebalance    -> CompletingRebalance    all have rejoined, or the time is over
    CompletingRebalance   -> Stable                 the leader has sent the assignments

No timer exists. Each program calls `catch_up` first, and a request that waits asks again when
`wait_ms` has passed. A group with the consumer protocol shares only the sessions and the removal of
members; its other steps are in `reconciler`.

Source: Kafka's classic group protocol; KIP-134 for the initial delay, KIP-345 for static members,
KIP-394 for invited ids.
"""

from collections import Counter

from anel.doors.kafka.groups.commands import State
from anel.doors.kafka.groups.rows import Head, Member


class Rebalancer:
    """Drives a group's rebalances and session timeouts by changing its `Head` in place.

    Attributes:
        removed: The members whose other rows must be deleted.
        has_advanced: A phase has ended, or a member has gone.
    """

    def __init__(self, head: Head, now_ms: int) -> None:
        self.head = head
        self.now_ms = now_ms
        self.removed: list[str] = []
        self.has_advanced = False

    def catch_up(self) -> None:
        """Remove the members whose time is over, and end a phase whose time is over."""
        head, now_ms = self.head, self.now_ms
        head.invited = {name: until for name, until in head.invited.items() if until > now_ms}
        is_late = head.deadline_ms <= now_ms
        expired = []
        for member_id, member in head.members.items():
            if member.deadline_ms > now_ms + 2 * member.session_ms:  # The clock was set back.
                self.renew(member)
                latest_ms = now_ms + member.rebalance_ms
                member.step_deadline_ms = min(member.step_deadline_ms, latest_ms)
            has_missed_phase = 0 < member.step_deadline_ms <= now_ms or (
                is_late
                and (
                    head.state is State.COMPLETING_REBALANCE
                    or (head.state is State.PREPARING_REBALANCE and member.instance_id is None)
                )
            )
            if not member.is_waiting and (member.deadline_ms <= now_ms or has_missed_phase):
                expired.append(member_id)
        self.remove(expired)

    def wait_ms(self) -> int:
        """Return the time until the group's next deadline or the end of its initial delay."""
        if left_ms := self._delay_left_ms():
            return left_ms
        members = self.head.members.values()
        deadlines = [member.deadline_ms for member in members if not member.is_waiting]
        return max(1, min([self.head.deadline_ms, *deadlines]) - self.now_ms)

    def renew(self, member: Member) -> None:
        """Restart a member's session timeout, plus 25 % so that few heartbeats must write."""
        member.deadline_ms = self.now_ms + member.session_ms * 5 // 4

    def hear_from(self, member: Member) -> None:
        """Make sure that a member has its whole session timeout left."""
        if member.deadline_ms < self.now_ms + member.session_ms:
            self.renew(member)

    def remove(self, member_ids: list[str]) -> None:
        for member_id in member_ids:
            del self.head.members[member_id]
        if member_ids:
            self.removed += member_ids
            self.has_advanced = True
            self.downgrade_if_classic()
            if self.head.is_consumer:
                self.next_epoch()
            else:
                self.prepare()
        self.complete_if_ready()

    def next_epoch(self) -> None:
        """Raise the group's epoch, so that the next heartbeat computes a new assignment."""
        self.head.generation += 1
        self.head.state = State.ASSIGNING if self.head.members else State.EMPTY

    def downgrade_if_classic(self) -> None:
        """Return to the classic protocol, by a rebalance, if only classic members are left."""
        head, members = self.head, self.head.members.values()
        if head.is_consumer and members and all(member.is_classic for member in members):
            head.is_consumer, head.protocol = False, self.elect_protocol()
            for member in members:
                member.step_deadline_ms = 0
            self.enter(State.PREPARING_REBALANCE)

    def prepare(self, initial_delay_ms: int = 0) -> None:
        """Begin a rebalance, unless one is being prepared."""
        if self.head.state is State.EMPTY:
            self.head.delay_span_ms = self.now_ms, self.now_ms + initial_delay_ms
        if self.head.state is not State.PREPARING_REBALANCE:
            self.enter(State.PREPARING_REBALANCE)

    def complete_if_ready(self) -> None:
        """Begin the next generation if there is nobody left to wait for."""
        head = self.head
        if head.state is not State.PREPARING_REBALANCE or (
            head.members and self._delay_left_ms()
        ):
            return
        joined = [member_id for member_id, member in head.members.items() if member.is_waiting]
        # Static members that are late keep their place, but one of those present must lead.
        if len(joined) < len(head.members) and (head.deadline_ms > self.now_ms or not joined):
            return
        head.generation += 1
        head.delay_span_ms = 0, 0
        if head.leader not in joined:
            head.leader = joined[0] if joined else ""
        head.protocol = self.elect_protocol()
        self.enter(State.COMPLETING_REBALANCE if joined else State.EMPTY)

    def enter(self, state: State) -> None:
        head = self.head
        for member in head.members.values():
            if member.is_waiting:
                member.is_waiting = False
                self.renew(member)
        timeouts = (member.rebalance_ms for member in head.members.values())
        head.state, head.deadline_ms = state, self.now_ms + max(timeouts, default=0)
        self.has_advanced = True

    def common_protocols(self) -> list[str]:
        """List the protocols that all classic members support."""
        lists = [member.protocols for member in self.head.members.values() if member.is_classic]
        return [
            name for first in lists[:1] for name in first if all(name in each for each in lists)
        ]

    def elect_protocol(self) -> str:
        """Return the common protocol that most members prefer."""
        common = self.common_protocols()
        if not common:
            return ""
        votes = Counter(
            next(name for name in member.protocols if name in common)
            for member in self.head.members.values()
        )
        return votes.most_common(1)[0][0]

    def _delay_left_ms(self) -> int:
        """Return what is left of the initial delay; a clock that was set back ends it."""
        start_ms, end_ms = self.head.delay_span_ms
        return end_ms - self.now_ms if start_ms <= self.now_ms < end_ms else 0
