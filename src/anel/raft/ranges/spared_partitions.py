"""Tells a truncation whether this node has a write to a partition that must be spared.

The table is fenced by then, so the node begins no further write. Whatever it has begun or received
is in a log, in the write batch or in the store.

Source: CORRECTNESS 12; docs/design/redis.md#flushdb.
"""

from collections.abc import Sequence

from anel.coordinator.fence import MemberState, MemberStates
from anel.errors import CorruptData
from anel.raft.groups import Groups
from anel.raft.log import GroupLog
from anel.raft.member import Member
from anel.raft.messages import items_in, step_in

_PAST_ROWS = b"\xff"
# Entries that are parsed in one go; a log that is further behind is in doubt.
_UNAPPLIED_MAX = 64


def members_if_empty(groups: Groups, prefixes: Sequence[bytes]) -> MemberStates | None:
    """Return the state of each partition's group here; None if a partition may have or get a row."""
    try:
        is_used = (
            groups.store.recovering
            or any(_has_rows(groups, prefix) for prefix in prefixes)
            or any(_may_write(member.log, prefixes) for member in groups.members.values())
        )
    except CorruptData:  # Whoever reads the damaged rows reports them.
        return None
    return None if is_used else [_state_of(groups.owner_of(prefix)) for prefix in prefixes]


def _has_rows(groups: Groups, prefix: bytes) -> bool:
    end = prefix + _PAST_ROWS
    return bool(
        groups.batch.waiting(prefix, end) or groups.store.page(prefix, end, 1, 1).records
    )


def _may_write(log: GroupLog, prefixes: Sequence[bytes]) -> bool:
    """Return whether an unapplied entry changes one of the partitions, or may bring its range."""
    return log.last - log.applied > _UNAPPLIED_MAX or any(
        step_in(entry) is not None
        or any(records and prefix in prefixes for _, _, prefix, records in items_in(entry))
        for entry in map(log.entry, range(log.applied + 1, log.last + 1))
    )


def _state_of(member: Member | None) -> MemberState | None:
    if member is None:
        return None
    leads = member.lead is not None and member.lead.is_ready
    return MemberState(member.group.id, member.log.term, leads)
