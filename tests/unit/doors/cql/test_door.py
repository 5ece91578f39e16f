"""The door: statements planned once, and again when the schema changed; shapes of tables."""

from collections.abc import Callable

import pytest

from anel.data.schema.schema import Column, TableDefinition
from anel.doors.cql.door import CqlDoor
from anel.errors import InvalidRequest, InvalidStatement
from anel.limits import CQL_STATEMENT_CACHED_BYTES_MAX
from tests.unit.doors.cql.fake_node import FakeNode, FakePlan

Planned = Callable[[FakePlan], FakePlan]
USE = b"SELECT a FROM t"


def test_a_text_is_planned_once_for_each_keyspace(planned: Planned) -> None:
    planned(FakePlan())
    door = CqlDoor(FakeNode())
    first = door.statement(USE, "ks")
    assert door.statement(USE, "ks") is first
    assert door.statement(USE, None) is not first


def test_a_long_text_is_not_kept(planned: Planned) -> None:
    planned(FakePlan())
    door = CqlDoor(FakeNode())
    text = USE + b" " * CQL_STATEMENT_CACHED_BYTES_MAX
    assert door.statement(text, None) is not door.statement(text, None)


def test_a_statement_is_planned_again_after_a_change_of_the_schema(planned: Planned) -> None:
    before = planned(FakePlan())
    node = FakeNode()
    door = CqlDoor(node)
    statement = door.statement(USE, None)
    assert statement.plan is before
    after = planned(FakePlan())
    node.schema.create_keyspace("ks", 1, done=lambda _: None)
    assert door.statement(USE, None) is statement
    assert statement.plan is after
    prepared = door.prepare("SELECT 1 FROM t", None)
    last = planned(FakePlan())
    node.schema.change(
        "drop keyspace ks", lambda schema, _: schema.drop_keyspace("ks"), lambda _: None
    )
    assert door.prepare("SELECT 1 FROM t", None) is prepared
    assert prepared.plan is last


def test_ids_are_the_same_on_every_node(planned: Planned) -> None:
    planned(FakePlan())
    one, other = CqlDoor(FakeNode()), CqlDoor(FakeNode())
    assert one.prepare("SELECT 1 FROM t", "ks").id == other.prepare("SELECT 1 FROM t", "ks").id
    assert one.prepare("SELECT 1 FROM t", "k2").id != other.prepare("SELECT 1 FROM t", "ks").id


NAMED = [
    "SELECT a FROM ks.t",
    "INSERT INTO ks.t (a) VALUES (1)",
    "BEGIN BATCH DELETE FROM ks.t WHERE a = 1; UPDATE ks.t SET b = 1 WHERE a = 1 APPLY BATCH",
]


@pytest.mark.parametrize("text", NAMED)
def test_an_id_does_not_depend_on_use_if_the_tables_are_fully_named(
    planned: Planned, text: str
) -> None:
    planned(FakePlan())
    door = CqlDoor(FakeNode())
    ids = {door.prepare(text, keyspace).id for keyspace in (None, "ks", "other")}
    assert len(ids) == 1
    assert len(door.prepared) == 1


def test_what_is_no_text_is_refused() -> None:
    with pytest.raises(InvalidStatement, match="not UTF-8"):
        CqlDoor(FakeNode()).statement(b"SELECT \xff", None)


def test_a_table_has_one_shape_until_the_schema_changes() -> None:
    node = FakeNode()
    door = CqlDoor(node)
    node.schema.create_keyspace("ks", 1, done=lambda _: None)
    columns = (Column("k", "int", "partition"), Column("v", "text"))
    node.schema.change(
        "create table ks.t",
        lambda schema, at: schema.create_table("ks", "t", TableDefinition(columns), at),
        lambda _: None,
    )
    shape = door.shape("ks", "t")
    assert door.shape("ks", "t") is shape
    assert list(shape.columns) == ["k", "v"]
    node.schema.change(
        "alter table ks.t: add columns",
        lambda schema, at: schema.add_columns("ks", "t", [Column("w", "int")], at),
        lambda _: None,
    )
    assert list(door.shape("ks", "t").columns) == ["k", "v", "w"]


@pytest.mark.parametrize(
    ("keyspace", "table", "text"),
    [("nks", "t", "keyspace nks does not exist"), ("ks", "nt", "table nt does not exist")],
)
def test_what_is_not_there_is_refused(keyspace: str, table: str, text: str) -> None:
    node = FakeNode()
    door = CqlDoor(node)
    node.schema.create_keyspace("ks", 1, done=lambda _: None)
    with pytest.raises(InvalidRequest, match=text):
        door.shape(keyspace, table)
