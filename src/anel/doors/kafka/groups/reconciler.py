"""Moves the partitions of a group with the consumer protocol to the members that should have them.

This module runs at the leader.

::

    the group's epoch rises     a member has come or gone, or a subscription or topic has changed
    targets are computed        by an assignor, in the next heartbeat of any member
    a member gives up           what is not in its target, and keeps its epoch until it has done so
    it gets the group's epoch   and each partition of its target as soon as nobody else holds it

So no partition is held twice, and a member's epoch changes whenever it stops holding one.

Source: KIP-848; CORRECTNESS 27.
"""

from collections import Counter
from collections.abc import Collection

from msgspec.structs import replace

from anel.doors.kafka.groups.assignors import ASSIGNORS, DEFAULT_ASSIGNOR, Audience
from anel.doors.kafka.groups.commands import Interest, Lookup, Partition, State, Topics
from anel.doors.kafka.groups.rebalance import Rebalancer
from anel.doors.kafka.groups.rows import TOPICS, Member, Progress, Share, share_row
from anel.doors.kit.object_rows import ObjectRows
from anel.limits import KAFKA_GROUP_TOPICS_AGE_MS

_ELEMENTS_PER_STEP = 8  # A partition takes about a microsecond, and a step seven.


class TopicsNeededError(Exception):
    """Aborts a program so that its caller looks up topics and retries (`Reply.interests`)."""

    def __init__(self, interests: dict[bytes, Interest]) -> None:
        super().__init__()
        self.interests = interests


class Reconciler:
    """Updates one consumer group's topics and its members' partitions, inside a program."""

    def __init__(self, rows: ObjectRows, rebalancer: Rebalancer, stamp: int) -> None:
        self._rows = rows
        self._stamp = stamp
        self._rebalancer = rebalancer
        self._head = rebalancer.head
        self._uncounted = 0

    def topics(self) -> Topics:
        return self._rows.get(TOPICS, Topics) or Topics()

    def share(self, member_id: str) -> Share:
        share = self._rows.get(share_row(member_id), Share) or Share()
        self._count(len(share.target) + len(share.assigned) + len(share.revoking))
        return share

    def put_share(self, member_id: str, share: Share) -> None:
        if share != self.share(member_id):
            self._rows.put(share_row(member_id), share)
            self._head.stamp = self._stamp

    def are_topics_stale(self, lookup: Lookup) -> bool:
        read_ms = self._head.topics_read_ms
        return lookup.topics is None and (
            read_ms <= lookup.changed_ms
            or abs(self._rebalancer.now_ms - read_ms) > KAFKA_GROUP_TOPICS_AGE_MS
        )

    def has_topics(self, lookup: Lookup) -> bool:
        """Return whether the topics of all members are known, from a command or from before."""
        known = (lookup.topics or self.topics()).selections
        members = self._head.members.values()
        return not self.are_topics_stale(lookup) and all(m.interest in known for m in members)

    def accept_topics(self, lookup: Lookup) -> bool:
        """Store the topics sent with a command; return whether any member's topics changed."""
        old, new = self.topics(), lookup.topics
        if new is None:
            return False
        self._head.topics_read_ms = lookup.read_ms
        if new != old:
            self._rows.put(TOPICS, new)
            self._head.stamp = self._stamp
        keys = dict.fromkeys(member.interest for member in self._head.members.values())
        return any(new.selected(key) != old.selected(key) for key in keys)

    def elect_assignor(self) -> str:
        """Return the assignor that most members ask for."""
        votes = Counter(each.assignor for each in self._head.members.values() if each.assignor)
        return max(sorted(votes), key=votes.__getitem__, default=DEFAULT_ASSIGNOR)

    def compute_targets(self) -> None:
        head = self._head
        head.protocol, head.target_epoch = self.elect_assignor(), head.generation
        shares = {member_id: self.share(member_id) for member_id in head.members}
        previous = {member_id: share.target for member_id, share in shares.items()}
        targets = ASSIGNORS[head.protocol](self._audiences(), previous, self._count)
        for member_id, share in shares.items():
            target = sorted(targets.get(member_id, ()))
            self.put_share(member_id, replace(share, target=target))

    def advance(self, member_id: str, owned: Collection[Partition] | None) -> None:
        """Move a member towards its target assignment: revoke partitions, or assign them.

        `owned` is what the member reports that it consumes, or None if it has not reported.
        """
        head, member = self._head, self._head.members[member_id]
        share = self.share(member_id)

        def still_owns(partitions: list[Partition]) -> bool:
            return bool(partitions) and (owned is None or not set(partitions).isdisjoint(owned))

        if not still_owns(share.revoking):
            target = set(share.target)
            kept = [each for each in share.assigned if each in target]
            surplus = [each for each in share.assigned if each not in target]
            if still_owns(surplus):
                self._enter(member, member.epoch + bool(share.revoking), Progress.REVOKING)
                self.put_share(member_id, share.changed_to(kept, surplus, member.epoch))
            else:
                blocked = self.blocked(member_id)
                self._enter(
                    member, head.generation, Progress.PENDING if blocked else Progress.SETTLED
                )
                assigned = [each for each in share.target if each not in blocked]
                self.put_share(member_id, share.changed_to(assigned, [], member.epoch))
            member.is_informed &= self.share(member_id).assigned == share.assigned
        self.update_state()

    def update_state(self) -> None:
        head = self._head
        if head.target_epoch == head.generation:
            is_stable = all(each.has_reached(head.generation) for each in head.members.values())
            head.state = State.STABLE if is_stable else State.RECONCILING

    def blocked(self, member_id: str) -> set[Partition]:
        """Return the partitions of a member's target that others hold."""
        share, blocked = self.share(member_id), set[Partition]()
        missing = set(share.target).difference(share.assigned)
        for other_id, other in self._head.members.items() if missing else ():
            # A member with the group's epoch holds nothing outside its own target.
            if other_id != member_id and other.epoch != self._head.generation:
                blocked |= missing.intersection(self.share(other_id).held)
        return blocked

    def _count(self, elements: int) -> None:
        """Count work done, so that a large group's program can yield (CORRECTNESS 23)."""
        steps, self._uncounted = divmod(self._uncounted + elements, _ELEMENTS_PER_STEP)
        if steps:
            self._rows.step(steps)

    def _enter(self, member: Member, epoch: int, progress: Progress) -> None:
        if epoch != member.epoch:
            member.previous_epoch, member.epoch = member.epoch, epoch
        member.progress, member.step_deadline_ms = progress, 0
        if progress is Progress.REVOKING:
            member.step_deadline_ms = self._rebalancer.now_ms + member.rebalance_ms

    def _audiences(self) -> list[Audience]:
        members, topics = self._head.members, self.topics()

        def order(member_id: str) -> tuple[bool, str]:
            instance_id = members[member_id].instance_id
            return instance_id is None, instance_id or member_id

        ordered = sorted(members, key=order)
        interested: dict[int, list[bytes]] = {}
        for key in sorted({member.interest for member in members.values()}):
            self._count(len(topics.selections[key]))
            for place in topics.selections[key]:
                interested.setdefault(place, []).append(key)
        audiences: dict[frozenset[bytes], Audience] = {}
        for place in sorted(interested):
            keys = frozenset(interested[place])
            self._count(len(keys))
            if keys not in audiences:
                self._count(len(ordered))
                member_ids = [each for each in ordered if members[each].interest in keys]
                audiences[keys] = Audience(member_ids, [])
            audiences[keys].topics.append(topics.shapes[place])
        return list(audiences.values())
