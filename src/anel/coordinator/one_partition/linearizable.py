"""Coordinates a strong read of one partition, which must show whole entries of its Raft log.

Each replica reads at one moment, but its rows need not be a state of the log: a repair or a snapshot
may have brought some rows of an entry that it has yet to apply. So each reply says how far its
replica has applied the log, and what its newest timestamp is::

    no row is newer than the entry that some reply has applied    the page is that replica's state
    otherwise                                                     send a barrier, and read again

Only committed rows ever leave a log, so after the barrier a quorum has applied the entry that was
seen in part.

On a plain table the last of a few reads is accepted in any case, since ordinary writes could starve
it.

Source: CORRECTNESS 11; docs/design/write-and-read.md#isolation-within-a-partition.
"""

from anel.coordinator.merged_page import Merged, PageReply
from anel.coordinator.page import Extent, PageDone, PageOperation
from anel.coordinator.services import Services
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.schema import Keyspace, Table
from anel.env import NodeId
from anel.internode.messages import PageRequest, PageStamps, Status
from anel.storage.gaps import is_deleted_row

# Ordinary writes to a plain table can keep its rows ahead of the log forever. With three replicas,
# every second try includes the leader, which has applied whatever the others were sent.
_PLAIN_TRIES_MAX = 8


class LinearizablePage(PageOperation):
    """Reads `Extent.ranges` from R replicas, until no row is ahead of their logs."""

    __slots__ = ("_needs_deleted_rows", "_settled", "_stamps", "_tries")

    def __init__(
        self,
        services: Services,
        keyspace: Keyspace,
        table: Table,
        level: ConsistencyLevel,
        extent: Extent,
        done: PageDone,
    ) -> None:
        super().__init__(services, keyspace, table, level, extent, done)
        self._stamps: dict[NodeId, PageStamps] = {}
        self._settled = 0  # The newest timestamp that was seen before the last barrier.
        self._tries = 1
        self._needs_deleted_rows = False

    def _barrier_level(self) -> ConsistencyLevel:
        """On a plain table the caller has sent the first barrier."""
        return ConsistencyLevel.SERIAL if self._settled else self._level

    def _ask_first(self) -> None:
        candidates = self._candidates
        if self._tries % 2 == 0 and self._each is None:  # The others may be further ahead.
            candidates[1:] = candidates[:0:-1]
        super()._ask_first()

    def _may_skip_gaps(self) -> bool:
        return super()._may_skip_gaps() and not self._needs_deleted_rows

    def _request(self) -> PageRequest:
        return super()._request()._replace(reports_stamps=True)

    def _take(self, status: Status, reply: PageReply) -> None:
        if status is Status.OK and reply.peer in self._waiting:
            self._stamps[reply.peer] = PageStamps.of_record(reply.records.pop())
        super()._take(status, reply)

    def _forget_answers(self) -> None:
        super()._forget_answers()
        self._stamps = {}

    def _resolve(self) -> None:
        if self._table.is_serial:
            self._drop_lagging_replies()
        if self._is_ahead_of_the_log():
            self._settled = max(each.newest for each in self._stamps.values())
            self._read_again()
        else:
            super()._resolve()

    def _drop_lagging_replies(self) -> None:
        """Keep only the reply that is furthest in the log, if the others are behind it.

        The log will bring them whole entries, whereas a repair would bring only this page's rows.
        """
        stamps = self._stamps
        furthest = max(self._replies, key=lambda reply: stamps[reply.peer].applied)
        if 0 < min(each.applied for each in stamps.values()) < stamps[furthest.peer].applied:
            self._replies, self._stamps = [furthest], {furthest.peer: stamps[furthest.peer]}

    def _is_ahead_of_the_log(self) -> bool:
        """Return whether the page may hold a part of an entry."""
        applied = [each.applied for each in self._stamps.values()]
        if max(each.newest for each in self._stamps.values()) <= max(*applied, self._settled):
            return False
        if not self._table.is_serial:
            return self._tries < _PLAIN_TRIES_MAX
        # A timestamp that the barrier has not reached is none of the log's. It stems from a row
        # that was restored with a time in the future, and each write keeps that row ahead.
        return not (min(applied) and max(applied) < self._settled)

    def _reconcile(self, merged: Merged) -> None:
        if not any(each.has_skipped for each in self._stamps.values()):
            super()._reconcile(merged)
        elif all(map(is_deleted_row, merged.differing)):  # They only know different gaps.
            self._close()
            self._end_repaired()
        else:  # A deletion of the row may lie in another replica's gap.
            self._needs_deleted_rows = True
            self._read_again()

    def _read_again(self) -> None:
        self._tries += 1
        self._restart(self._services.self_id, at_once=True)
