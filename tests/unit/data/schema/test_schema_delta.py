"""What an entry of the log carries: merged with the schema before it gives the one after."""

from collections.abc import Callable
from random import Random

import pytest

from anel.data.replication import simple
from anel.data.schema import schema as schema_module
from anel.data.schema.built_in import redis_schema
from anel.data.schema.keyspace import UserType
from anel.data.schema.schema import (
    Column,
    KeyspaceDefinition,
    Schema,
    Stamp,
    TableDefinition,
    difference,
    encode,
)
from anel.env import NodeId
from anel.errors import RequestRefused

NODE = NodeId(bytes(16))
TABLE = TableDefinition((Column("k", "blob", "partition"), Column("v", "blob")))
Change = Callable[[Schema, Stamp], Schema]


def drawn(random: Random) -> Change:
    """Choose a change, which may make no sense."""
    keyspace, table, name = random.choice("ab"), random.choice("tu"), random.choice("xyz")
    column = Column(name, random.choice(["int", "text", "frozen<x>"]))
    changes: list[Change] = [
        lambda s, at: s.create_keyspace(keyspace, KeyspaceDefinition(simple(1)), at),
        lambda s, at: s.alter_keyspace(keyspace, at, replication=simple(2), first_copy=True),
        lambda s, _: s.drop_keyspace(keyspace),
        lambda s, at: s.create_table(keyspace, table, TABLE, at),
        lambda s, at: s.create_table(keyspace, table, TABLE, at),
        lambda s, at: s.add_columns(keyspace, table, [column], at),
        lambda s, at: s.drop_columns(keyspace, table, [name], dropped_at=at.at),
        lambda s, at: s.rename_columns(keyspace, table, [("k", name)], at),
        lambda s, at: s.set_options(keyspace, table, {"comment": str(at.at)}, at),
        lambda s, _: s.drop_table(keyspace, table),
        lambda s, at: s.create_type(UserType(keyspace, name, (("f", "int"),)), at),
        lambda s, at: s.add_fields(keyspace, name, [("g", "int")], at),
        lambda s, at: s.rename_fields(keyspace, name, [("f", "h")], at),
        lambda s, _: s.drop_type(keyspace, name),
    ]
    return random.choice(changes)


def walk(seed: int, steps: int = 150) -> list[tuple[Schema, Schema]]:
    """Give the schemas before and after each of some changes."""
    random = Random(seed)
    schema = redis_schema(3)
    pairs = []
    for at in range(1, steps):
        try:
            after = drawn(random)(schema, Stamp(at, NODE))
        except RequestRefused:
            continue
        pairs.append((schema, after))
        schema = schema.merge(after)  # As nodes take it in.
    return pairs


@pytest.mark.parametrize("seed", range(20))
def test_what_was_before_and_the_difference_give_what_is_after(seed: int) -> None:
    pairs = walk(seed)
    assert len(pairs) > 5
    for before, after in pairs:
        added = difference(before, after)
        merged = before.merge(after)
        assert encode(before.merge(added)) == encode(merged)
        assert encode(merged.merge(added)) == encode(merged)
        assert len(encode(added)) <= len(encode(after))


def test_who_applies_all_differences_has_the_schema() -> None:
    for seed in range(5):
        pairs = walk(seed)
        schema = redis_schema(3)
        for before, after in pairs:
            schema = schema.merge(difference(before, after))
        before, after = pairs[-1]
        assert schema == before.merge(after)


def test_nothing_differs_from_itself() -> None:
    schema = walk(1)[-1][1]
    assert difference(schema, schema) == Schema()


def test_a_difference_has_the_size_of_the_change() -> None:
    schema = redis_schema(3).create_keyspace(
        "shop", KeyspaceDefinition(simple(1)), Stamp(1, NODE)
    )
    for number in range(50):
        schema = schema.create_table("shop", f"t{number}", TABLE, Stamp(2 + number, NODE))
    after = schema.set_options("shop", "t7", {"comment": "c"}, Stamp(99, NODE))
    assert len(encode(difference(schema, after))) < len(encode(after)) / 20


def test_a_difference_that_forgets_what_was_dropped_is_found(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    real = schema_module.keyspace_difference

    def forgetful(before: object, after: object) -> object:
        changed = real(before, after)  # type: ignore[arg-type]
        return type(changed)(creation=changed.creation, tables=changed.tables)

    monkeypatch.setattr(schema_module, "keyspace_difference", forgetful)
    assert any(
        before.merge(difference(before, after)) != before.merge(after)
        for seed in range(5)
        for before, after in walk(seed)
    )
