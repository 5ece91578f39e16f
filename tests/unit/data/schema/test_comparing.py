"""What is kept from one schema to the next equals what is built from nothing."""

from random import Random

import msgspec
import pytest

from anel.data.replication import simple
from anel.data.schema.built_in import redis_schema
from anel.data.schema.comparing import changed_names, changed_tables
from anel.data.schema.schema import (
    IndexDefinition,
    KeyspaceDefinition,
    Schema,
    Stamp,
    difference,
)
from anel.data.schema.schema_bytes import StatesEncoder
from anel.errors import RequestRefused
from tests.unit.data.schema.test_schema_delta import NODE, TABLE, drawn


def test_added_removed_and_altered_names_are_found() -> None:
    before = {"same": [1], "equal": [2], "altered": [3], "removed": [4]}
    after = {"added": [0], "same": before["same"], "equal": [2], "altered": [5]}
    assert sorted(changed_names(before, after)) == ["added", "altered", "removed"]


def schemas(seed):
    """Yield the schemas of a node that applies random changes; creations are ordered from half way."""
    random, schema = Random(seed), redis_schema(3)
    for at in range(1, 400):
        name, stamp = f"t{random.randrange(24)}", Stamp(at, NODE)
        changes = [
            drawn(random),
            lambda s, stamp, name=name: s.create_table("many", name, TABLE, stamp),
            lambda s, stamp, name=name: s.create_table("many", name, TABLE, stamp),
            lambda s, _, name=name: s.drop_table("many", name),
            lambda s, stamp: s.create_keyspace("many", KeyspaceDefinition(simple(1)), stamp),
        ]
        if at > 80:
            changes.append(
                lambda s, stamp: s.create_index("a", "t", "", IndexDefinition("v"), stamp)
            )
        try:
            after = random.choice(changes)(schema, stamp)
        except RequestRefused:
            continue
        if at > 200 and not after.created_until:
            after = Schema(after.states, at)
        schema = schema.apply(difference(schema, after))
        assert schema.keyspaces() == after.keyspaces()
        yield schema


def plainly_encoded(schema):
    encode = msgspec.msgpack.Encoder(order="deterministic").encode
    return b"\4" + encode((schema.states, schema.created_until))


@pytest.mark.parametrize("seed", range(6))
def test_following_each_change_gives_the_same_bytes_and_tables(seed: int) -> None:
    encoder, earlier, known, tables = StatesEncoder(), Schema(), {}, {}
    for schema in schemas(seed):
        assert encoder.encode(schema.states, schema.created_until) == plainly_encoded(schema)
        keyspaces = schema.keyspaces_since(earlier, known)
        assert list(keyspaces.values()) == schema.keyspaces()
        removed, added = changed_tables(known.values(), keyspaces.values())
        for table in removed:
            del tables[table.id]
        tables |= {table.id: table for table in added}
        assert tables == {
            table.id: table for each in keyspaces.values() for table in each.tables
        }
        assert all(
            tables[table.id] is table for each in keyspaces.values() for table in each.tables
        )
        earlier, known = schema, keyspaces
    assert len(tables) > 8
