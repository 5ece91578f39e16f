"""Decides when a sweep is worth its cost, which grows with all that a keyspace stores.

Requests that may leave garbage earn *credit*, in rows. All nodes pass theirs to the one that sweeps,
and a sweep is due once the credit equals the keyspace's rows. So sweeping costs a bounded amount for
each such request, however many objects lie still.

Nobody reports what a crash, a timeout or a restore leaves behind. For that a sweep is also due periodically,
so seldom that it reads at a fixed mean rate, like the scrub.

None of this decides what a sweep may delete.

Source: docs/design/s3.md#garbage-collection.
"""

from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.ring import first_alive
from anel.env import NodeId
from anel.files.rows import PART_BYTES
from anel.limits import FILE_SWEEP_PERIOD_MS, KIB

_CALLS = "sweeper of {}"  # Between nodes: never change.
_CREDIT_SIZE = 8
_CREDIT_MAX = 1 << 62
# A request may have left a tiny version, whose two rows cost more than its bytes.
_ROWS_PER_REQUEST = 8
# Sweeping the rows that a MiB earns costs about as much CPU as its upload did.
_BYTES_PER_ROW = 4 * KIB
_ROWS_PER_PERIOD = 100 * FILE_SWEEP_PERIOD_MS // 1000  # A few thousandths of a core.


class Pace:
    """One node's credit for a keyspace; `pace_of` returns it.

    Attributes:
        unswept_bytes: The most garbage that the credit stands for. It only informs the status.
    """

    def __init__(self, store: PartStore) -> None:
        self._backend, self._keyspace = store.backend, store.keyspace
        self._credit = self.unswept_bytes = 0
        self._asked_ms = store.backend.now_ms()

    def __call__(self, peer: NodeId, credit: bytes) -> bytes:
        """Take over another node's credit."""
        del peer
        rows = int.from_bytes(credit, "big")
        self._earn(rows)
        if rows < _CREDIT_MAX:  # Otherwise a sweep is due, and will measure the garbage.
            self.unswept_bytes += rows * _BYTES_PER_ROW
        return b""

    def note_garbage(self, size_bytes: int = 0) -> None:
        """Count a request that may have left so many bytes to the sweeper."""
        self._earn(_ROWS_PER_REQUEST + size_bytes // _BYTES_PER_ROW)
        self.unswept_bytes += size_bytes

    def note_parts(self, count: int) -> None:
        """Do the same for parts, each of which counts as a full one."""
        self.note_garbage(count * PART_BYTES)

    def request_sweep(self) -> None:
        """Make a sweep due, whatever it costs."""
        self._earn(_CREDIT_MAX)

    def claim_sweep(self, *, is_space_needed: bool = False) -> bool:
        """Return whether this node should sweep now, and spend its credit if so.

        A node that does not sweep passes its credit on. While space is needed, any credit is enough.
        """
        backend = self._backend
        if is_space_needed and self._credit:
            self.request_sweep()
        before_ms, self._asked_ms = self._asked_ms, backend.now_ms()
        if (sweeper := first_alive(backend)) != backend.node:
            if self._credit and sweeper is not None:
                credit, self._credit = self._credit.to_bytes(_CREDIT_SIZE, "big"), 0
                backend.door_calls.tell(_CALLS.format(self._keyspace), credit, [sweeper])
                self.unswept_bytes = 0
            return False
        rows = self._rows_in_ring()
        period_ms = _period_ms(rows)
        is_due = self._credit >= rows or before_ms // period_ms != self._asked_ms // period_ms
        if is_due:
            self._credit = 0
        return is_due

    def due_in_ms(self) -> int:
        """Return when the next sweep is due, unless more garbage brings it forward."""
        rows = self._rows_in_ring()
        return 0 if self._credit >= rows else -self._backend.now_ms() % _period_ms(rows)

    def _earn(self, rows: int) -> None:
        self._credit = min(self._credit + rows, _CREDIT_MAX)

    def _rows_in_ring(self) -> int:
        """Estimate the keyspace's rows from this node's share of them."""
        backend = self._backend
        if (keyspace := backend.schema.keyspace(self._keyspace)) is None:
            return 0
        rows = sum(backend.count_rows(table.id) for table in keyspace.tables)
        nodes = len(backend.liveness())
        return rows * nodes // min(keyspace.replication_factor, nodes)


def _period_ms(rows: int) -> int:
    """Return the period of sweeps. It is aligned to the wall clock, so a restart keeps it."""
    return FILE_SWEEP_PERIOD_MS << (rows // _ROWS_PER_PERIOD).bit_length()


def pace_of(store: PartStore) -> Pace:
    """Return the node's pace for a keyspace, which all its doors share."""
    answerers, name = store.backend.door_calls.answerers, _CALLS.format(store.keyspace)
    found = answerers.get(name)
    if not isinstance(found, Pace):
        found = answerers[name] = Pace(store)
    return found
