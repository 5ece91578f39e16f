"""The commands of members that use the consumer protocol: one heartbeat joins, stays and leaves.

This module runs at the leader.

Source: KIP-848 and KIP-1251.
"""

from msgspec.structs import replace

from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups import commands, embedded
from anel.doors.kafka.groups.commands import (
    AWAY_EPOCH,
    JOIN_EPOCH,
    ConsumerGroupView,
    ConsumerView,
    Identity,
    Interest,
    Lookup,
    Partition,
    Reply,
    Subscription,
)
from anel.doors.kafka.groups.membership import Membership, size_of
from anel.doors.kafka.groups.rebalance import Rebalancer
from anel.doors.kafka.groups.reconciler import Reconciler, TopicsNeededError
from anel.doors.kafka.groups.rows import Member, Progress, Share, subscription_row
from anel.doors.kit.object_rows import ObjectRows
from anel.limits import KAFKA_GROUP_PATTERNS_MAX
from anel.programs.program import Moment


class Consumers(Membership):
    """Runs member commands of the consumer protocol; a refusal raises `KafkaError`."""

    def __init__(self, rows: ObjectRows, rebalancer: Rebalancer, moment: Moment) -> None:
        super().__init__(rows, rebalancer, moment)
        self._reconciler = Reconciler(rows, rebalancer, moment.timestamp)

    def consumer_heartbeat(self, command: commands.ConsumerHeartbeat) -> Reply:
        member_id, epoch = command.who.member_id, command.who.generation
        if not self.head.is_consumer:
            raise KafkaError(Code.GROUP_ID_NOT_FOUND, "there is no such consumer group")
        if epoch == JOIN_EPOCH:
            self._enrol(command.who)
        else:
            self._check_sender(command)
        if epoch < JOIN_EPOCH:
            return self._depart(member_id, epoch)
        member = self.head.members[member_id]
        member.session_ms = command.session_ms
        self.rebalancer.hear_from(member)
        is_changed = self._update(member_id, command)
        is_settled = member.has_reached(self.head.generation)
        has_news = command.lookup.topics or self._reconciler.are_topics_stale(command.lookup)
        if is_changed or has_news or not is_settled:
            self._reconcile(member_id, command.lookup, command.owned, is_changed=is_changed)
        return Reply(
            member_id=member_id,
            epoch=member.epoch,
            assigned=self._assignment_to_tell(member_id, command),
            is_pending=member.progress is Progress.PENDING,
        )

    def check_committer(self, command: commands.Commit) -> Code:
        member = self.head.members.get(command.who.member_id)
        is_old = command.transaction is None and not command.knows_epochs
        if member is not None and is_old and not member.is_classic:
            return Code.UNSUPPORTED_VERSION
        error = self.check_reader(command.who)
        if error is not Code.STALE_MEMBER_EPOCH:
            return error
        if self._has_held_all_along(command):
            return Code.NONE
        # Producers know no other code for this.
        return error if command.transaction is None else Code.ILLEGAL_GENERATION

    def _has_held_all_along(self, command: commands.Commit) -> bool:
        """Return whether a member has had a commit's partitions ever since its epoch (KIP-1251)."""
        member_id, _, epoch = command.who
        if not JOIN_EPOCH < epoch < self.head.members[member_id].epoch:
            return False
        since = self._reconciler.share(member_id).epochs
        partitions = (Partition(each.topic_id, each.at.partition) for each in command.offsets)
        return all(each in since and since[each] <= epoch for each in partitions)

    def check_reader(self, who: Identity | None) -> Code:
        """Return the error code for a member's access to offsets, or `Code.NONE`."""
        if who is None or not self.head.is_consumer:
            return Code.NONE
        member = self.head.members.get(who.member_id)
        if member is None:
            return Code.UNKNOWN_MEMBER_ID
        if who.generation == member.epoch != AWAY_EPOCH:
            return Code.NONE
        return Code.ILLEGAL_GENERATION if member.is_classic else Code.STALE_MEMBER_EPOCH

    def subscribed_topics(self) -> set[str]:
        topics, interests = self._reconciler.topics(), self._interests()
        matched = {each.name for key in interests for each in topics.selected(key)}
        return matched.union(*(each.names for each in interests.values()))

    def describe_consumers(self) -> ConsumerGroupView:
        head, members = self.head, []
        for member_id, member in head.members.items():
            share = self._reconciler.share(member_id)
            subscription = self._subscription(member_id)
            shown = replace(subscription, protocols={}, names=interest_of(subscription).names)
            identity = member_id, member.instance_id, member.epoch, member.is_classic
            members.append(ConsumerView(*identity, shown, share.assigned, share.target))
        assignor = self._reconciler.elect_assignor()
        return ConsumerGroupView(
            head.state, head.generation, head.target_epoch, assignor, members
        )

    def _enrol(self, who: Identity) -> None:
        """Register a joining member, reusing the entry of its member id or instance id."""
        members, holder = self.head.members, self._static_member(who.instance_id)
        if holder and holder != who.member_id:
            if members[holder].epoch != AWAY_EPOCH and not members[holder].is_classic:
                reason = f"member {holder} still has the instance id {who.instance_id}"
                raise KafkaError(Code.UNRELEASED_INSTANCE_ID, reason)
            if who.member_id in members:
                raise KafkaError(Code.INVALID_REQUEST, "another member has this member id")
            self._rename(holder, who.member_id)
        member = members.setdefault(who.member_id, Member(who.instance_id))
        member.instance_id, member.protocols = who.instance_id or member.instance_id, []

    def _check_sender(self, command: commands.ConsumerHeartbeat) -> None:
        """Refuse a heartbeat unless it comes from a member that is up to date."""
        member_id, _, epoch = command.who
        if error := self._check_id(command.who):
            raise KafkaError(error, f"{member_id} is not, or no longer, a member of the group")
        member = self.head.members[member_id]
        if member.is_classic:
            raise KafkaError(Code.UNKNOWN_MEMBER_ID, f"{member_id} uses the classic protocol")
        if epoch < JOIN_EPOCH or epoch == member.epoch:
            return
        # It may have missed one answer, unless it consumes what may now be another member's.
        if (
            epoch == member.previous_epoch < member.epoch
            and command.owned is not None
            and set(command.owned).issubset(self._reconciler.share(member_id).held)
        ):
            return
        raise KafkaError(
            Code.FENCED_MEMBER_EPOCH,
            f"the member's epoch is {member.epoch}, not {epoch}: it must give up its partitions "
            "and join again",
        )

    def _assignment_to_tell(
        self, member_id: str, command: commands.ConsumerHeartbeat
    ) -> list[Partition] | None:
        """Return the assignment to send, or None once the member has confirmed it.

        Telling it once is not enough: a heartbeat whose client has given up on it may run later
        than the retry, and then nobody reads its answer. A new epoch always comes with them: the
        member may be about to take a partition that it has not reported and has just lost.
        """
        member = self.head.members[member_id]
        is_new_epoch = command.who.generation != member.epoch
        if command.owned is None and member.is_informed and not is_new_epoch:
            return None
        assigned = self._reconciler.share(member_id).assigned
        if command.owned is not None:
            member.is_informed = sorted(command.owned) == assigned
        # After an error a client sends all fields again, and expects all in the answer.
        subscribes = command.has_names or command.has_pattern
        is_full_heartbeat = subscribes and command.rebalance_ms is not None
        return assigned if is_full_heartbeat or is_new_epoch or not member.is_informed else None

    def _depart(self, member_id: str, epoch: int) -> Reply:
        if epoch == AWAY_EPOCH:  # Its partitions wait for a successor, until its session ends.
            self._set_aside(member_id, member_id)
        else:
            self.rebalancer.remove([member_id])
        return Reply(member_id=member_id, epoch=epoch)

    def _rename(self, old_id: str, new_id: str) -> None:
        super()._rename(old_id, new_id)
        self._set_aside(old_id, new_id)

    def _set_aside(self, old_id: str, new_id: str) -> None:
        """Keep the partitions of a static member whose process has ended."""
        member, share = self.head.members[new_id], self._reconciler.share(old_id)
        member.epoch, member.progress, member.step_deadline_ms = AWAY_EPOCH, Progress.SETTLED, 0
        self._reconciler.put_share(new_id, Share(share.target, share.assigned))
        self._reconciler.update_state()

    def _update(self, member_id: str, command: commands.ConsumerHeartbeat) -> bool:
        """Store what a heartbeat says of its member; return whether that calls for new targets."""
        member, sent = self.head.members[member_id], command.subscription
        if command.rebalance_ms is not None:
            member.rebalance_ms = command.rebalance_ms
        is_changed = False
        if command.has_names or command.has_pattern or sent.rack_id is not None:
            old = self._subscription(member_id)
            new = replace(
                sent,
                names=sent.names if command.has_names else old.names,
                pattern=sent.pattern if command.has_pattern else old.pattern,
                rack_id=sent.rack_id or old.rack_id,
            )
            if new != old:
                if error := self._check_room(new, member_id):
                    raise KafkaError(error, "the group has too many members or subscriptions")
                self._rows.put(subscription_row(member_id), new)
                member.size_bytes, member.ticket = size_of(new), self._stamp
            is_changed = self._note_interest(member, new)
        if command.assignor not in (None, member.assignor):
            member.assignor = command.assignor
            is_changed |= self._reconciler.elect_assignor() != self.head.protocol
        return is_changed

    def _note_interest(self, member: Member, subscription: Subscription) -> bool:
        """Update a member's `interest` from its subscription; return whether it changed."""
        old, member.interest = member.interest, interest_of(subscription).key
        if member.interest != old and subscription.pattern:
            patterns = sum(bool(each.pattern) for each in self._interests().values())
            if patterns > KAFKA_GROUP_PATTERNS_MAX:
                raise KafkaError(
                    Code.GROUP_MAX_SIZE_REACHED,
                    f"a group has at most {KAFKA_GROUP_PATTERNS_MAX} different subscriptions "
                    "with a pattern",
                )
        return member.interest != old

    def _reconcile(
        self, member_id: str, lookup: Lookup, owned: list[Partition] | None, *, is_changed: bool
    ) -> None:
        head, reconciler = self.head, self._reconciler
        if not reconciler.has_topics(lookup):
            raise TopicsNeededError(self._interests())
        is_upgrade = not head.protocol  # No assignor has computed its targets yet.
        if reconciler.accept_topics(lookup) or is_changed or is_upgrade:
            self.rebalancer.next_epoch()
        if head.target_epoch != head.generation:
            reconciler.compute_targets()
        reconciler.advance(member_id, owned)

    def _interests(self) -> dict[bytes, Interest]:
        """Return the members' different interests, by key."""
        examples = {member.interest: name for name, member in self.head.members.items()}
        return {key: interest_of(self._subscription(name)) for key, name in examples.items()}


def interest_of(subscription: Subscription) -> Interest:
    names = subscription.names
    if subscription.protocols:
        names = embedded.topics_in(next(iter(subscription.protocols.values())))
    return Interest(sorted(set(names)), subscription.pattern, subscription.role)
