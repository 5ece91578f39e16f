"""Redis keys after damage (`anel.doors.kit.backups.mending`).

A collection that lacks an element is removed whole. Its head says how many rows it must have. So is
a hash whose fields disagree with its deadlines, since a field might otherwise never expire, and a
string whose pieces are not those of its head.
"""

from collections import Counter
from collections.abc import Iterator

from anel.data import row
from anel.data.clustering import decode_bytes, encode_bytes
from anel.data.mutation import ROW, TABLE_SIZE
from anel.data.obsolete_elements import head_suffix
from anel.data.schema.schema import REDIS, REDIS_SERVER, REDIS_TABLE
from anel.derived.due_index import NEVER_MS, due_cell
from anel.doors.kit.backups.mending import Check, Mender, Remains, quoted
from anel.doors.kit.pieced_strings import Pieces
from anel.doors.resp.databases import database_of
from anel.doors.resp.element_rows import (
    RANK,
    SCORE,
    TIMER,
    Element,
    FieldExpiries,
    State,
    element_of,
    elements_start,
    field_expiries_of,
    timer_suffix,
)
from anel.doors.resp.layout import KEY_HASH_SIZE, LEASES, NO_ELEMENT, KeyType, lasting_head_of
from anel.doors.resp.programs.collection import ROWS_PER_ELEMENT
from anel.doors.resp.programs.streams import consumer_group
from anel.doors.resp.programs.types.deadlines import Deadline, deadline_in
from anel.storage.damaged.key_ranges import KeyRange
from anel.storage.summary import after

_DATA = f"{REDIS}.{REDIS_TABLE}"
_FUNCTIONS, _LIBRARIES = f"{REDIS_SERVER}.functions", "all Redis function libraries"
# The kinds of rows that a collection can do without: its index of ranks, and its consumer groups.
_EXTRAS: dict[int, tuple[bytes, ...]] = {
    KeyType.SORTED_SET: (RANK,),
    KeyType.STREAM: consumer_group.KINDS,
}


def _name(partition: Remains, suffix: bytes) -> str:
    database = database_of(partition.key)
    if suffix[:1] != ROW:
        return f"the Redis keys with hash tag {quoted(partition.key)} of database {database.number}"
    key = decode_bytes(suffix, 1)[0][KEY_HASH_SIZE if database.tag else 0 :]
    if key == LEASES:
        return f"the leased pops among {_name(partition, b'')}"
    return f"Redis key {quoted(key)} of database {database.number}"


def _mend(mender: Mender) -> None:
    for partition, suffix in mender.lost_rows(_DATA):
        if suffix[:1] == ROW and suffix == head_suffix(suffix):
            mender.report(_name(partition, suffix))
    for partition in mender.hit(_DATA):
        for head, has_head in _heads(partition):
            rows = _under(head.removesuffix(NO_ELEMENT))
            if not partition.is_hit(rows if has_head else head):
                continue
            if not (has_head and _keep(partition, head, rows)):
                partition.remove(rows)
                mender.report(_name(partition, head))


def _heads(partition: Remains) -> Iterator[tuple[bytes, bool]]:
    """Yield the suffix of the head of each key that has rows, and whether that row is there."""
    table, prefix = partition.mender.table(_DATA), partition.prefix[TABLE_SIZE:]
    assert table is not None
    last = b""
    for key, _ in partition.mender.backup.records(table, prefix + ROW):
        if not key.startswith(prefix):
            return
        if (head := head_suffix(key[len(prefix) :])) != last:
            yield head, key == prefix + head
            last = head


def _keep(partition: Remains, suffix: bytes, rows: KeyRange) -> bool:
    """Return whether a key has all its elements. If so, drop its extras unless they are whole."""
    head = lasting_head_of(partition.row(suffix))
    if head is None or head.type == KeyType.STRING:
        return True
    if head.type == KeyType.PIECED_STRING:
        pieces = (raw for each, raw in partition.rows(rows) if each != suffix)
        return Pieces.unpack(head.value).joined(pieces) is not None
    state, extras = State.unpack(head.value), _EXTRAS.get(head.type, ())
    start = elements_start(key := decode_bytes(suffix, 1)[0], state.key_version)
    if summary := field_expiries_of(head):
        extras = RANK, SCORE, TIMER
    elif head.type == KeyType.HASH and state.rest:
        # Its fields are packed into the head. If that is an old version, they have got rows since.
        return not any(_deadlines_in(partition, start))
    kinds = Counter(
        each[len(start) :][:1] for each, _ in partition.rows(rows) if each != suffix
    )
    count = kinds.total() - sum(kinds[kind] for kind in extras)
    if count != state.length * ROWS_PER_ELEMENT.get(head.type, 1):
        return False
    if head.type == KeyType.HASH:
        return _keep_deadlines(partition, key, state.key_version, summary)
    spans = [_under(start + kind) for kind in extras]
    if head.type == KeyType.STREAM:
        if _remove_broken_groups(partition, start) or any(map(partition.has_hole, spans)):
            partition.mender.report(f"possibly consumer groups of {_name(partition, suffix)}")
    else:
        for span in filter(partition.is_hit, spans):
            partition.remove(span)
    return True


def _keep_deadlines(
    partition: Remains, key: bytes, key_version: int, summary: FieldExpiries | None
) -> bool:
    """Return whether a hash's head, fields and deadlines agree. If so, mend what follows from them."""
    start = elements_start(key, key_version)
    of_fields, listed = _deadlines_in(partition, start)
    if summary is None:
        return not of_fields
    bounds = (listed[0][0], listed[-1][0]) if listed else (0, 0)
    if of_fields != listed or (len(listed), *bounds) != (
        summary.count,
        summary.first_ms,
        summary.last_ms,
    ):
        return False
    if partition.is_hit(ranks := _under(start + RANK)):
        partition.remove(ranks)
    if partition.is_hit(timer := timer_suffix(key, key_version)):
        partition.put_row(timer, row.encode([due_cell(summary.first_ms or NEVER_MS, 1)]))
    return True


def _deadlines_in(partition: Remains, start: bytes) -> tuple[list[Deadline], list[Deadline]]:
    """Return a hash's sorted deadlines as its fields have them, and as their own rows do."""
    of_fields, listed = [], []
    for name, element in _elements(partition, start):
        if name.startswith(SCORE):
            listed.append(deadline_in(name[1:]))
        elif element.expire_at_ms:
            of_fields.append((element.expire_at_ms, name[1:]))
    return sorted(of_fields), listed


def _elements(partition: Remains, start: bytes) -> Iterator[tuple[bytes, Element]]:
    """Yield the elements of a key's version, each with its kind and name."""
    # The read begins at the head, since elements without one count as left over.
    for suffix, raw in partition.rows((head_suffix(start), after(start))):
        if suffix.startswith(start) and (element := element_of(raw)):
            yield decode_bytes(suffix, len(start))[0], element


def _remove_broken_groups(partition: Remains, start: bytes) -> bool:
    values = {
        name: element.value
        for name, element in _elements(partition, start)
        if name.startswith(consumer_group.KINDS)
    }
    for name in (broken := sorted(consumer_group.broken_rows(values))):
        partition.remove(start + encode_bytes(name))
    return bool(broken)


def _mend_functions(mender: Mender) -> None:
    if not any(mender.keys(_FUNCTIONS)):  # One row has all libraries.
        mender.report(_LIBRARIES)


def _under(prefix: bytes) -> KeyRange:
    return prefix, after(prefix)


KEYS = Check({_DATA: "Redis keys and elements"}, _name, _mend)
FUNCTIONS = Check({_FUNCTIONS: ""}, lambda *_: _LIBRARIES, _mend_functions)
