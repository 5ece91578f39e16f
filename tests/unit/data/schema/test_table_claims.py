"""A claimed table is emptied under a new id, on every node that applies the change."""

import pytest

from anel.data.replication import simple
from anel.data.schema.schema import Schema, Stamp, difference
from anel.data.schema.schema_restore import with_missing
from anel.data.schema.schema_state import Column, KeyspaceDefinition, TableDefinition
from anel.data.schema.table_claims import emptied, table_version_of, with_claim

DEFINITION = TableDefinition((Column("k", "int", "partition"),))


def stamp(at):
    return Stamp(at, bytes(16))


def shop(created_until=0):
    schema = Schema({}, created_until).create_keyspace(
        "shop", KeyspaceDefinition(simple(1)), stamp(2)
    )
    return schema.create_table("shop", "orders", DEFINITION, stamp(3))


@pytest.mark.parametrize("created_until", [0, 1])
def test_emptying_drops_the_old_id_and_releasing_keeps_the_new_one(created_until):
    before = shop(created_until)
    old = before.table("shop", "orders")
    after = emptied(before, old, "run/origin", stamp(4))
    new = after.table("shop", "orders")
    assert (new.claim, new.columns, new.options) == ("run/origin", old.columns, {})
    assert after.dropped_check()(old.id)
    assert before.apply(difference(before, after)) == before.merge(after) == after
    released = with_claim(after, new, "", stamp(5)).merge(after).table("shop", "orders")
    assert (released.claim, table_version_of(released)) == ("", table_version_of(new))


def test_a_restored_table_never_inherits_a_claim():
    backup = with_missing(Schema(), shop(), lambda was: was, stamp(9), "run/origin")
    assert backup.table("shop", "orders").claim == "run/origin"
    assert (
        not with_missing(Schema(), backup, lambda was: was, stamp(4))
        .table("shop", "orders")
        .claim
    )
