"""Turns a program's steps into the entries that are merged into its partition.

Cells get the moment's timestamp, which is unique and so also positions list elements. TTLs
count from the moment's clock.

Range and partition deletions are stamped one microsecond earlier, so the same program's writes
survive them. Deletions of rows and DELETEs of whole collections are also stamped earlier, but
discard what the same program writes there, in either order. Both rules are Cassandra's.

Source: Cassandra's `PartitionUpdate.withUpdatedTimestamps`; CORRECTNESS 3 and 16.
"""

from anel.data import row
from anel.data.mutation import Deletion, encode_deletion
from anel.data.row import PRUNING, Entry, Kind
from anel.data.schema.keyspace import UserType
from anel.data.types.parse import parse_type
from anel.doors.cql.conditional.judging import ConditionValidator
from anel.doors.cql.conditional.payload import (
    AddTo,
    AnyStep,
    Append,
    Clear,
    Count,
    DeleteRow,
    Mark,
    Payload,
    Prepend,
    Prune,
    Put,
    PutAt,
    Remove,
    RemoveValues,
    Spell,
    Write,
)
from anel.doors.cql.functions.arithmetic import addition
from anel.doors.cql.statements.modify.list_places import (
    SEQUENCE_END,
    Cells,
    elements,
    list_path,
    overlay,
)
from anel.errors import RequestRefused

_DELETIONS = (Kind.TOMBSTONE, Kind.COLLECTION_DELETION, Kind.ROW_DELETION)
_COUNT_SIZE = 8
_COUNT_MASK = (1 << 64) - 1


class Refused(Exception):  # noqa: N818 - An answer for the client, not an error of ours.
    """The request cannot be applied to these rows, such as a list index out of range.

    Attributes:
        text: The message for the client, worded as in Cassandra.
    """

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


class PartitionWriter:
    """Turns the steps of one program into the records to merge into its partition.

    Args:
        timestamp: The timestamp of its cells.
        now_ms: The time from which TTLs count.
    """

    def __init__(
        self, payload: Payload, validator: ConditionValidator, timestamp: int, now_ms: int
    ) -> None:
        self._payload = payload
        self._validator = validator
        self._timestamp = timestamp
        self._now_ms = now_ms
        self._rows: dict[bytes, dict[tuple[bytes, int, bytes], Entry]] = {}
        self._counts: dict[tuple[bytes, bytes], int] = {}
        self._sums: dict[bytes, bytes] = {}  # Visible only to the current statement.
        self._emptied: set[tuple[bytes, bytes]] = set()  # By suffix, column.
        self._appended = 0
        self._prepended = SEQUENCE_END
        self._suffix = b""
        self._cells: Cells | None = None  # The current row, if a step needs to read it.
        self._ttl_s = 0

    def records(self) -> tuple[tuple[bytes, bytes], ...]:
        """Run all steps, and return the records to merge into the partition.

        Raises:
            Refused: A list has no such element.
            CorruptData: A row cannot be read.
        """
        for write in self._payload.writes:
            self._write(write)
        deletion = Deletion(self._timestamp - 1, self._timestamp)
        found = [(suffix, encode_deletion(deletion)) for suffix in self._payload.deletions]
        found += [
            (suffix, row.encode(kept)) for suffix in self._rows if (kept := self._kept(suffix))
        ]
        return tuple(found)

    def _kept(self, suffix: bytes) -> list[Entry]:
        """Return the entries of a row that survive the same program's deletions."""
        entries = list(self._rows[suffix].values())
        if not self._emptied:
            return entries
        if (suffix, b"") in self._emptied:
            return [entry for entry in entries if entry.kind is Kind.ROW_DELETION]
        return [
            entry
            for entry in entries
            if (suffix, entry.name) not in self._emptied
            or entry.kind is Kind.COLLECTION_DELETION
        ]

    def _write(self, write: Write) -> None:
        self._suffix = write.suffix
        self._ttl_s = write.ttl_s
        self._rows.setdefault(write.suffix, {})
        # Each statement starts from the original row, and its steps see each other's effects.
        is_reading = any(isinstance(step, PutAt | RemoveValues) for step in write.steps)
        self._cells = self._validator.live(write.suffix).cells.copy() if is_reading else None
        self._sums = {}
        for step in write.steps:
            self._do(step)
        for name, total in self._sums.items():
            self._cell(name, total)

    def _do(self, step: AnyStep) -> None:
        match step:
            case Put(name, value, path):
                self._cell(name, value, path)
            case Remove(name, path):
                self._add(Kind.TOMBSTONE, name, path)
            case Clear(name, is_final):
                self._add(
                    Kind.COLLECTION_DELETION, name, PRUNING if isinstance(step, Prune) else b""
                )
                if is_final:
                    self._emptied.add((self._suffix, name))
            case Mark():
                kind = Kind.EXPIRING_LIVENESS if self._ttl_s else Kind.LIVENESS
                self._add(kind, b"")
            case DeleteRow():
                self._add(Kind.ROW_DELETION, b"")
                self._emptied.add((self._suffix, b""))
            case Count(name, delta):
                self._count(name, delta)
            case AddTo():
                self._add_to(step)
            case Spell(name, value):
                entries = self._rows[self._suffix].values()
                if self._sums or any(entry.kind not in _DELETIONS for entry in entries):
                    self._add(Kind.CELL, name, b"", value)
            case _:
                self._do_in_list(step)

    def _do_in_list(self, step: Append | Prepend | PutAt | RemoveValues) -> None:
        match step:
            case Append(name, values):
                self._append(name, values)
            case Prepend(name, values):
                self._prepend(name, values)
            case PutAt():
                self._put_at(step)
            case RemoveValues(name, values, type_name, types):
                known = {it: UserType("", it, fields) for it, fields in types.items()}
                element = parse_type(type_name, known.get)
                for entry in elements(self._cells or {}, name):
                    if element.trimmed(entry.value) in values:
                        self._add(Kind.TOMBSTONE, name, entry.path)

    # ------------------------------------------------------------------ entries

    def _cell(self, name: bytes, value: bytes, path: bytes = b"") -> None:
        self._add(Kind.EXPIRING if self._ttl_s else Kind.CELL, name, path, value)

    def _add(self, kind: Kind, name: bytes, path: bytes = b"", value: bytes = b"") -> None:
        at = self._timestamp
        expiry_ms = ttl_s = issued = 0
        match kind:
            case Kind.EXPIRING | Kind.EXPIRING_LIVENESS:
                ttl_s = self._ttl_s
                expiry_ms = self._now_ms + ttl_s * 1000
                issued = at
            case Kind.ROW_DELETION | Kind.COLLECTION_DELETION:
                issued = at
                at -= 1
            case Kind.TOMBSTONE:
                issued = at
            case _:
                pass
        entry = Entry(kind, name, path, at, value, expiry_ms, ttl_s, issued)
        if self._cells is not None:
            overlay(self._cells, entry)
        kept = self._rows[self._suffix]
        other = kept.get(entry.slot)
        if other is None or entry.rank > other.rank:
            kept[entry.slot] = entry

    # ------------------------------------------------------------------ lists

    def _append(self, name: bytes, values: tuple[bytes, ...]) -> None:
        end = self._appended + len(values)
        _check_places(end)
        for place, value in enumerate(values, self._appended):
            self._cell(name, value, self._path(place))
        self._appended = end

    def _prepend(self, name: bytes, values: tuple[bytes, ...]) -> None:
        start = self._prepended - len(values)
        _check_places(SEQUENCE_END - start)
        for place, value in enumerate(values, start):
            self._cell(name, value, self._path(place, is_front=True))
        self._prepended = start

    def _path(self, place: int, *, is_front: bool = False) -> bytes:
        return list_path(self._timestamp, self._payload.origin, place, is_front=is_front)

    def _put_at(self, step: PutAt) -> None:
        found = elements(self._cells or {}, step.name)
        if not found:
            raise Refused(step.missing)
        if not 0 <= step.index < len(found):
            raise Refused(f"List index {step.index} out of bound, list has size {len(found)}")
        path = found[step.index].path
        if step.value is None:
            self._add(Kind.TOMBSTONE, step.name, path)
        else:
            self._cell(step.name, step.value, path)

    # ------------------------------------------------------------------ numbers and texts

    def _add_to(self, step: AddTo) -> None:
        before = self._sums.get(step.name)
        if before is None:
            cell = self._validator.live(self._suffix).cells.get((step.name, b""))
            if cell is None:
                return
            before = cell.value
        try:
            total = addition(parse_type(step.type_name))(before, step.value)
        except RequestRefused as refused:
            raise Refused(refused.text) from None
        if total is None:
            return
        if step.size_max is not None and len(total) > step.size_max:
            raise Refused(
                f"{step.name.decode()} would have {len(total)} bytes, but its key in a "
                f"materialized view has room for {step.size_max}"
            )
        self._sums[step.name] = total

    # ------------------------------------------------------------------ counters

    def _count(self, name: bytes, delta: int) -> None:
        key = (self._suffix, name)
        total = self._counts.get(key)
        if total is None:
            cell = self._validator.live(self._suffix).cells.get((name, b""))
            total = 0 if cell is None else int.from_bytes(cell.value, "big")
        total = (total + delta) & _COUNT_MASK
        self._counts[key] = total
        slot = (name, 3, b"")
        kept = self._rows[self._suffix]
        before = kept.get(slot)
        if before is not None and before.kind is Kind.CELL:
            del kept[slot]  # Written by an earlier step; the new total includes it.
        self._add(Kind.CELL, name, b"", total.to_bytes(_COUNT_SIZE, "big"))


def _check_places(count: int) -> None:
    if count > SEQUENCE_END:
        raise Refused(
            f"one conditional request adds at most {SEQUENCE_END} elements to lists: split it"
        )
