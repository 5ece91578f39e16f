"""Evaluates the language KAFKA_GROUP: one command on one group."""

from collections.abc import Mapping

from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import commands
from anel.doors.kafka.groups.commands import Reply
from anel.doors.kafka.groups.membership import Membership
from anel.doors.kafka.groups.offsets import Offsets
from anel.doors.kafka.groups.rows import (
    HEAD,
    Head,
    assignment_row,
    producer_row,
    subscription_row,
)
from anel.doors.kit.object_rows import ObjectRows
from anel.limits import KAFKA_GROUP_KEPT_MS
from anel.programs.program import Moment, Outcome
from anel.programs.rows import Rows

_EXPIRY_STEP_MS = 3_600_000  # The expiry moves in steps, so that few commits rewrite the head.


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`."""
    assert isinstance(rows, Rows)
    command = commands.decode_command(payload)
    closing = command.decision if isinstance(command, commands.CloseTransaction) else None
    stored = ObjectRows(rows, moment, [producer_row(closing.producer_id)] if closing else ())
    group = _Group(stored, moment)
    reply = group.run(command)
    if isinstance(command, commands.READ_ONLY):
        return Outcome(commands.encode(reply))
    reply.has_advanced = group.save()
    return Outcome(commands.encode(reply), stored.records())


class _Group:
    def __init__(self, rows: ObjectRows, moment: Moment) -> None:
        self._rows = rows
        self._now_ms = moment.now_ms
        stored = rows.get(HEAD, Head)
        self._exists = stored is not None
        self._head = stored or Head()
        self._before = commands.encode(self._head)
        self._is_deleted = False
        self._membership = Membership(rows, self._head, moment)
        self._offsets = Offsets(rows, self._membership, moment)
        self._membership.rebalancer.catch_up()

    def run(self, command: commands.Command) -> Reply:
        membership, offsets = self._membership, self._offsets
        match command:
            case commands.Heartbeat(who):
                return membership.heartbeat(who)
            case commands.Commit():
                return Reply(self._commit(command))
            case commands.Join():
                return membership.join(command)
            case commands.AwaitJoin():
                return membership.await_join(command)
            case commands.Sync():
                return membership.sync(command)
            case commands.Leave(members):
                return membership.leave(members)
            case commands.ReadOffsets():
                return offsets.read(command)
            case commands.OpenTransaction(transaction):
                return Reply(offsets.open(transaction))
            case commands.CloseTransaction(decision):
                offsets.close(decision)
                return Reply()
            case _ if not self._exists:
                return Reply(Code.GROUP_ID_NOT_FOUND)
            case commands.DeleteOffsets(partitions):
                return offsets.delete(partitions)
            case commands.Delete(only_if_expired):
                return self._delete(only_if_expired)
            case _:
                return Reply(group=membership.describe())

    def save(self) -> bool:
        """Write the head if it has changed; return whether that is news for those who wait."""
        head, rebalancer = self._head, self._membership.rebalancer
        for member_id in rebalancer.removed:
            self._rows.delete(subscription_row(member_id))
            self._rows.delete(assignment_row(member_id))
        if head.members or head.invited:
            self._keep()
        # Whatever writes a member's rows also changes the head, whose timestamp covers them.
        if self._is_deleted:
            self._rows.delete(HEAD)
        elif commands.encode(head) != self._before:
            self._rows.put(HEAD, head, due_ms=head.expiry_ms)
        return rebalancer.has_advanced

    def _keep(self) -> None:
        steps = (self._now_ms + KAFKA_GROUP_KEPT_MS) // _EXPIRY_STEP_MS + 1
        self._head.expiry_ms = max(self._head.expiry_ms, steps * _EXPIRY_STEP_MS)

    def _commit(self, command: commands.Commit) -> Code:
        if not self._exists and command.who.generation >= 0:
            return Code.ILLEGAL_GENERATION
        error = self._offsets.commit(command)
        if not error:
            self._keep()
        return error

    def _delete(self, only_if_expired: bool) -> Reply:
        if only_if_expired and self._head.expiry_ms > self._now_ms:
            return Reply()
        if self._head.members:
            return Reply(Code.NON_EMPTY_GROUP)
        cursor = self._offsets.delete_slice()
        self._is_deleted = not cursor
        return Reply(cursor=cursor)
