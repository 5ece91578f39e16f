"""A table as it is now: what its columns and options make of it."""

import pytest

from anel.data.schema.built_in import redis_schema
from anel.data.schema.keyspace import Table, quoted
from anel.data.schema.schema import Column

KEY = Column("k", "int", "partition")


@pytest.mark.parametrize(
    ("table", "is_serial"),
    [
        (Table(b"1", "k", "plain", (KEY, Column("v", "int"))), False),
        (Table(b"2", "k", "chosen", (KEY,), serial=True), True),
        (Table(b"3", "k", "counts", (KEY, Column("c", "counter"))), True),
        (redis_schema(3).keyspace("redis").tables[0], True),
    ],
)
def test_chosen_tables_counters_and_redis_are_serial(table: Table, *, is_serial: bool) -> None:
    assert table.is_serial is is_serial


def test_a_table_counts_when_a_column_is_a_counter() -> None:
    assert Table(b"1", "k", "t", (KEY, Column("c", "counter"))).is_counter
    assert not Table(b"1", "k", "t", (KEY, Column("c", "bigint"))).is_counter


def test_names_are_quoted_where_they_would_mean_others() -> None:
    assert [quoted(name) for name in ("a_1", "A", 'a"b')] == ["a_1", '"A"', '"a""b"']
