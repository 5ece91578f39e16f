"""What changed between two states of the schema."""

from anel.data.replication import simple
from anel.data.schema.keyspace import Keyspace, Table, UserType
from anel.data.schema.schema import Column
from anel.doors.cql.call import SchemaChange
from anel.doors.cql.events import changes

ONE = simple(1)


def table(name: str, *columns: str, id_: bytes = b"1", truncated_at: int = 0) -> Table:
    return Table(
        id_, "ks", name, tuple(Column(c, "int") for c in columns), truncated_at=truncated_at
    )


def keyspace(*tables: Table, types: tuple[UserType, ...] = (), factor: int = 1) -> Keyspace:
    return Keyspace("ks", simple(factor), tables=tables, types=types)


def test_nothing_changed_is_nothing_told() -> None:
    assert list(changes([keyspace(table("a"))], [keyspace(table("a"))])) == []


def test_a_truncated_table_is_the_same_to_clients() -> None:
    after = keyspace(table("a", truncated_at=5))
    assert list(changes([keyspace(table("a"))], [after])) == []


def test_a_keyspace_comes_before_what_is_in_it() -> None:
    address = UserType("ks", "address", ())
    assert list(changes([], [keyspace(table("a"), types=(address,))])) == [
        SchemaChange("CREATED", "KEYSPACE", "ks"),
        SchemaChange("CREATED", "TYPE", "ks", "address"),
        SchemaChange("CREATED", "TABLE", "ks", "a"),
    ]


def test_what_was_in_a_dropped_keyspace_is_not_told() -> None:
    assert list(changes([keyspace(table("a"))], [])) == [
        SchemaChange("DROPPED", "KEYSPACE", "ks")
    ]


def test_altered_dropped_and_made_again() -> None:
    before = keyspace(table("a", "x"), table("b"), table("c"))
    after = keyspace(table("a", "x", "y"), table("c", id_=b"2"), factor=3)
    assert list(changes([before], [after])) == [
        SchemaChange("UPDATED", "KEYSPACE", "ks"),
        SchemaChange("DROPPED", "TABLE", "ks", "b"),
        SchemaChange("DROPPED", "TABLE", "ks", "c"),
        SchemaChange("UPDATED", "TABLE", "ks", "a"),
        SchemaChange("CREATED", "TABLE", "ks", "c"),
    ]


def test_types_are_told_too() -> None:
    old = (UserType("ks", "a", ()), UserType("ks", "b", ()))
    new = (UserType("ks", "b", (("f", "int"),)), UserType("ks", "c", ()))
    assert list(changes([keyspace(types=old)], [keyspace(types=new)])) == [
        SchemaChange("DROPPED", "TYPE", "ks", "a"),
        SchemaChange("UPDATED", "TYPE", "ks", "b"),
        SchemaChange("CREATED", "TYPE", "ks", "c"),
    ]
