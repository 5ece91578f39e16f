"""The commands of a classic group's members: join, sync, heartbeat and leave.

This module runs at the leader.
"""

from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import commands
from anel.doors.kafka.groups.commands import (
    GroupView,
    Identity,
    MemberView,
    Reply,
    State,
    Subscription,
)
from anel.doors.kafka.groups.embedded import topics_in
from anel.doors.kafka.groups.rebalance import Rebalancer
from anel.doors.kafka.groups.rows import Member, assignment_row, subscription_row
from anel.doors.kit.object_rows import ObjectRows
from anel.limits import KAFKA_GROUP_BYTES_MAX, KAFKA_GROUP_MEMBERS_MAX
from anel.programs.program import Moment


class Membership:
    """Runs the member commands of the classic protocol on one group, inside a program."""

    def __init__(self, rows: ObjectRows, rebalancer: Rebalancer, moment: Moment) -> None:
        self._rows = rows
        self._stamp = moment.timestamp
        self.head = rebalancer.head
        self.rebalancer = rebalancer

    def check(self, who: Identity) -> Code:
        """Return an error code unless `who` is a member of the current generation."""
        if error := self._check_id(who):
            return error
        return Code.NONE if who.generation == self.head.generation else Code.ILLEGAL_GENERATION

    def check_committer(self, command: commands.Commit) -> Code:
        """Return the error code for a member's offset commit, or `Code.NONE`."""
        if error := self.check(command.who):
            return error
        if command.transaction is None and self.head.state is State.COMPLETING_REBALANCE:
            return Code.REBALANCE_IN_PROGRESS
        self.rebalancer.hear_from(self.head.members[command.who.member_id])
        return Code.NONE

    def join(self, command: commands.Join) -> Reply:
        head, who = self.head, command.who
        member_id = who.member_id or command.new_member_id
        old_id = who.member_id or self._static_member(who.instance_id)
        if (
            who.member_id
            and who.member_id not in head.invited
            and (error := self._check_id(who))
        ):
            return Reply(error)
        if error := self._check_admission(command, old_id):
            return Reply(error)
        if not head.members:
            head.is_consumer = False
        if command.requires_id and not who.member_id and who.instance_id is None:
            head.invited[member_id] = self.rebalancer.now_ms + command.session_ms
            return Reply(Code.MEMBER_ID_REQUIRED, member_id=member_id)
        if head.invited.pop(member_id, None) is not None and who.instance_id is not None:
            return Reply(Code.UNKNOWN_MEMBER_ID)  # Only dynamic members are invited.
        return self._admit(command, member_id, old_id)

    def _admit(self, command: commands.Join, member_id: str, old_id: str) -> Reply:
        head = self.head
        is_known = old_id in head.members
        is_unchanged = is_known and (
            list(self._subscription(old_id).protocols.items())
            == list(command.subscription.protocols.items())
        )
        old_leader, is_restart = head.leader, is_known and old_id != member_id
        if is_restart:
            self._rename(old_id, member_id)
        member = self._store(member_id, command)

        if is_restart:
            if head.state is State.STABLE and head.protocol == self.rebalancer.elect_protocol():
                # It is told its predecessor's id as the leader's, or it would assign in vain.
                return Reply(member_id=member_id, group=self._summary(old_leader))
        elif (
            is_unchanged
            and (
                head.state is State.COMPLETING_REBALANCE
                or (head.state is State.STABLE and member_id != head.leader)
            )
        ):  # It has missed our answer. A leader rejoins to assign anew, as for added partitions.
            return self._join_result(member_id, member)
        self.rebalancer.prepare(min(command.initial_delay_ms, command.rebalance_ms))
        return self._join_result(member_id, member)

    def await_join(self, command: commands.AwaitJoin) -> Reply:
        if error := self._check_id(command.who):
            return Reply(error)
        member = self.head.members[command.who.member_id]
        if member.ticket != command.ticket:
            return Reply(Code.REBALANCE_IN_PROGRESS)
        return self._join_result(command.who.member_id, member)

    def sync(self, command: commands.Sync) -> Reply:
        head, member_id = self.head, command.who.member_id
        if error := self.check(command.who):
            return Reply(error)
        if command.protocol_type not in (None, head.protocol_type):
            return Reply(Code.INCONSISTENT_GROUP_PROTOCOL)
        if command.protocol not in (None, head.protocol):
            return Reply(Code.INCONSISTENT_GROUP_PROTOCOL)
        if head.state is State.PREPARING_REBALANCE:
            return Reply(Code.REBALANCE_IN_PROGRESS)
        self.rebalancer.hear_from(head.members[member_id])
        if head.state is State.COMPLETING_REBALANCE:
            if member_id != head.leader:
                head.members[member_id].is_waiting = True
                return Reply(wait_ms=self.rebalancer.wait_ms())
            for each in head.members:
                self._rows.put(assignment_row(each), command.assignments.get(each, b""))
            self.rebalancer.enter(State.STABLE)
        return Reply(group=self._summary(head.leader), assignment=self._assignment(member_id))

    def heartbeat(self, who: Identity) -> Reply:
        if error := self.check(who):
            return Reply(error)
        self.rebalancer.hear_from(self.head.members[who.member_id])
        if self.head.state is State.PREPARING_REBALANCE:
            return Reply(Code.REBALANCE_IN_PROGRESS)
        return Reply()

    def leave(self, members: list[Identity]) -> Reply:
        errors = []
        for who in members:
            # An administrator names a static member by its instance id alone.
            member_id = who.member_id or self._static_member(who.instance_id)
            if self.head.invited.pop(member_id, None) is not None:
                errors.append(Code.NONE)
                continue
            errors.append(self._check_id(who._replace(member_id=member_id)))
            if not errors[-1]:
                self.rebalancer.remove([member_id])
        return Reply(errors=errors)

    def describe(self) -> GroupView:
        """Describe the group; as in Kafka, only a stable one shows protocol and assignments."""
        is_stable = self.head.state is State.STABLE
        view = self._summary(self.head.leader)
        view.protocol = view.protocol if is_stable else ""
        view.members = self._members(view.protocol)
        for member in view.members if is_stable else ():
            member.assignment = self._assignment(member.member_id)
        return view

    def subscribed_topics(self) -> set[str]:
        """Return the names of the topics that a group of consumers subscribes to."""
        return {
            topic
            for subscription in self._subscriptions()
            for metadata in subscription.protocols.values()
            for topic in topics_in(metadata)
        }

    def _subscriptions(self) -> list[Subscription]:
        return [self._subscription(member_id) for member_id in self.head.members]

    def _static_member(self, instance_id: str | None) -> str:
        """Return the id of the member that has an instance id, or ""."""
        if instance_id is None:
            return ""
        members = self.head.members.items()
        return next((name for name, each in members if each.instance_id == instance_id), "")

    def _check_id(self, who: Identity) -> Code:
        if who.instance_id is None:
            return Code.NONE if who.member_id in self.head.members else Code.UNKNOWN_MEMBER_ID
        holder = self._static_member(who.instance_id)
        if not holder:
            return Code.UNKNOWN_MEMBER_ID
        return Code.NONE if holder == who.member_id else Code.FENCED_INSTANCE_ID

    def _check_admission(self, command: commands.Join, old_id: str) -> Code:
        head = self.head
        common = self.rebalancer.common_protocols()
        if (head.members and command.protocol_type != head.protocol_type) or (
            common and not any(name in common for name in command.subscription.protocols)
        ):
            return Code.INCONSISTENT_GROUP_PROTOCOL
        return self._check_room(command.subscription, old_id)

    def _check_room(self, subscription: Subscription, old_id: str) -> Code:
        head = self.head
        count = len(head.members) + len(head.invited) + (not old_id)
        sizes = (each.size_bytes for name, each in head.members.items() if name != old_id)
        size_bytes = sum(sizes) + size_of(subscription)
        if count > KAFKA_GROUP_MEMBERS_MAX or size_bytes > KAFKA_GROUP_BYTES_MAX:
            return Code.GROUP_MAX_SIZE_REACHED
        return Code.NONE

    def _rename(self, old_id: str, new_id: str) -> None:
        """Replace a static member by its new process, and fence the old one."""
        head = self.head
        head.members[new_id] = head.members.pop(old_id)
        if head.leader == old_id:
            head.leader = new_id
        self._rows.put(assignment_row(new_id), self._assignment(old_id))
        self.rebalancer.removed.append(old_id)
        self.rebalancer.has_advanced = True

    def _store(self, member_id: str, command: commands.Join) -> Member:
        member = self.head.members.setdefault(member_id, Member(command.who.instance_id))
        member.protocols = list(command.subscription.protocols)
        member.session_ms, member.rebalance_ms = command.session_ms, command.rebalance_ms
        member.size_bytes, member.ticket = size_of(command.subscription), self._stamp
        self.rebalancer.renew(member)
        self.head.protocol_type = command.protocol_type
        self._rows.put(subscription_row(member_id), command.subscription)
        return member

    def _join_result(self, member_id: str, member: Member) -> Reply:
        """Return the result of a pending JoinGroup, which joins the latest rebalance."""
        head = self.head
        if head.state is State.PREPARING_REBALANCE:
            member.is_waiting = True
            self.rebalancer.complete_if_ready()
        if head.state is State.PREPARING_REBALANCE:
            wait_ms = self.rebalancer.wait_ms()
            return Reply(member_id=member_id, ticket=member.ticket, wait_ms=wait_ms)
        view = self._summary(head.leader)
        if member_id == head.leader:
            view.members = self._members(head.protocol)
        return Reply(member_id=member_id, group=view)

    def _summary(self, leader: str) -> GroupView:
        head = self.head
        return GroupView(head.state, head.generation, head.protocol_type, head.protocol, leader)

    def _members(self, protocol: str) -> list[MemberView]:
        members = zip(self.head.members.items(), self._subscriptions(), strict=True)
        return [
            MemberView(
                member_id,
                member.instance_id,
                subscription.client_id,
                subscription.client_host,
                subscription.protocols.get(protocol, b""),
            )
            for (member_id, member), subscription in members
        ]

    def _subscription(self, member_id: str) -> Subscription:
        # A backup that was taken during a rebalance may lack the row.
        return self._rows.get(subscription_row(member_id), Subscription) or Subscription()

    def _assignment(self, member_id: str) -> bytes:
        return self._rows.get(assignment_row(member_id), bytes) or b""


def size_of(subscription: Subscription) -> int:
    return len(commands.encode(subscription))
