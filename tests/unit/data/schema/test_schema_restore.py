"""A backup's schema beside a ring's: what is made, and what cannot meet."""

import pytest

from anel.data.replication import Replication, simple
from anel.data.schema.keyspace import UserType
from anel.data.schema.schema import Schema, Stamp
from anel.data.schema.schema_restore import conflict, refuse_conflict, with_missing
from anel.data.schema.schema_state import (
    Column,
    IndexDefinition,
    KeyspaceDefinition,
    TableDefinition,
)
from anel.doors.aws.dynamodb.keys import KeyAttribute, KeySchema
from anel.doors.aws.dynamodb.table import TableSettings
from anel.errors import InvalidRequest

STAMP = Stamp(5, bytes(16))
KEY = Column("k", "text", "partition")
COLUMNS = (KEY, Column("v", "int"), Column("gone", "int"))


def shop(columns: tuple[Column, ...] = COLUMNS, *, serial: bool = False) -> Schema:
    schema = Schema().create_keyspace("shop", KeyspaceDefinition(simple(3)), STAMP)
    schema = schema.create_type(UserType("shop", "place", (("street", "text"),)), STAMP)
    return schema.create_table("shop", "t", TableDefinition(columns, serial), STAMP)


def two_at_most(was: Replication) -> Replication:
    return simple(min(2, was.total))


def test_what_is_missing_is_made_as_it_was_with_its_dropped_columns() -> None:
    backup = shop().drop_columns("shop", "t", ["gone"], dropped_at=77)
    made = with_missing(Schema(), backup, two_at_most, Stamp(9, bytes(16)))
    keyspace = made.keyspace("shop")
    assert keyspace is not None
    assert keyspace.replication_factor == 2  # As many as there are nodes.
    assert [type_.name for type_ in keyspace.types] == ["place"]
    (table,) = keyspace.tables
    assert table.dropped["gone"].dropped_at == 77
    assert with_missing(made, backup, two_at_most, Stamp(9, bytes(16))) == made


def test_settings_from_a_later_clock_can_be_changed_after_the_restore() -> None:
    def altered(schema: Schema, at: int, old: str, new: str) -> Schema:
        stamp, is_on = Stamp(at, bytes(16)), new == "b"
        schema = schema.set_options("shop", "t", {"comment": new}, stamp)
        schema = schema.rename_columns("shop", "t", [(old or "k", new)], stamp)
        schema = schema.rename_fields("shop", "place", [(old or "street", new)], stamp)
        return schema.alter_keyspace(
            "shop", stamp, replication=simple(1 + is_on), first_copy=is_on, durable_writes=is_on
        )

    backup = altered(shop(), 1_000, "", "a")
    made = with_missing(Schema(), backup, lambda was: was, Stamp(9, bytes(16)))
    assert made.keyspace("shop") == backup.keyspace("shop")
    assert made.altered_at() == 9  # Or no stream that is enabled later would raise it.
    changed = altered(made, 10, "a", "b")
    assert made.merge(changed) == changed


def test_a_table_dropped_since_gets_a_new_id_and_others_stay() -> None:
    ring = shop().drop_table("shop", "t")
    ring = ring.create_table("shop", "other", TableDefinition((KEY,)), STAMP)
    made = with_missing(ring, shop(), lambda was: was, Stamp(9, bytes(16))).keyspace("shop")
    before = shop().keyspace("shop")
    assert made is not None
    assert before is not None
    assert [table.name for table in made.tables] == ["other", "t"]
    assert made.tables[1].id != before.tables[0].id
    assert made.replication_factor == 3


def test_an_index_whose_name_is_taken_gets_a_free_one() -> None:
    of_v = IndexDefinition("v", "values", "", {})
    backup = shop().create_index("shop", "t", "by_v", of_v, STAMP)
    ring = shop().drop_table("shop", "t")
    ring = ring.create_table("shop", "other", TableDefinition(COLUMNS), STAMP)
    ring = ring.create_index("shop", "other", "by_v", of_v, STAMP)
    made = with_missing(ring, backup, lambda was: was, Stamp(9, bytes(16)))
    keyspace = made.keyspace("shop")
    assert keyspace is not None
    names = {table.name: [index.name for index in table.indexes] for table in keyspace.tables}
    assert names == {"other": ["by_v"], "t": ["by_v_1"]}
    assert with_missing(made, backup, lambda was: was, Stamp(9, bytes(16))) == made


def test_tables_that_cannot_take_each_others_rows_are_told() -> None:
    assert conflict(shop(), shop()) == ""
    assert conflict(Schema(), shop()) == ""
    assert "serial" in conflict(shop(serial=True), shop())
    assert "no column gone" in conflict(shop(COLUMNS[:2]), shop())
    other = (KEY, Column("v", "text"), COLUMNS[2])
    assert "column v was int and is text" in conflict(shop(other), shop())
    again = shop().drop_columns("shop", "t", ["v"], dropped_at=77)
    again = again.add_columns("shop", "t", [COLUMNS[1]], STAMP)
    assert "column v was dropped and added again" in conflict(again, shop())
    assert conflict(again, again) == ""
    longer = (KEY, Column("c", "int", "clustering"), *COLUMNS[1:])
    assert "keys differ" in conflict(shop(longer), shop())


PLACE = Column("at", "frozen<list<frozen<place>>>")


@pytest.mark.parametrize("has_table", [False, True])
@pytest.mark.parametrize("field", [("street", "int"), ("town", "text")])
def test_rows_do_not_go_under_another_type_of_the_same_name(field, has_table) -> None:
    ring = shop().drop_table("shop", "t").drop_type("shop", "place")
    ring = ring.create_type(UserType("shop", "place", (field,)), Stamp(6, bytes(16)))
    if has_table:
        ring = ring.create_table("shop", "t", TableDefinition((*COLUMNS, PLACE)), STAMP)
    with pytest.raises(InvalidRequest, match=r"shop\.t: type place has the fields .* --as"):
        refuse_conflict(ring, shop((*COLUMNS, PLACE)))
    refuse_conflict(ring, shop())  # This table does not use it.


def test_a_type_may_have_gained_a_field_unless_a_partition_key_contains_it() -> None:
    def grown(schema: Schema) -> Schema:
        return schema.add_fields("shop", "place", [("town", "text")], Stamp(6, bytes(16)))

    empty = shop().drop_table("shop", "t")
    refuse_conflict(grown(empty), shop((KEY, PLACE)))
    with pytest.raises(InvalidRequest, match="type place has the fields"):
        refuse_conflict(empty, grown(shop((KEY, PLACE))))
    by_place = shop((Column("at", PLACE.type, "partition"),))
    refuse_conflict(empty, by_place)
    with pytest.raises(InvalidRequest, match="type place has the fields"):
        refuse_conflict(grown(empty), by_place)


def test_a_renamed_field_keeps_no_table_from_coming_back() -> None:
    backup = shop((KEY, PLACE))
    ring = backup.drop_table("shop", "t")
    refuse_conflict(ring.rename_fields("shop", "place", [("street", "road")], STAMP), backup)


def dynamodb(attribute, **settings):
    key = KeySchema((KeyAttribute(attribute, "S"),), ())
    definition = TableSettings("orders", key, **{"created_ms": 1} | settings).definition()
    stamp = Stamp(1, b"n")
    schema = Schema().create_keyspace("dynamodb", KeyspaceDefinition(simple(1)), stamp)
    return schema.create_table("dynamodb", "orders", definition, stamp)


def test_items_do_not_go_into_a_dynamodb_table_whose_key_has_other_attributes():
    assert "keys differ" in conflict(dynamodb("customer"), dynamodb("id"))
    assert conflict(dynamodb("id", created_ms=2, tags={"a": "b"}), dynamodb("id")) == ""
