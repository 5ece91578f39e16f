"""What the schema consists of between nodes: small states that any two nodes can merge.

    drops        how often the name was dropped: the higher count wins whole, so a drop is a
                 tombstone, and a name created again is something new with new table ids
    creation     of two definitions under one count the one with the lowest stamp wins
    setting      of two changes of one setting the one with the greatest stamp wins: options,
                 replication, the new name of a key column or of a field
    created_at   a table with one leaves no tombstone: it is gone if the other side has seen its
                 creation and does not have it (`without_dropped`)
    truncated_at, dropped_at   the greatest
    added fields             of two that were added at one place the lowest stamp wins

Each merge is commutative, associative and idempotent, so that concurrent changes converge in
any order of arrival. It never asks a clock: stamps were given by the node that made the
change. What the states amount to is `anel.data.schema.schema_view`'s matter.

Source: CORRECTNESS 13; Shapiro et al., "Conflict-free Replicated Data Types" (2011).
"""

from collections.abc import Callable
from hashlib import blake2b
from itertools import zip_longest
from typing import Any, Literal, NamedTuple, TypeAlias, TypeVar

import msgspec

from anel.data.replication import Replication

TABLE_ID_SIZE = 16
_HAS_CREATION_TIME = b"anel"  # Ends the id of a table with `created_at`. On disk: never change.

S = TypeVar("S")
T = TypeVar("T")
Kind = Literal["partition", "clustering", "static", "regular"]
IndexPart = Literal["values", "keys", "entries", "full"]
KEY_KINDS: tuple[Kind, ...] = ("partition", "clustering")

OptionValue: TypeAlias = str | bool | int | float | dict[str, str]
"""A table option's value; for compaction, caching and the like a map of text to text."""
Fields: TypeAlias = tuple[tuple[str, str], ...]
"""A user type's fields in order: name, and CQL's name of the type."""


class Stamp(NamedTuple):
    """When and where a change was made; no two changes have one stamp.

    Attributes:
        at: The node's hybrid logical clock, microseconds.
        node: Its id.
    """

    at: int
    node: bytes


class Column(msgspec.Struct, frozen=True, array_like=True):
    """One declared column; key columns in key order. `type` is CQL's name of it."""

    name: str
    type: str
    kind: Kind = "regular"
    descending: bool = False


class DroppedColumn(NamedTuple):
    """What is left of a dropped column."""

    type: str
    dropped_at: int
    kind: str = "regular"


class ColumnState(msgspec.Struct, frozen=True, array_like=True):
    """A column's name after CREATE TABLE; `creation` is None while it was not added (again).

    Attributes:
        drops: How often the name was dropped, a column of CREATE TABLE included.
        creation: The ADD that holds.
        dropped: The latest drop.
    """

    drops: int = 0
    creation: tuple[Stamp, Column] | None = None
    dropped: DroppedColumn | None = None


class IndexDefinition(msgspec.Struct, frozen=True, array_like=True):
    """What CREATE INDEX says.

    Attributes:
        column: Whose values find rows.
        part: What of them: `values` also of a column that is no collection; of a map its `keys`
            or `entries`; of a frozen collection all of it, `full`.
        class_name: As it was said after USING; empty: Cassandra's classic kind.
        options: As they were said after WITH OPTIONS.
    """

    column: str
    part: IndexPart = "values"
    class_name: str = ""
    options: dict[str, str] = {}


class IndexState(msgspec.Struct, frozen=True, array_like=True):
    """An index's name through its table's life; `creation` is None while there is none.

    Attributes:
        drops: How often the name was dropped.
        creation: The one that holds.
    """

    drops: int = 0
    creation: tuple[Stamp, IndexDefinition] | None = None


class TableDefinition(msgspec.Struct, frozen=True, array_like=True):
    """What CREATE TABLE says.

    Attributes:
        columns: Key columns first, in key order.
        serial: Every write is conditional (CORRECTNESS 15).
        options: What was said after WITH; these may be altered later.
    """

    columns: tuple[Column, ...]
    serial: bool = False
    options: dict[str, OptionValue] = {}


class KeyspaceDefinition(msgspec.Struct, frozen=True, array_like=True):
    """What CREATE KEYSPACE says; all of it may be altered later."""

    replication: Replication
    first_copy: bool = False
    durable_writes: bool = True


class TableState(msgspec.Struct, frozen=True, array_like=True):
    """A table's name through its life; `creation` is None while it does not exist.

    Attributes:
        drops: How often the name was dropped.
        creation: The one that holds.
        truncated_at: Mutations issued at or before this are void.
        columns: Columns added or dropped since, by name.
        options: The last change of each option.
        renames: The last name of each renamed key column, by its name in `creation`.
        indexes: Its indexes, by name.
        created_at: Its place in the order of all creations, if the ring keeps one
            (`Schema.created_until`); otherwise 0. Dropping such a table does not count in `drops`.
    """

    drops: int = 0
    creation: tuple[Stamp, TableDefinition] | None = None
    truncated_at: int = 0
    columns: dict[str, ColumnState] = {}
    options: dict[str, tuple[Stamp, OptionValue]] = {}
    renames: dict[str, tuple[Stamp, str]] = {}
    indexes: dict[str, IndexState] = {}
    created_at: int = 0


class TypeState(msgspec.Struct, frozen=True, array_like=True):
    """A user type's name through its life; `creation` is None while it does not exist.

    Attributes:
        drops: How often the name was dropped.
        creation: The fields that it was made with.
        added: Fields added since, in order: stamp, name, type. Values hold fields by number,
            so a field never moves: of two added at once as the same one, the first holds.
        renames: The last name of each renamed field, by its number in decimal digits.
        former: The fields at the last drop: they hold where a table that was made meanwhile
            on another node uses the type.
    """

    drops: int = 0
    creation: tuple[Stamp, Fields] | None = None
    added: tuple[tuple[Stamp, str, str], ...] = ()
    renames: dict[str, tuple[Stamp, str]] = {}
    former: Fields = ()


class KeyspaceState(msgspec.Struct, frozen=True, array_like=True):
    """A keyspace's name through its life; `creation` is None while it does not exist.

    Attributes:
        drops: How often the name was dropped.
        creation: The one that holds.
        replication: The last change of the replication.
        first_copy: The last change of the first-copy mode.
        tables: Tables of this life of the keyspace, by name.
        dropped: Ids of tables of earlier lives, in order: what comes for them is discarded.
        durable_writes: The last change of that setting.
        types: User types of this life of the keyspace, by name.
    """

    drops: int = 0
    creation: tuple[Stamp, KeyspaceDefinition] | None = None
    replication: tuple[Stamp, Replication] | None = None
    first_copy: tuple[Stamp, bool] | None = None
    tables: dict[str, TableState] = {}
    dropped: tuple[bytes, ...] = ()
    durable_writes: tuple[Stamp, bool] | None = None
    types: dict[str, TypeState] = {}


def table_id(keyspace: str, keyspace_drops: int, table: str, table_drops: int) -> bytes:
    """Name a table for life: equal creations meet; one created after a drop is another."""
    # On disk since format 1: never change.
    identity = f"{keyspace}\0{keyspace_drops}\0{table}\0{table_drops}"
    return blake2b(identity.encode(), digest_size=TABLE_ID_SIZE).digest()


def id_of(keyspace: str, keyspace_drops: int, table: str, state: TableState) -> bytes:
    """Return the id of the table that has a name now. It contains `created_at`, if that is set."""
    hashed = table_id(keyspace, keyspace_drops, table, state.drops)
    if not state.created_at:
        return hashed
    return hashed[:4] + state.created_at.to_bytes(8, "big") + _HAS_CREATION_TIME


def created_at_in(table: bytes) -> int:
    """Return the `created_at` in a table id, or 0 if it has none."""
    return int.from_bytes(table[4:12], "big") if table.endswith(_HAS_CREATION_TIME) else 0


def without_table(state: KeyspaceState, name: str) -> KeyspaceState:
    """Return a keyspace after a table was dropped; only drops that were counted are remembered."""
    tables, known = dict(state.tables), state.tables[name]
    drops = known.drops + (not known.created_at)
    if drops:
        tables[name] = TableState(drops)
    else:
        del tables[name]
    return msgspec.structs.replace(state, tables=tables)


def without_dropped(
    state: KeyspaceState, other: KeyspaceState, seen_until: int
) -> KeyspaceState:
    """Remove the tables that `other` has dropped: it has seen their creation, and lacks them."""
    for name, table in state.tables.items() if seen_until else ():
        if 0 < table.created_at <= seen_until:
            theirs = other.tables.get(name)
            if theirs is None or theirs.created_at != table.created_at:
                state = without_table(state, name)
    return state


def merge_keyspaces(name: str, one: KeyspaceState, other: KeyspaceState) -> KeyspaceState:
    """Reconcile what two nodes know of one keyspace."""
    if one.drops < other.drops:
        one, other = other, one
    dropped = {*one.dropped, *other.dropped}
    if one.drops > other.drops:
        dropped.update(ids_of(name, other))
        return msgspec.structs.replace(one, dropped=tuple(sorted(dropped)))
    return KeyspaceState(
        drops=one.drops,
        creation=_first(one.creation, other.creation),
        replication=_last(one.replication, other.replication),
        first_copy=_last(one.first_copy, other.first_copy),
        tables=_each(one.tables, other.tables, merge_tables),
        dropped=tuple(sorted(dropped)),
        durable_writes=_last(one.durable_writes, other.durable_writes),
        types=_each(one.types, other.types, merge_types),
    )


def merge_tables(one: TableState, other: TableState) -> TableState:
    """Reconcile what two nodes know of one table in one life of its keyspace."""
    if (one.drops, one.created_at) != (other.drops, other.created_at):
        return max(one, other, key=lambda state: (state.drops, state.created_at))
    return TableState(
        drops=one.drops,
        created_at=one.created_at,
        creation=_first(one.creation, other.creation),
        truncated_at=max(one.truncated_at, other.truncated_at),
        columns=_each(one.columns, other.columns, merge_columns),
        options=_each(one.options, other.options, _later),
        renames=_each(one.renames, other.renames, _later),
        indexes=_each(one.indexes, other.indexes, merge_indexes),
    )


def merge_indexes(one: IndexState, other: IndexState) -> IndexState:
    """Reconcile what two nodes know of one index's name in one life of its table."""
    if one.drops != other.drops:
        return one if one.drops > other.drops else other
    return IndexState(one.drops, _first(one.creation, other.creation))


def merge_columns(one: ColumnState, other: ColumnState) -> ColumnState:
    """Reconcile what two nodes know of one column's name in one life of its table."""
    if one.drops == other.drops:
        creation = _first(one.creation, other.creation)
    else:
        creation = one.creation if one.drops > other.drops else other.creation
    return ColumnState(
        drops=max(one.drops, other.drops),
        creation=creation,
        dropped=latest_drop(one.dropped, other.dropped),
    )


def latest_drop(one: DroppedColumn | None, other: DroppedColumn | None) -> DroppedColumn | None:
    """Return the drop that covers more; cells of the other one are covered too."""
    if one is None or other is None:
        return one or other
    return max(one, other, key=lambda drop: (drop.dropped_at, drop))


def merge_types(one: TypeState, other: TypeState) -> TypeState:
    """Reconcile what two nodes know of one user type in one life of its keyspace."""
    if one.drops != other.drops:
        return one if one.drops > other.drops else other
    return TypeState(
        drops=one.drops,
        creation=_first(one.creation, other.creation),
        added=tuple(
            min(field for field in pair if field is not None)
            for pair in zip_longest(one.added, other.added)
        ),
        renames=_each(one.renames, other.renames, _later),
        former=max(one.former, other.former, key=lambda fields: (len(fields), fields)),
    )


def ids_of(name: str, state: KeyspaceState) -> list[bytes]:
    """List the ids of all tables, dropped ones too, but for those with `created_at`."""
    return [
        table_id(name, state.drops, table, drops)
        for table, known in state.tables.items()
        if known.drops or not known.created_at
        for drops in range(known.drops + 1)
    ]


_encode = msgspec.msgpack.Encoder(order="deterministic").encode


def _rank(stamped: tuple[Stamp, Any]) -> tuple[Stamp, bytes]:
    """Order changes: equal stamps do not happen, but were they to, all nodes choose alike."""
    return stamped[0], _encode(stamped[1])


def _first(
    one: tuple[Stamp, T] | None, other: tuple[Stamp, T] | None
) -> tuple[Stamp, T] | None:
    if one is None or other is None:
        return one or other
    return min(one, other, key=_rank)


def _last(one: tuple[Stamp, T] | None, other: tuple[Stamp, T] | None) -> tuple[Stamp, T] | None:
    if one is None or other is None:
        return one or other
    return max(one, other, key=_rank)


def _later(one: tuple[Stamp, T], other: tuple[Stamp, T]) -> tuple[Stamp, T]:
    return max(one, other, key=_rank)


def _each(one: dict[str, S], other: dict[str, S], merge: Callable[[S, S], S]) -> dict[str, S]:
    """Merge two dictionaries, entry by entry; equal entries remain the objects of `one`."""
    merged = {**one, **other}
    for name in sorted(one.keys() & other.keys()):
        ours, theirs = one[name], other[name]
        merged[name] = ours if ours == theirs else merge(ours, theirs)
    return merged
