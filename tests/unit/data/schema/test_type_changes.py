"""User types in a schema: fields never move, and no type goes while something uses it."""

import pytest

from anel.data.replication import simple
from anel.data.schema.keyspace import UserType, names_in, quoted
from anel.data.schema.schema import Schema
from anel.data.schema.schema_state import Column, KeyspaceDefinition, Stamp, TableDefinition
from anel.errors import AlreadyExists, InvalidRequest, UnknownTable
from anel.limits import TYPE_FIELDS_MAX

ADDRESS = UserType("k", "address", (("street", "text"), ("zip", "int")))


def at(instant: int, node: bytes = b"a") -> Stamp:
    return Stamp(instant, node)


def empty() -> Schema:
    return Schema().create_keyspace("k", KeyspaceDefinition(simple(1)), at(1))


def made() -> Schema:
    return empty().create_type(ADDRESS, at(2))


def with_table(schema: Schema, type_: str, instant: int = 9, kind: str = "regular") -> Schema:
    key = Column("k", type_ if kind == "partition" else "int", "partition")
    columns = (key, Column("v", "int" if kind == "partition" else type_))
    return schema.create_table("k", "t", TableDefinition(columns), at(instant, b"b"))


def fields(schema: Schema, name: str = "address") -> tuple[tuple[str, str], ...] | None:
    keyspace = schema.keyspace("k")
    assert keyspace is not None
    found = keyspace.type(name)
    return None if found is None else found.fields


def test_fields_are_added_at_the_end_and_renamed_where_they_are() -> None:
    schema = made().add_fields("k", "address", [("city", "text")], at(3))
    schema = schema.rename_fields("k", "address", [("zip", "code"), ("city", "town")], at(4))
    assert fields(schema) == (("street", "text"), ("code", "int"), ("town", "text"))
    schema = schema.rename_fields("k", "address", [("code", "postcode")], at(5))
    assert fields(schema) == (("street", "text"), ("postcode", "int"), ("town", "text"))


def test_of_two_fields_added_as_the_same_number_the_first_holds() -> None:
    one = made().add_fields("k", "address", [("city", "text")], at(4))
    other = made().add_fields("k", "address", [("floor", "int")], at(3, b"b"))
    assert fields(one.merge(other)) == (*ADDRESS.fields, ("floor", "int"))


def test_fields_that_come_to_have_one_name_keep_their_numbers() -> None:
    one = made().rename_fields("k", "address", [("street", "x")], at(3))
    other = made().rename_fields("k", "address", [("zip", "x")], at(4))
    assert fields(one.merge(other)) == (("x", "text"), ("x_1", "int"))


@pytest.mark.parametrize(
    ("changes", "complaint"),
    [
        ([("zip", "int")], "Cannot add field zip to type k.address: a field with name zip"),
        ([("a", "frozen<address>")], "it would create a circular reference"),
        ([("a", "list<frozen<outer>>")], "it would create a circular reference"),
    ],
)
def test_fields_that_make_no_sense_are_refused(
    changes: list[tuple[str, str]], complaint: str
) -> None:
    outer = UserType("k", "outer", (("inner", "frozen<address>"),))
    with pytest.raises(InvalidRequest, match=complaint):
        made().create_type(outer, at(3)).add_fields("k", "address", changes, at(4))


def test_a_type_in_a_partition_key_takes_no_field() -> None:
    outer = UserType("k", "outer", (("inner", "frozen<address>"),))
    schema = made().create_type(outer, at(3))
    schema = with_table(schema, "frozen<outer>", kind="partition")
    with pytest.raises(InvalidRequest, match=r"in partition key by the following tables: k\.t"):
        schema.add_fields("k", "address", [("city", "text")], at(10))


def test_renames_that_make_no_sense_are_refused() -> None:
    with pytest.raises(InvalidRequest, match=r"Unkown field none in user type k\.address"):
        made().rename_fields("k", "address", [("none", "x")], at(3))
    with pytest.raises(InvalidRequest, match=r"Duplicate field name zip in type k\.address"):
        made().rename_fields("k", "address", [("street", "zip")], at(3))


def test_a_used_type_stays() -> None:
    with pytest.raises(InvalidRequest, match=r"'k\.address' as it is still used by tables t"):
        with_table(made(), "map<int, frozen<address>>").drop_type("k", "address")
    outer = UserType("k", "outer", (("inner", "frozen<address>"),))
    with pytest.raises(InvalidRequest, match="it is still used by user types outer"):
        made().create_type(outer, at(3)).drop_type("k", "address")


def test_an_unused_type_goes_and_may_come_back_as_another() -> None:
    gone = made().drop_type("k", "address")
    assert fields(gone) is None
    again = gone.create_type(UserType("k", "address", (("planet", "text"),)), at(5))
    assert fields(again.merge(made())) == (("planet", "text"),)


def test_a_type_dropped_while_a_table_took_it_into_use_stays() -> None:
    outer = UserType("k", "outer", (("inner", "frozen<address>"),))
    both = made().create_type(outer, at(3))
    dropped = both.drop_type("k", "outer").drop_type("k", "address")
    assert fields(dropped) is None
    merged = dropped.merge(with_table(both, "frozen<outer>"))
    assert fields(merged) == ADDRESS.fields
    assert fields(merged, "outer") == outer.fields
    assert fields(merged.drop_table("k", "t")) is None


def test_what_is_there_cannot_be_made_and_what_is_not_cannot_be_changed() -> None:
    with pytest.raises(AlreadyExists, match="A user type with name 'address' already exists"):
        made().create_type(ADDRESS, at(3))
    with pytest.raises(UnknownTable):
        made().drop_type("k", "none")
    with pytest.raises(UnknownTable):
        made().add_fields("none", "address", [], at(3))


def test_fields_are_checked() -> None:
    with pytest.raises(InvalidRequest, match="Duplicate field name 'a' in type 'u'"):
        empty().create_type(UserType("k", "u", (("a", "int"), ("a", "int"))), at(2))
    with pytest.raises(InvalidRequest, match="at least one field"):
        empty().create_type(UserType("k", "u", ()), at(2))
    many = tuple((f"f{n}", "int") for n in range(TYPE_FIELDS_MAX + 1))
    with pytest.raises(InvalidRequest, match="at most 1000 fields"):
        empty().create_type(UserType("k", "u", many), at(2))


def test_names_within_types_are_found_as_they_are_written() -> None:
    assert quoted("address") == "address"
    assert quoted('A "b"') == '"A ""b"""'
    assert names_in('map<text, frozen<"A ""b""">>') == ["map", "text", "frozen", '"A ""b"""']
