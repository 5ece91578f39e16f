"""A group whose members change from the classic protocol to the consumer protocol, or back.

This module runs at the leader.

The first consumer that joins a classic group upgrades it. From then on the group's assignor serves
the classic members too: none of them leads, its epoch is its generation, and it is told to rejoin
whenever it has a step to take. `Rebalancer.downgrade_if_classic` is the way back.

Source: KIP-848, "Supporting Online Consumer Group Upgrade".
"""

from collections.abc import Iterable

from anel.doors.kafka.codec import MalformedError, Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups import commands, embedded
from anel.doors.kafka.groups.commands import (
    JOIN_EPOCH,
    GroupView,
    Identity,
    Interest,
    Lookup,
    Partition,
    Reply,
    State,
    Subscription,
    TopicPartition,
    Topics,
)
from anel.doors.kafka.groups.consumers import Consumers, interest_of
from anel.doors.kafka.groups.reconciler import TopicsNeededError
from anel.doors.kafka.groups.rows import Member, Progress, Share, assignment_row


class MixedMembership(Consumers):
    """The members of a group with the consumer protocol, some of which may be classic."""

    def consumer_heartbeat(self, command: commands.ConsumerHeartbeat) -> Reply:
        if command.who.generation == JOIN_EPOCH and not self.head.is_consumer:
            self._upgrade(command.lookup, interest_of(command.subscription))
        return super().consumer_heartbeat(command)

    def check(self, who: Identity) -> Code:
        if error := self._check_id(who):
            return error
        member = self.head.members[who.member_id]
        if not member.is_classic:
            return Code.UNKNOWN_MEMBER_ID
        return Code.NONE if who.generation == member.epoch else Code.ILLEGAL_GENERATION

    def await_join(self, command: commands.AwaitJoin) -> Reply:
        """End a JoinGroup that was waiting when the group was upgraded."""
        return Reply(self._check_id(command.who) or Code.REBALANCE_IN_PROGRESS)

    def sync(self, command: commands.Sync) -> Reply:
        head, member_id = self.head, command.who.member_id
        if error := self.check(command.who):
            return Reply(error)
        member = head.members[member_id]
        if command.protocol_type not in (None, head.protocol_type):
            return Reply(Code.INCONSISTENT_GROUP_PROTOCOL)
        if command.protocol not in (None, member.protocols[0]):
            return Reply(Code.INCONSISTENT_GROUP_PROTOCOL)
        self.rebalancer.hear_from(member)
        if member.epoch < head.generation and member.progress is not Progress.REVOKING:
            return self._demand_rejoin(member)
        member.step_deadline_ms = 0
        return Reply(group=self._view(member), assignment=self._assignment(member_id))

    def heartbeat(self, who: Identity) -> Reply:
        if error := self.check(who):
            return Reply(error)
        member = self.head.members[who.member_id]
        self.rebalancer.hear_from(member)
        if member.epoch < self.head.generation or (
            member.progress is Progress.PENDING and not self._reconciler.blocked(who.member_id)
        ):
            return self._demand_rejoin(member)
        return Reply()

    def _admit(self, command: commands.Join, member_id: str, old_id: str) -> Reply:
        try:
            joined = _decoded(command.subscription)
        except MalformedError:
            raise KafkaError(Code.INCONSISTENT_GROUP_PROTOCOL) from None
        if old_id in self.head.members and old_id != member_id:
            self._rename(old_id, member_id)
        member, reconciler = self._store(member_id, command), self._reconciler
        member.assignor = None
        is_changed = self._note_interest(member, command.subscription)
        # The topics from before this command include those that the member may be consuming.
        claimed = embedded.partitions_in(joined) if member.epoch > JOIN_EPOCH else []
        owned = _with_ids(claimed, reconciler.topics())
        self._reconcile(member_id, command.lookup, owned, is_changed=is_changed)
        names = {each.id: each.name for each in reconciler.topics().shapes}
        assigned = reconciler.share(member_id).assigned
        named = [TopicPartition(names[id_], n) for id_, n in assigned if id_ in names]
        assignment = embedded.encode_assignment(joined["version"], named)
        self._rows.put(assignment_row(member_id), assignment)
        member.step_deadline_ms = self.rebalancer.now_ms + member.rebalance_ms
        self.rebalancer.downgrade_if_classic()
        return Reply(member_id=member_id, group=self._view(member))

    def _demand_rejoin(self, member: Member) -> Reply:
        if not member.step_deadline_ms:
            member.step_deadline_ms = self.rebalancer.now_ms + member.rebalance_ms
        return Reply(Code.REBALANCE_IN_PROGRESS)

    def _view(self, member: Member) -> GroupView:
        head = self.head
        return GroupView(head.state, member.epoch, head.protocol_type, member.protocols[0])

    def _upgrade(self, lookup: Lookup, newcomer: Interest) -> None:
        """Turn the group into one with the consumer protocol; nobody loses a partition yet."""
        head = self.head
        holdings = self._classic_holdings()
        for member_id, member in head.members.items():
            self._note_interest(member, self._subscription(member_id))
            member.epoch = member.previous_epoch = head.generation
            member.progress, member.assignor = Progress.SETTLED, None
        held = Interest(sorted({at.topic for each in holdings.values() for at in each}))
        if lookup.topics is None or held.key not in lookup.topics.selections:
            raise TopicsNeededError(
                {held.key: held, newcomer.key: newcomer, **self._interests()}
            )
        for member_id, partitions in holdings.items():
            share = _with_ids(partitions, lookup.topics)
            self._reconciler.put_share(member_id, Share(share, share))
        self.rebalancer.enter(State.ASSIGNING)  # Ends the requests that wait for a rebalance.
        head.is_consumer, head.protocol_type = True, embedded.PROTOCOL_TYPE
        head.leader, head.protocol, head.delay_span_ms = "", "", (0, 0)

    def _classic_holdings(self) -> dict[str, list[TopicPartition]]:
        """Return what each classic member may be consuming, or refuse the upgrade."""
        members = self.head.members
        if members and self.head.protocol_type != embedded.PROTOCOL_TYPE:
            raise _no_upgrade("its members are not consumers")
        try:
            given = {
                member_id: embedded.decode(embedded.ASSIGNMENT, data)
                for member_id in members
                if (data := self._assignment(member_id))
            }
            joined = {
                member_id: _decoded(self._subscription(member_id)) for member_id in members
            }
        except MalformedError:
            raise _no_upgrade("a subscription or an assignment is malformed") from None
        if any(each["user_data"] for each in given.values()):
            raise _no_upgrade("its assignor sends data of its own")
        # A cooperative member keeps what it had when it joined, until it rejoins without it.
        owners: dict[TopicPartition, str] = {}
        for member_id, message in (*given.items(), *joined.items()):
            for at in embedded.partitions_in(message):
                owners.setdefault(at, member_id)
        holdings: dict[str, list[TopicPartition]] = {member_id: [] for member_id in members}
        for at, member_id in owners.items():
            holdings[member_id].append(at)
        return holdings


def _decoded(subscription: Subscription) -> Message:
    return embedded.decode(
        embedded.SUBSCRIPTION, next(iter(subscription.protocols.values()), b"")
    )


def _with_ids(partitions: Iterable[TopicPartition], topics: Topics) -> list[Partition]:
    """Return those of the partitions that exist."""
    shapes = {each.name: each for each in topics.shapes}
    return sorted(
        Partition(shapes[name].id, number)
        for name, number in partitions
        if name in shapes and 0 <= number < shapes[name].partitions
    )


def _no_upgrade(reason: str) -> KafkaError:
    return KafkaError(
        Code.GROUP_ID_NOT_FOUND,
        f"this classic group cannot use the consumer protocol: {reason}",
    )
