"""Plain clients of a simulated ring, which write, delete, read and scan, and record a history.

Two guarantees are checked at the moment of the answer, by inspecting every machine: an
acknowledged write is durable on W replicas, and the result of a read on R replicas. All other
guarantees are checked afterwards, from the History.
"""

from anel.coordinator.coordinator import end_of
from anel.coordinator.merged_page import MergedPage, PageQuery
from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel, required
from anel.errors import AnelError, Overloaded, RequestFailed, Unavailable
from anel.simulation.checkers.history import History, Read, Write
from anel.simulation.checkers.promises import Promises
from anel.simulation.ring import COLUMN, Machine, SimulatedRing, suffix_of, value_of

PAGE_RECORDS = 3  # Small, so that pages end in the middle of partitions.


class Clients:
    """All clients of one ring.

    Attributes:
        promises: An optional checker that is told of writes acknowledged at QUORUM or above.
    """

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._values = 0
        self.history = History()
        self.promises: Promises | None = None

    def write(
        self,
        machine: Machine,
        key: bytes,
        level: ConsistencyLevel = ConsistencyLevel.QUORUM,
        *,
        delete: bool = False,
        ttl_ms: int = 0,
        timestamp: int | None = None,
    ) -> None:
        """Write a unique value or a deletion through a node, and record the outcome.

        Args:
            ttl_ms: The time to live; 0 for none.
            timestamp: The client's timestamp; None lets the server assign one.
        """
        node = machine.node
        assert node is not None
        now = self._stamp(machine)
        stamp = now if timestamp is None else timestamp
        value = None if delete else self._new_value()
        write = Write(key, value, self._ring.world.now_ns, through=machine.index)
        if write.value is None:
            entry = row.row_deletion(stamp, now)
        elif ttl_ms:
            write.expires_ms = node.coordinator.now_ms() + ttl_ms
            entry = row.Entry(
                row.Kind.EXPIRING,
                COLUMN,
                b"",
                stamp,
                write.value,
                write.expires_ms,
                ttl_ms // 1000,
                now,
            )
        else:
            entry = row.cell(COLUMN, write.value, stamp)
        table = self._ring.plain_table(node)
        change = mutation.one_row(
            now, self._ring.prefix(table, key), suffix_of(key), row.encode([entry])
        )
        self._send(machine, change, level, [write], server_stamped=timestamp is None)

    def delete_range(
        self, machine: Machine, keys: list[bytes], level: ConsistencyLevel
    ) -> None:
        """Delete the range from the first to the last of `keys`, in one partition.

        Args:
            keys: All keys in the range, sorted.
        """
        node = machine.node
        assert node is not None
        now = self._stamp(machine)
        table = self._ring.plain_table(node)
        suffix = mutation.range_deletion_suffix(
            suffix_of(keys[0])[1:], suffix_of(keys[-1])[1:] + b"\xff"
        )
        value = mutation.encode_deletion(mutation.Deletion(now, now))
        change = mutation.encode(now, self._ring.prefix(table, keys[0]), [(suffix, value)])
        began = self._ring.world.now_ns
        writes = [Write(key, None, began, through=machine.index) for key in keys]
        self._send(machine, change, level, writes, server_stamped=True)

    def _send(
        self,
        machine: Machine,
        change: bytes,
        level: ConsistencyLevel,
        writes: list[Write],
        *,
        server_stamped: bool,
    ) -> None:
        node = machine.node
        assert node is not None
        self.history.writes += writes
        copies = required(level, self._ring.replication)
        sent = mutation.decode(change)
        suffix, value = sent.records[0]
        epoch = node.ring.epoch

        def done(outcome: AnelError | None) -> None:
            holders = self._ring.holders(sent.prefix + suffix, suffix, value)
            if outcome is None and holders < copies:
                self._ring.complaints.append(
                    f"key {writes[0].key!r}: acknowledged with {holders} durable copies, "
                    f"not {copies}"
                )
            is_safe = outcome is None and 2 * copies > self._ring.replication
            if is_safe and self.promises is not None:
                self.promises.acknowledged(node, epoch, (sent.prefix + suffix, suffix, value))
            for write in writes:
                if write.acknowledged or write.refused:
                    self._ring.complaints.append(
                        f"key {write.key!r}: a write was answered twice"
                    )
                if outcome is None:
                    write.ended = self._ring.world.now_ns
                    write.acknowledged = True
                else:
                    write.refused = isinstance(outcome, Unavailable | Overloaded)
            if outcome is not None:
                self._failed(outcome)
            elif node.clock.is_covered(sent.issued) or not node.stand_in.passed:
                machine.stamp_us = max(machine.stamp_us, sent.issued)
            elif not any(
                each.node is None or each.node.clock.is_covered(sent.issued)
                for each in self._ring.machines
            ):
                self._ring.complaints.append(
                    f"key {writes[0].key!r}: no ceiling covers a write"
                )

        node.coordinator.write(
            self._ring.plain_table(node), change, level, done, server_stamped=server_stamped
        )

    def _check_held(
        self, key: bytes, prefix: bytes, seen: bytes, level: ConsistencyLevel
    ) -> None:
        # CORRECTNESS 10: the result of a read at R > 1 is durable on R replicas. Skip the check
        # if a partition's tombstone may have been merged into the row, because its bytes then
        # match no replica.
        copies = required(level, self._ring.replication)
        suffix = suffix_of(key)
        if not seen or copies == 1 or self._ring.has_tombstones(prefix):
            return
        holders = self._ring.holders(prefix + suffix, suffix, seen)
        if holders < copies:
            self._ring.complaints.append(
                f"key {key!r}: read although {holders} replicas durably hold it, not {copies}"
            )

    def _stamp(self, machine: Machine) -> int:
        node = machine.node
        assert node is not None
        now = node.coordinator.now()
        if now <= machine.stamp_us:
            self._ring.complaints.append(
                f"node {machine.index} gave out {now} after {machine.stamp_us}"
            )
        return now

    def _new_value(self) -> bytes:
        self._values += 1
        return b"v%d" % self._values

    def read(
        self, machine: Machine, key: bytes, level: ConsistencyLevel = ConsistencyLevel.QUORUM
    ) -> None:
        """Read a key through a node, and record the result."""
        node = machine.node
        assert node is not None
        began = self._ring.world.now_ns
        table = self._ring.plain_table(node)
        prefix = self._ring.prefix(table, key)

        def done(outcome: bytes | AnelError) -> None:
            if isinstance(outcome, bytes):
                now_ms = node.coordinator.now_ms()
                value = value_of(outcome, now_ms)
                self._check_held(key, prefix, outcome, level)
                ended = self._ring.world.now_ns
                # Expiry is decided here, at one instant, so it can be checked exactly.
                self.history.reads.append(
                    Read(key, value, began, ended, now_ms, now_ms, machine.index)
                )
            else:
                self._failed(outcome)

        node.coordinator.read_row(table, prefix + suffix_of(key), level, done)

    def scan(self, machine: Machine, keys: list[bytes], level: ConsistencyLevel) -> None:
        """Read the whole table page by page, and record what was seen of `keys`."""
        node = machine.node
        assert node is not None
        table = self._ring.plain_table(node)
        began = self._ring.world.now_ns
        seen: dict[bytes, bytes] = {}
        wanted: list[bytes] = []

        def take(outcome: MergedPage | AnelError) -> None:
            if isinstance(outcome, AnelError):
                self._failed(outcome)
                return
            for store_key, stored in outcome.rows:
                if store_key in seen:
                    self._ring.complaints.append("a scan saw one row twice")
                seen[store_key] = stored
            if outcome.resume is not None:
                ask(outcome.resume)
                return
            now_ms = node.coordinator.now_ms()
            for key in keys:
                stored = seen.get(self._ring.prefix(table, key) + suffix_of(key), b"")
                self.history.reads.append(
                    Read(
                        key,
                        value_of(stored, now_ms),
                        began,
                        self._ring.world.now_ns,
                        now_ms,
                        now_ms,
                        machine.index,
                    )
                )

        def ask(start: bytes) -> None:
            wanted.append(start)
            if len(wanted) > 1:
                return  # Answered synchronously: the loop below continues, without recursion.
            while wanted:
                node.coordinator.read_page(
                    PageQuery(
                        table, wanted[0], end_of(table.id), level, records_max=PAGE_RECORDS
                    ),
                    take,
                )
                wanted.pop(0)

        ask(table.id)

    def _failed(self, outcome: AnelError) -> None:
        assert isinstance(outcome, RequestFailed), outcome
        if isinstance(outcome, Unavailable):
            self.history.unavailable += 1
        else:
            self.history.timeouts += 1
