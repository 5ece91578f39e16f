"""Decides truncations in the ring's log, so that each happens on all nodes or on none.

::

    commit   a change of the schema that sets the table's `truncated_at`. It is valid only while the
             log has no entry that is stamped after the truncation's deadline.
    abort    any such entry. A node that is still fenced at the deadline appends an empty one.

A node whose log has passed the deadline therefore has the outcome in its schema, whether it got
there by entries or by a snapshot, and nobody has to remember which truncations were aborted.
Clocks decide only how soon that happens.

Source: CORRECTNESS 12; docs/design/redis.md#truncation.
"""

from anel.coordinator.fence import Fences
from anel.data.log_entry import EntryKind
from anel.data.schema.schema import Schema, Stamp, Table, encode
from anel.data.timestamp import HybridClock
from anel.env import Callback, Env
from anel.errors import AnelError, NotReady
from anel.flow import Signal
from anel.jobs import Job
from anel.metadata.log import Decided, RingLog
from anel.metadata.schema import SchemaBook
from anel.ring.ring import Ring

_LOOK_MS = 200  # Only while a fence stands, whose pause this prolongs.


class Truncations(Job):
    """Commits this node's truncations, and finds the outcome of those that were interrupted.

    Args:
        tell_all: Sends the log's latest entries to the other nodes.
    """

    def __init__(
        self,
        env: Env,
        ring: Ring,
        schema: SchemaBook,
        fences: Fences,
        *,
        log: RingLog,
        clock: HybridClock,
        tell_all: Callback,
    ) -> None:
        super().__init__("resolve truncations", env)
        self._ring = ring
        self._schema = schema
        self._fences = fences
        self._log = log
        self._clock = clock
        self._tell_all = tell_all

    def start(self) -> None:
        self._fences.when_raised = self._look_later
        self._log.listeners.append(self._follow_log)
        self._look()

    def commit(self, table: Table, at: int, deadline: int, epoch: int, done: Decided) -> None:
        """Implement `anel.coordinator.truncate.TruncationLog`."""

        def make(_: Stamp) -> tuple[str, bytes] | None:
            changed = self._schema.schema.truncated(table, at)
            if (
                changed == self._schema.schema
            ):  # A later truncation or a drop has done the work.
                return None
            if self._logged_to() > deadline:
                raise NotReady("the truncation took too long; nothing was done, try again")
            if self._ring.epoch != epoch:  # There may be a node without a fence.
                raise NotReady("the ring has just changed; nothing was done, try again")
            return f"truncate {table.keyspace}.{table.name}", self._schema.entry_for(changed)

        self._log.propose(EntryKind.SCHEMA, make, done)

    def _logged_to(self) -> int:
        position = self._log.position
        return 0 if position is None else position.at

    def _follow_log(self) -> None:
        self._fences.lower_decided(self._logged_to())
        if self._fences.first_deadline() is None:
            self.failures_in_a_row = 0

    def _look_later(self) -> None:
        if not self.is_scheduled:
            self.after(_LOOK_MS, self._look)

    def _look(self) -> None:
        self._follow_log()
        if self._fences.first_deadline() is None:
            return
        self._look_later()
        if not self.is_running and self._is_overdue(self._clock.now()):
            self.spawn(self._pass_deadline)

    def _is_overdue(self, now: int) -> bool:
        deadline = self._fences.first_deadline()
        return deadline is not None and deadline < now

    async def _pass_deadline(self) -> None:
        def make(stamp: Stamp) -> tuple[str, bytes] | None:
            is_needed = self._is_overdue(stamp.at)  # Another node's entry may have come first.
            return ("end interrupted truncations", encode(Schema())) if is_needed else None

        decided: Signal[AnelError | None] = Signal()
        self._log.propose(EntryKind.SCHEMA, make, decided.fire)
        if await decided is None:
            self._tell_all()
        elif tables := self._fences.refuse_overdue(self._clock.now()):
            known = filter(None, map(self._schema.table_by_id, tables))
            names = ", ".join(f"{table.keyspace}.{table.name}" for table in known)
            self.fail(
                f"this node cannot serve {names} until a majority of the voters of the ring's "
                "log tells it whether an interrupted truncation took effect"
            )
