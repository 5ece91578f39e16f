"""Scans a table in token order, and splits its rows into cells with their times."""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import chain, islice, repeat
from struct import Struct
from typing import Any, NamedTuple

from cassandra import ConsistencyLevel

from anel.cli.copy.cql_schema import Definition
from anel.cli.copy.cql_server import Failed, Refused, Server, quoted, with_retries
from anel.data.schema.keyspace import UserType
from anel.data.types.composite import UserTypeType
from anel.data.types.containers import MapType, SetType
from anel.data.types.cql_type import CqlType
from anel.data.types.parse import parse_type
from anel.errors import InvalidRequest

I32, I64 = Struct(">i"), Struct(">q")
# Cassandra bounds a page only by its rows, so pages begin small, and follow the rows' sizes.
PAGE_BYTES, PAGE_ROWS_MAX = 4 << 20, 1000
_PAGE_GROWTH = 4
_MASK_SAMPLES = 10  # A mask may leave some values as they are.
_LABEL_CHARS_MAX = 80
_INVERTED = bytes(range(255, -1, -1))


class Column(NamedTuple):
    name: str
    kind: str  # As in `system_schema.columns`, or "undeclared" for the map of such columns.
    type: CqlType
    is_descending: bool = False


class Cell(NamedTuple):
    """A column's value, or one element or field of a column that is not frozen.

    Attributes:
        path: A map's key, a set's element or a field's number. A list's elements have none.
        written: The write time, or None if the server does not show it.
        expires_s: The time on this machine's clock at which it expires.
    """

    column: Column
    path: bytes | int | None
    value: bytes
    written: bytes | None
    expires_s: float | None


class Page(NamedTuple):
    """One answer of a scan. The server has read it within `slack_s` of `read_at_s`."""

    rows: list[list[Any]]
    paging_state: bytes | None
    read_at_s: float
    slack_s: float


class Row(NamedTuple):
    """A row, or the static cells of a partition, whose `clustering` is None.

    Attributes:
        position: Sorts as the servers do, and is equal for two spellings of one key.
        values: What the scan has selected for its other columns.
    """

    position: tuple[Any, ...]
    partition: list[bytes]
    clustering: list[bytes] | None
    values: list[Any]
    page: Page

    @property
    def key(self) -> list[bytes]:
        return self.partition + (self.clustering or [])


def size_of(values: Sequence[bytes | None]) -> int:
    return sum(map(len, filter(None, values)))


def _items(data: bytes | None, at: int = I32.size) -> list[Any]:
    """Split a collection, or from offset 0 a user type, into values and nulls."""
    items = []
    while data and at < len(data):
        (size,) = I32.unpack_from(data, at)
        at += I32.size
        items.append(None if size < 0 else data[at : at + size])
        at += max(size, 0)
    return items


def _elements(type_: CqlType, value: bytes) -> list[tuple[bytes | int | None, bytes | None]]:
    """Return the path and the value of each cell of a column that is not frozen."""
    if isinstance(type_, UserTypeType):
        return list(enumerate(_items(value, 0)))
    items = _items(value)
    if isinstance(type_, MapType):
        return list(zip(items[::2], items[1::2], strict=True))
    return [(item, b"") if isinstance(type_, SetType) else (None, item) for item in items]


def _read_columns(server: Server, table: str) -> list[Column]:
    """Return the key's columns in their order, and the others by name."""
    query = "SELECT type_name, field_names, field_types FROM system_schema.types WHERE keyspace_name = %s"
    user_types = {
        name: UserType("", name, tuple(zip(fields, types, strict=True)))
        for name, fields, types in server.ask(query, server.keyspace)
    }
    # The schema also lists the hidden columns of a compact table, and may call the others static.
    everything = server.bind(f"SELECT * FROM {quoted(server.keyspace)}.{quoted(table)}")
    visible = {column[2] for column in everything.prepared_statement.result_metadata}
    query = (
        "SELECT position, column_name, kind, type, clustering_order FROM system_schema.columns "
        "WHERE keyspace_name = %s AND table_name = %s"
    )
    listed = sorted(
        row for row in server.ask(query, server.keyspace, table) if row[1] in visible
    )
    has_clustering = any(row[2] == "clustering" for row in listed)
    columns = []
    for _, name, kind, type_name, order in listed:
        try:
            type_ = parse_type(type_name, user_types.get)
        except InvalidRequest as error:
            raise Failed(f"the copy does not know the type {type_name}") from error
        kind = "regular" if kind == "static" and not has_clustering else kind
        columns.append(Column(name, kind, type_, order == "desc"))
    undeclared = visible - {column.name for column in columns}
    return columns + [Column(name, "undeclared", parse_type("blob")) for name in undeclared]


class Table:
    """A table at one side."""

    def __init__(self, server: Server, definition: Definition) -> None:
        self.server, self._subject = server, str(definition)
        self.name = f"{quoted(server.keyspace)}.{quoted(definition.name)}"
        self.is_serial = definition.options.get("serial") == "true"
        self.default_ttl_s = int(definition.options.get("default_time_to_live", 0))
        columns = _read_columns(server, definition.name)
        self.declared = [column for column in columns if column.kind != "undeclared"]
        self.partition, self.clustering, self.static, regular, undeclared = (
            [column for column in columns if column.kind == kind]
            for kind in ("partition_key", "clustering", "static", "regular", "undeclared")
        )
        self.regular = regular + undeclared
        self.has_counters = any(column.type.name == "counter" for column in columns)
        key = [quoted(column.name) for column in self.partition + self.clustering]
        static, others = self._selectors(self.static), self._selectors(self.regular)
        self._regular_at = 1 + len(key) + len(static)
        selectors = [f"token({', '.join(key[: len(self.partition)])})", *key, *static, *others]
        self._select = f"SELECT {', '.join(selectors)} FROM {self.name}"
        if definition.has_masks and not self._reads_clear_values(definition.name):
            raise self._masked()

    def _masked(self) -> Failed:
        return Failed(
            f"the {self.server.endpoint.side}'s role sees masked values: grant it UNMASK"
        )

    def _reads_clear_values(self, table: str) -> bool:
        """Cassandra lists a new permission at once, but applies it only when its cache expires.

        So the first masked values are also looked up by a filter, which works on clear values.
        """
        server = self.server
        if not server.may_unmask(self.name):
            return False
        query = "SELECT column_name FROM system_schema.column_masks WHERE keyspace_name = %s AND table_name = %s"
        masked = {name for (name,) in server.ask(query, server.keyspace, table)}
        samples = (
            (column.name, value)
            for row in islice(self.scan(), PAGE_ROWS_MAX)
            for column, value in chain(
                zip(self.partition + self.clustering, row.key, strict=False),
                ((cell.column, cell.value) for cell in self.cells(row)),
            )
            if column.name in masked and not column.type.is_multicell
        )
        for name, value in islice(samples, _MASK_SAMPLES):
            query = f"SELECT {quoted(name)} FROM {self.name} WHERE {quoted(name)} = ? LIMIT 1 ALLOW FILTERING"
            with suppress(Refused):  # Not every value can be used in a filter.
                if not list(server.result(server.send(server.bind(query, [value])))):
                    return False
        return True

    def __str__(self) -> str:
        return self._subject

    def shows_times(self, column: Column) -> bool:
        if self.has_counters or column.kind == "undeclared":
            return False
        return self.server.shows_element_times or not column.type.is_multicell

    def _selectors(self, columns: list[Column]) -> list[str]:
        return [
            form.format(quoted(column.name))
            for column in columns
            for form in (
                ("{}", "writetime({})", "ttl({})") if self.shows_times(column) else ("{}",)
            )
        ]

    def label(self, row: Row) -> str:
        parts = zip(self.partition + self.clustering, row.key, strict=False)
        key = ", ".join(
            column.type.literal(value) if value else "''" for column, value in parts
        )
        if len(key) > _LABEL_CHARS_MAX:
            key = f"{key[:_LABEL_CHARS_MAX]}..."
        return f"{'static row' if row.clustering is None else 'row'} ({key})"

    def scan(self, level: int = ConsistencyLevel.QUORUM) -> Iterator[Row]:
        """Yield the rows by ascending position, on which the merging of two scans relies."""
        clustering_at = 1 + len(self.partition)
        static_at = clustering_at + len(self.clustering)
        last_position: tuple[Any, ...] = ()
        for page in self._pages(level):
            for values in page.rows:
                partition, clustering = values[1:clustering_at], values[clustering_at:static_at]
                place = self._place(values[0], partition)
                position = place
                if place != last_position[:2]:
                    static = values[static_at : self._regular_at]
                    if any(value is not None for value in static):
                        yield Row(place, partition, None, static, page)
                is_row = not clustering or clustering[0] is not None
                if is_row:
                    position += (self._sort_key(clustering),)
                if position <= last_position:
                    raise Failed(
                        f"the {self.server.endpoint.side} returns its rows in an unknown order"
                    )
                last_position = position
                if is_row:
                    yield Row(position, partition, clustering, values[self._regular_at :], page)

    @staticmethod
    def _place(token: bytes, partition: list[bytes]) -> tuple[Any, ...]:
        """Partitions that share a token are in the order of their serialised keys."""
        key = partition if len(partition) == 1 else [(len(part), part) for part in partition]
        return I64.unpack(token)[0], key

    def _sort_key(self, clustering: list[Any]) -> list[bytes]:
        keys = []
        for column, value in zip(self.clustering, clustering, strict=True):
            if value is not None:  # A compact table's row may have only a prefix of the key.
                key = column.type.sort_key(value)
                keys.append(key.translate(_INVERTED) if column.is_descending else key)
        return keys

    def _pages(self, level: int) -> Iterator[Page]:
        """Yield each page while the next one is being fetched."""
        fetcher, rows_max = ThreadPoolExecutor(1), _PAGE_GROWTH
        try:
            page = self._fetch(level, rows_max, None)
            while page.paging_state:
                largest = max(map(size_of, page.rows), default=1)
                rows_max = min(
                    _PAGE_GROWTH * rows_max, PAGE_ROWS_MAX, PAGE_BYTES // largest or 1
                )
                following = fetcher.submit(self._fetch, level, rows_max, page.paging_state)
                yield page
                page = following.result()
            yield page
        finally:
            fetcher.shutdown(wait=False)

    def _fetch(self, level: int, rows_max: int, paging_state: bytes | None) -> Page:
        statement = self.server.bind(self._select)
        statement.consistency_level, statement.fetch_size = level, rows_max

        def read() -> Page:
            began_s = time.time()
            result = self.server.result(self.server.send(statement, paging_state))
            slack_s = (time.time() - began_s) / 2
            return Page(result.current_rows, result.paging_state, began_s + slack_s, slack_s)

        return with_retries(read)

    def cells(self, row: Row) -> list[Cell]:
        cells, values, now_s = [], iter(row.values), row.page.read_at_s
        for column in self.static if row.clustering is None else self.regular:
            value = next(values)
            if shows_times := self.shows_times(column):
                written, ttl = next(values), next(values)
            else:
                written, ttl = (
                    None,
                    I32.pack(self.default_ttl_s) if self.default_ttl_s else None,
                )
            if value is None:
                if written is not None:  # A mask has replaced the value with null.
                    raise self._masked()
                continue
            if not column.type.is_multicell:
                cells.append(
                    Cell(column, None, value, written, ttl and now_s + I32.unpack(ttl)[0])
                )
                continue
            times = chain(_items(written), repeat(None))
            ttls = chain(_items(ttl), repeat(None)) if shows_times else repeat(ttl)
            for (path, part), written, ttl in zip(
                _elements(column.type, value), times, ttls, strict=False
            ):
                if part is not None:
                    if shows_times and written is None:
                        raise Failed(
                            f"the {self.server.endpoint.side} hides a write time of {column.name}"
                        )
                    cells.append(
                        Cell(column, path, part, written, ttl and now_s + I32.unpack(ttl)[0])
                    )
        return cells


def merged(
    source: Iterator[Row], target: Iterator[Row]
) -> Iterator[tuple[Row | None, Row | None]]:
    """Pair the rows of two scans. None stands for a row that a side lacks."""
    left, right = next(source, None), next(target, None)
    while left or right:
        if left and right and left.position == right.position:
            yield left, right
            left, right = next(source, None), next(target, None)
        elif left and (not right or left.position < right.position):
            yield left, None
            left = next(source, None)
        else:
            yield None, right
            right = next(target, None)
