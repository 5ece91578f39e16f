"""Changes of the schema on several nodes at once: what holds, and which client is told."""

import pytest

from anel.data.replication import simple
from anel.data.schema.keyspace import UserType
from anel.data.schema.schema import Column, Table
from anel.errors import AlreadyExists, InvalidRequest, UnknownTable
from anel.metadata import schema as schema_agreement
from anel.metadata.schema_changes import SchemaChanges
from tests.unit.metadata.test_schema import TABLE, Town

ADDRESS = UserType("shop", "address", (("street", "text"),))


@pytest.fixture
def town() -> Town:
    town = Town(3)
    book = town.nodes[0].book
    assert town.ask(
        town.create(0, "shop"),
    ) == [None]
    assert town.ask(
        lambda done: book.change(
            "create table shop.cart",
            lambda schema, at: schema.create_table("shop", "cart", TABLE, at),
            done,
        ),
        lambda done: book.change(
            f"create type {ADDRESS.keyspace}.{ADDRESS.name}",
            lambda schema, at: schema.create_type(ADDRESS, at),
            done,
        ),
    ) == [None, None]
    return town


def books(town: Town) -> list[SchemaChanges]:
    return [node.book for node in town.nodes]


def cart(town: Town, number: int = 2) -> Table:
    table = town.nodes[number].book.table("shop", "cart")
    assert table is not None
    return table


def agreed(town: Town) -> bool:
    town.world.run(1_000)
    return len(town.digests()) == 1


def test_every_change_reaches_every_node(town: Town) -> None:
    one, two, _ = books(town)
    column = Column("a", "int")
    for question in (
        lambda done: two.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [column], at),
            done,
        ),
        lambda done: one.change(
            "alter table shop.cart: drop columns",
            lambda schema, _: schema.drop_columns("shop", "cart", ["v"], dropped_at=5),
            done,
        ),
        lambda done: two.change(
            "alter table shop.cart: rename columns",
            lambda schema, at: schema.rename_columns("shop", "cart", [("k", "key")], at),
            done,
        ),
        lambda done: one.change(
            "alter table shop.cart: options",
            lambda schema, at: schema.set_options("shop", "cart", {"comment": "c"}, at),
            done,
        ),
        lambda done: two.change(
            "alter type shop.address: add fields",
            lambda schema, at: schema.add_fields("shop", "address", [("zip", "int")], at),
            done,
        ),
        lambda done: one.change(
            "alter type shop.address: rename fields",
            lambda schema, at: schema.rename_fields("shop", "address", [("zip", "code")], at),
            done,
        ),
        lambda done: one.alter_keyspace("shop", durable_writes=False, done=done),
    ):
        assert town.ask(question) == [None]
        assert len(town.digests()) == 1
    table, shop = cart(town), town.nodes[2].book.keyspace("shop")
    assert [known.name for known in table.columns] == ["key", "a"]
    assert (table.options, table.dropped["v"].dropped_at) == ({"comment": "c"}, 5)
    assert shop is not None
    assert shop.types[0].fields == (("street", "text"), ("code", "int"))
    assert not shop.durable_writes
    assert town.ask(
        lambda done: one.change(
            "drop type shop.address",
            lambda schema, _: schema.drop_type("shop", "address"),
            done,
        )
    ) == [None]
    assert town.ask(
        lambda done: one.change(
            "drop table shop.cart", lambda schema, _: schema.drop_table("shop", "cart"), done
        )
    ) == [None]


def test_a_refused_change_is_told_and_changes_nothing(town: Town) -> None:
    book = town.nodes[1].book
    before = book.digest
    outcomes = town.ask(
        lambda done: book.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [Column("v", "int")], at),
            done,
        ),
        lambda done: book.change(
            "alter table shop.none: drop columns",
            lambda schema, _: schema.drop_columns("shop", "none", ["v"], dropped_at=5),
            done,
        ),
        lambda done: book.change(
            f"create type {ADDRESS.keyspace}.{ADDRESS.name}",
            lambda schema, at: schema.create_type(ADDRESS, at),
            done,
        ),
    )
    assert [type(outcome) for outcome in outcomes] == [
        InvalidRequest,
        UnknownTable,
        AlreadyExists,
    ]
    assert book.digest == before


def test_of_two_columns_added_at_once_with_different_types_one_client_is_told(
    town: Town,
) -> None:
    one, two, _ = books(town)
    outcomes = town.ask(
        lambda done: one.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [Column("a", "int")], at),
            done,
        ),
        lambda done: two.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [Column("a", "text")], at),
            done,
        ),
    )
    assert outcomes[0] is None
    assert isinstance(outcomes[1], InvalidRequest)
    assert "Column with name 'a' already exists" in str(outcomes[1])
    assert agreed(town)
    assert cart(town).column("a") == Column("a", "int")


def test_different_columns_added_at_once_are_all_there(town: Town) -> None:
    one, two, three = books(town)
    assert town.ask(
        lambda done: one.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [Column("a", "int")], at),
            done,
        ),
        lambda done: two.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [Column("b", "int")], at),
            done,
        ),
        lambda done: three.change(
            "alter table shop.cart: options",
            lambda schema, at: schema.set_options("shop", "cart", {"comment": "c"}, at),
            done,
        ),
    ) == [None, None, None]
    assert agreed(town)
    names = {column.name for column in cart(town).columns}
    assert names == {"k", "v", "a", "b"}
    assert cart(town).options == {"comment": "c"}


def test_a_column_that_lost_its_name_to_a_rename_made_at_once_is_told(town: Town) -> None:
    one, two, _ = books(town)
    outcomes = town.ask(
        lambda done: one.change(
            "alter table shop.cart: rename columns",
            lambda schema, at: schema.rename_columns("shop", "cart", [("k", "x")], at),
            done,
        ),
        lambda done: two.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [Column("x", "int")], at),
            done,
        ),
    )
    assert outcomes[0] is None
    assert isinstance(outcomes[1], InvalidRequest)
    assert agreed(town)
    assert [column.name for column in cart(town).columns] == ["x", "v"]


def test_two_fields_added_at_once_follow_each_other(town: Town) -> None:
    one, two, _ = books(town)
    outcomes = town.ask(
        lambda done: one.change(
            "alter type shop.address: add fields",
            lambda schema, at: schema.add_fields("shop", "address", [("zip", "int")], at),
            done,
        ),
        lambda done: two.change(
            "alter type shop.address: add fields",
            lambda schema, at: schema.add_fields("shop", "address", [("city", "text")], at),
            done,
        ),
    )
    assert outcomes == [None, None]
    assert agreed(town)
    shop = town.nodes[2].book.keyspace("shop")
    assert shop is not None
    assert shop.types[0].fields == (("street", "text"), ("zip", "int"), ("city", "text"))


def test_a_type_cannot_be_taken_into_use_once_it_was_dropped_nor_the_other_way_round(
    town: Town,
) -> None:
    one, two, _ = books(town)
    column = Column("home", "frozen<address>")
    outcomes = town.ask(
        lambda done: one.change(
            "drop type shop.address",
            lambda schema, _: schema.drop_type("shop", "address"),
            done,
        ),
        lambda done: two.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [column], at),
            done,
        ),
    )
    assert outcomes[0] is None
    assert "Unknown type shop.address" in str(outcomes[1])
    assert town.ask(
        lambda done: one.change(
            f"create type {ADDRESS.keyspace}.{ADDRESS.name}",
            lambda schema, at: schema.create_type(ADDRESS, at),
            done,
        ),
        lambda done: two.change(
            "alter table shop.cart: add columns",
            lambda schema, at: schema.add_columns("shop", "cart", [column], at),
            done,
        ),
    ) == [None, None]
    (outcome,) = town.ask(
        lambda done: one.change(
            "drop type shop.address",
            lambda schema, _: schema.drop_type("shop", "address"),
            done,
        )
    )
    assert isinstance(outcome, InvalidRequest)
    assert agreed(town)


def test_types_made_differently_at_once(town: Town) -> None:
    one, two, _ = books(town)
    mine, other = UserType("shop", "t", (("a", "int"),)), UserType("shop", "t", (("b", "int"),))
    outcomes = town.ask(
        lambda done: one.change(
            f"create type {mine.keyspace}.{mine.name}",
            lambda schema, at: schema.create_type(mine, at),
            done,
        ),
        lambda done: two.change(
            f"create type {other.keyspace}.{other.name}",
            lambda schema, at: schema.create_type(other, at),
            done,
        ),
    )
    assert outcomes[0] is None
    assert isinstance(outcomes[1], AlreadyExists)


def test_the_schema_has_bounds_and_a_drop_always_fits(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(schema_agreement, "SCHEMA_BYTES_MAX", 100)
    book = town.nodes[0].book
    outcomes = town.ask(
        lambda done: book.change(
            "alter table shop.cart: options",
            lambda schema, at: schema.set_options("shop", "cart", {"comment": "x" * 100}, at),
            done,
        ),
        lambda done: book.change(
            "drop table shop.cart", lambda schema, _: schema.drop_table("shop", "cart"), done
        ),
    )
    assert isinstance(outcomes[0], InvalidRequest)
    assert "and at most 100 are allowed: drop unused tables" in str(outcomes[0])
    assert outcomes[1] is None


def test_what_did_not_change_stays_the_same_object(town: Town) -> None:
    book = town.nodes[0].book
    before = book.table("redis", "data"), book.table("shop", "cart")
    town.ask(
        lambda done: book.change(
            "create table shop.other",
            lambda schema, at: schema.create_table("shop", "other", TABLE, at),
            done,
        )
    )
    assert (book.table("redis", "data"), book.table("shop", "cart")) == before
    assert book.table("redis", "data") is before[0]
    assert book.table("shop", "cart") is before[1]
    town.ask(
        lambda done: book.change(
            "alter type shop.address: add fields",
            lambda schema, at: schema.add_fields("shop", "address", [("zip", "int")], at),
            done,
        )
    )
    assert book.table("redis", "data") is before[0]
    assert book.table("shop", "cart") is not before[1]  # It may hold a value of the type.


def test_another_placement_is_asked_of_the_ring(town: Town) -> None:
    book, asked = town.nodes[0].book, town.nodes[0].moved
    change = lambda done: book.alter_keyspace(  # noqa: E731
        "shop", simple(2), durable_writes=False, done=done
    )
    assert town.ask(change) == [None]
    assert asked == [("shop", simple(2))]
    shop = town.nodes[2].book.keyspace("shop")
    assert shop is not None
    assert not shop.durable_writes
    assert town.ask(lambda done: book.alter_keyspace("shop", simple(0), done=done)) != [None]
    assert len(asked) == 1


def test_a_door_may_ask_for_more_copies_than_nodes(town: Town) -> None:
    book = town.nodes[0].book
    assert town.ask(lambda done: book.create_keyspace("many", simple(5), done=done)) == [None]
    many = town.nodes[1].book.keyspace("many")
    assert many is not None
    assert many.replication_factor == 5
