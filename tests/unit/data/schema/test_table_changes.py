"""ALTER TABLE on a schema: what it makes, what it refuses, and what two nodes make of two."""

import pytest

from anel.data.replication import simple
from anel.data.schema.built_in import redis_schema
from anel.data.schema.keyspace import Table
from anel.data.schema.schema import Schema
from anel.data.schema.schema_state import (
    Column,
    DroppedColumn,
    KeyspaceDefinition,
    Stamp,
    TableDefinition,
)
from anel.errors import InvalidRequest, UnknownTable
from anel.limits import TABLE_COLUMNS_MAX

KEYS = (Column("p", "int", "partition"), Column("c", "text", "clustering"))
VALUE = Column("v", "text")


def at(instant: int, node: bytes = b"a") -> Stamp:
    return Stamp(instant, node)


def made() -> Schema:
    definition = KeyspaceDefinition(simple(1))
    schema = Schema().create_keyspace("k", definition, at(1))
    return schema.create_table("k", "t", TableDefinition((*KEYS, VALUE)), at(2))


def table(schema: Schema) -> Table:
    keyspace = schema.keyspace("k")
    assert keyspace is not None
    found = keyspace.table("t")
    assert found is not None
    return found


def names(schema: Schema) -> list[str]:
    return [column.name for column in table(schema).columns]


def test_an_added_column_comes_after_the_others() -> None:
    schema = made().add_columns("k", "t", [Column("a", "int"), Column("b", "int")], at(3))
    assert names(schema) == ["p", "c", "v", "a", "b"]
    assert table(schema).column("a") == Column("a", "int")
    assert table(schema).id == table(made()).id


def test_of_two_columns_of_one_name_the_first_added_holds() -> None:
    one = made().add_columns("k", "t", [Column("a", "int")], at(4))
    other = made().add_columns("k", "t", [Column("a", "text")], at(3, b"b"))
    assert table(one.merge(other)).column("a") == Column("a", "text")


def test_what_is_there_cannot_be_added() -> None:
    for name in ("p", "v"):
        with pytest.raises(InvalidRequest, match=f"Column with name '{name}' already exists"):
            made().add_columns("k", "t", [Column(name, "int")], at(3))
    with pytest.raises(InvalidRequest, match="Column with name 'a' already exists"):
        made().add_columns("k", "t", [Column("a", "int"), Column("a", "int")], at(3))


def test_a_dropped_column_is_remembered_with_its_type_and_time() -> None:
    schema = made().drop_columns("k", "t", ["v"], dropped_at=7)
    assert names(schema) == ["p", "c"]
    assert table(schema).dropped == {"v": DroppedColumn("text", 7, "regular")}


def test_the_later_of_two_drops_holds() -> None:
    one = made().drop_columns("k", "t", ["v"], dropped_at=7)
    other = made().drop_columns("k", "t", ["v"], dropped_at=9)
    assert table(one.merge(other)).dropped["v"].dropped_at == 9


def test_a_column_added_again_is_there_and_its_old_cells_stay_void() -> None:
    schema = made().drop_columns("k", "t", ["v"], dropped_at=7)
    schema = schema.add_columns("k", "t", [Column("v", "blob")], at(8))
    assert table(schema).column("v") == Column("v", "blob")
    assert table(schema).dropped["v"].dropped_at == 7
    assert table(schema.merge(made())).column("v") == Column("v", "blob")
    assert names(schema.drop_columns("k", "t", ["v"], dropped_at=9)) == ["p", "c"]


@pytest.mark.parametrize(
    ("column", "complaint"),
    [
        (Column("v", "int"), "of type int, incompatible with previously dropped"),
        (Column("v", "ascii"), "of type ascii, incompatible with previously dropped"),
        (Column("v", "text", "static"), "of kind STATIC, incompatible with previous kind REG"),
    ],
)
def test_a_column_comes_back_only_as_something_that_can_read_it(
    column: Column, complaint: str
) -> None:
    dropped = made().drop_columns("k", "t", ["v"], dropped_at=7)
    with pytest.raises(InvalidRequest, match=f"column 'v' {complaint}"):
        dropped.add_columns("k", "t", [column], at(8))


def test_only_what_is_there_and_in_no_key_can_be_dropped() -> None:
    with pytest.raises(InvalidRequest, match="Cannot drop PRIMARY KEY column c"):
        made().drop_columns("k", "t", ["c"], dropped_at=7)
    with pytest.raises(InvalidRequest, match=r"Column x was not found in table 'k\.t'"):
        made().drop_columns("k", "t", ["x"], dropped_at=7)


def test_key_columns_change_places_of_names() -> None:
    schema = made()
    for instant, rename in enumerate([("p", "x"), ("c", "p"), ("x", "c")], 3):
        schema = schema.rename_columns("k", "t", [rename], at(instant))
    assert names(schema) == ["c", "p", "v"]
    assert table(schema).columns[0] == Column("c", "int", "partition")
    assert names(schema.rename_columns("k", "t", [("c", "q")], at(6))) == ["q", "p", "v"]


def test_a_rename_is_refused_where_it_makes_no_sense() -> None:
    with pytest.raises(InvalidRequest, match="Cannot rename non PRIMARY KEY column v"):
        made().rename_columns("k", "t", [("v", "x")], at(3))
    with pytest.raises(InvalidRequest, match="Undefined column name x"):
        made().rename_columns("k", "t", [("x", "y")], at(3))
    for taken in ("c", "v"):
        with pytest.raises(InvalidRequest, match="another column with that name already"):
            made().rename_columns("k", "t", [("p", taken)], at(3))


def test_two_renames_to_one_name_leave_the_first() -> None:
    one = made().rename_columns("k", "t", [("p", "x")], at(3))
    other = made().rename_columns("k", "t", [("c", "x")], at(4))
    assert names(one.merge(other)) == ["x", "c", "v"]
    earlier = made().rename_columns("k", "t", [("c", "x")], at(2))
    assert names(one.merge(earlier)) == ["p", "x", "v"]


def test_a_rename_yields_to_a_column_of_its_new_name() -> None:
    one = made().rename_columns("k", "t", [("p", "x")], at(3))
    other = made().add_columns("k", "t", [Column("x", "int")], at(4))
    assert names(one.merge(other)) == ["p", "c", "v", "x"]


def test_a_column_may_take_the_name_that_a_key_column_left() -> None:
    schema = made().rename_columns("k", "t", [("p", "x")], at(3))
    schema = schema.add_columns("k", "t", [Column("p", "text")], at(4))
    assert names(schema) == ["x", "c", "v", "p"]
    assert names(schema.drop_columns("k", "t", ["p"], dropped_at=5)) == ["x", "c", "v"]


def test_options_are_altered_one_by_one() -> None:
    one = made().set_options("k", "t", {"comment": "one", "cdc": True}, at(5))
    other = made().set_options("k", "t", {"comment": "two"}, at(6))
    assert table(one.merge(other)).options == {"cdc": True, "comment": "two"}


def test_the_number_of_columns_is_bounded() -> None:
    many = [Column(f"a{n}", "int") for n in range(TABLE_COLUMNS_MAX)]
    with pytest.raises(InvalidRequest, match="at most 1000 columns"):
        made().add_columns("k", "t", many, at(3))


@pytest.mark.parametrize("name", ["", "\0undeclared", "a\0", "x" * 1_025, "é" * 513])
def test_a_name_that_no_cell_can_have_is_refused(name: str) -> None:
    with pytest.raises(InvalidRequest, match="a column name"):
        made().add_columns("k", "t", [Column(name, "int")], at(3))
    with pytest.raises(InvalidRequest, match="a column name"):
        made().rename_columns("k", "t", [("p", name)], at(3))


def test_only_what_exists_and_is_not_the_redis_doors_can_be_altered() -> None:
    with pytest.raises(UnknownTable):
        made().add_columns("k", "none", [VALUE], at(3))
    with pytest.raises(UnknownTable):
        made().set_options("none", "t", {}, at(3))
    with pytest.raises(InvalidRequest, match="belongs to the Redis port"):
        redis_schema(1).add_columns("redis", "data", [VALUE], at(3))
