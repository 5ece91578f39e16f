"""CREATE, ALTER and DROP KEYSPACE, USE: what they make, and what is said of what is wrong."""

import pytest

from anel.data.replication import Replication, by_datacenter, simple
from anel.doors.cql.call import VOID, SchemaChange, SetKeyspace
from anel.errors import (
    AlreadyExists,
    AnelError,
    InvalidRequest,
    InvalidSetting,
    InvalidStatement,
    NotAuthorised,
    NotSupported,
)
from tests.unit.doors.cql.schema_in_memory import facts
from tests.unit.doors.cql.statements.definition_bench import SHOP, Bench


@pytest.fixture
def bench() -> Bench:
    return Bench([facts(1, "dc1"), facts(2, "dc1"), facts(3, "dc2")])


def create(replication: str, more: str = "") -> str:
    return f"CREATE KEYSPACE shop WITH replication = {{{replication}}}{more}"


def placed(bench: Bench) -> Replication:
    keyspace = bench.schema.keyspace("shop")
    assert keyspace is not None
    return keyspace.replication


def test_a_keyspace_is_made_as_it_was_said(bench: Bench) -> None:
    assert bench.run(SHOP) == SchemaChange("CREATED", "KEYSPACE", "shop")
    assert placed(bench) == simple(2)
    assert bench.warnings == []


@pytest.mark.parametrize(
    ("replication", "copies"),
    [
        ("'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': '1'", {"dc1": 2, "dc2": 1}),
        ("'class': 'NetworkTopologyStrategy', 'dc1': 2, 'dc2': 0", {"dc1": 2}),
        ("'class': 'NetworkTopologyStrategy', 'replication_factor': 1", {"dc1": 1, "dc2": 1}),
        ("'class': 'NetworkTopologyStrategy'", {"dc1": 1, "dc2": 1}),
        (
            (
                "'class': 'org.apache.cassandra.locator.NetworkTopologyStrategy', "
                "'replication_factor': 1, 'dc1': 2"
            ),
            {"dc1": 2, "dc2": 1},
        ),
    ],
)
def test_copies_are_placed_by_datacenter(
    bench: Bench, replication: str, copies: dict[str, int]
) -> None:
    bench.make(create(replication))
    assert placed(bench) == by_datacenter(copies)
    assert bench.warnings == []


def test_one_copy_is_made_where_none_was_asked_for(bench: Bench) -> None:
    bench.make(create("'class': 'SimpleStrategy'"))
    assert placed(bench) == simple(1)


def test_more_copies_than_nodes_are_warned_of(bench: Bench) -> None:
    bench.make(create("'class': 'SimpleStrategy', 'replication_factor': 5"))
    assert bench.warnings == [
        "Your replication factor 5 for keyspace shop is higher than the number of nodes 3"
    ]
    bench.make("DROP KEYSPACE shop", create("'class': 'NetworkTopologyStrategy', 'dc2': 2"))
    assert bench.warnings == [
        (
            "Your replication factor 2 for keyspace shop is higher than the number of nodes 1 "
            "for datacenter dc2"
        )
    ]


@pytest.mark.parametrize(
    ("text", "kind", "complaint"),
    [
        (
            create("'class': 'Foo'"),
            InvalidSetting,
            "Unable to find replication strategy class ",
        ),
        (create("'dc1': 3"), InvalidSetting, "Missing replication strategy class"),
        (
            create("'class': 'SimpleStrategy', 'replication_factor': 1, 'dc1': 2"),
            InvalidSetting,
            "Unrecognized strategy option {dc1} passed to SimpleStrategy for keyspace shop",
        ),
        (
            create("'class': 'NetworkTopologyStrategy', 'dc9': 2"),
            InvalidSetting,
            "Unrecognized strategy option {dc9} passed to NetworkTopologyStrategy for keyspace",
        ),
        (
            create("'class': 'NetworkTopologyStrategy', 'dc1': 0"),
            InvalidSetting,
            "Replication factor must be 1 or more in one datacenter at least",
        ),
        (
            create("'class': 'SimpleStrategy', 'replication_factor': 'many'"),
            InvalidSetting,
            "Replication factor must be numeric; found many",
        ),
        (
            create("'class': 'SimpleStrategy', 'replication_factor': -1"),
            InvalidSetting,
            "Replication factor must be non-negative, found -1",
        ),
        (
            create("'class': 'SimpleStrategy', 'replication_factor': 0"),
            InvalidSetting,
            "Replication factor must be 1 or more",
        ),
        (
            create("'class': 'SimpleStrategy', 'replication_factor': 513"),
            InvalidSetting,
            "Replication factor must be at most 512",
        ),
        (
            create("'class': 'SimpleStrategy', 'replication_factor': '3/1'"),
            NotSupported,
            "transient replicas are not supported yet (docs/reference/cql.md)",
        ),
        (
            create("'class': 'LocalStrategy'"),
            InvalidRequest,
            "LocalStrategy is reserved for internal use.",
        ),
        (
            "CREATE KEYSPACE shop WITH durable_writes = true",
            InvalidRequest,
            "Missing mandatory option 'replication'",
        ),
        (
            "CREATE KEYSPACE shop WITH replication = 3",
            InvalidStatement,
            "Invalid value for property 'replication'. It should be a map.",
        ),
        (SHOP + " AND colour = 'red'", InvalidStatement, "Unknown property 'colour'"),
        (SHOP + " AND durable_writes = 5", InvalidStatement, "Invalid boolean value 5 for "),
        (SHOP + " AND durable_writes = {}", InvalidStatement, "It should be a string"),
        (
            SHOP.replace("shop", "system"),
            InvalidRequest,
            "System keyspace 'system' is not user-modifiable",
        ),
        (SHOP.replace("shop", "system_mine"), InvalidRequest, "starting with system"),
        (
            SHOP.replace("shop", '"a-b"'),
            InvalidRequest,
            "Keyspace name must not be empty and must",
        ),
        (
            SHOP.replace("shop", "s" * 49),
            InvalidRequest,
            "Keyspace name must not be more than 48 characters long (got 49 characters for ",
        ),
        ("DROP KEYSPACE shop", InvalidRequest, "Keyspace 'shop' doesn't exist"),
        ("DROP KEYSPACE system", NotAuthorised, "system keyspace is not user-modifiable."),
        (
            "ALTER KEYSPACE shop WITH durable_writes = true",
            InvalidRequest,
            "Keyspace 'shop' doesn't exist",
        ),
        ("USE shop", InvalidRequest, "Keyspace 'shop' does not exist"),
    ],
)
def test_what_makes_no_sense_is_refused(
    bench: Bench, text: str, kind: type[AnelError], complaint: str
) -> None:
    refusal = bench.refusal(text)
    assert type(refusal) is kind
    assert complaint in refusal.text
    assert bench.schema.keyspaces() == []


def test_what_exists_is_made_only_if_that_is_no_matter(bench: Bench) -> None:
    bench.make(SHOP)
    refusal = bench.refusal(SHOP)
    assert isinstance(refusal, AlreadyExists)
    assert (refusal.text, refusal.keyspace, refusal.name) == (
        'Cannot add existing keyspace "shop"',
        "shop",
        "",
    )
    assert bench.run(SHOP.replace("shop", "IF NOT EXISTS shop")) == VOID


def test_a_keyspace_is_altered_in_what_was_said(bench: Bench) -> None:
    bench.make(SHOP)
    changed = SchemaChange("UPDATED", "KEYSPACE", "shop")
    assert bench.run("ALTER KEYSPACE shop WITH durable_writes = false") == changed
    keyspace = bench.schema.keyspace("shop")
    assert keyspace is not None
    assert (keyspace.durable_writes, keyspace.replication) == (False, simple(2))
    bench.make(
        "ALTER KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc2': 1}"
    )
    assert placed(bench) == by_datacenter({"dc2": 1})


def test_altering_to_every_datacenter_keeps_those_that_have_their_number(bench: Bench) -> None:
    bench.make(create("'class': 'NetworkTopologyStrategy', 'dc1': 2"))
    bench.make(
        "ALTER KEYSPACE shop WITH replication = "
        "{'class': 'NetworkTopologyStrategy', 'replication_factor': 1}"
    )
    assert placed(bench) == by_datacenter({"dc1": 2, "dc2": 1})


def test_what_is_not_there_may_be_altered_and_dropped_if_that_is_no_matter(
    bench: Bench,
) -> None:
    assert bench.run("ALTER KEYSPACE IF EXISTS shop WITH durable_writes = true") == VOID
    assert bench.run("DROP KEYSPACE IF EXISTS shop") == VOID


def test_a_dropped_keyspace_is_gone(bench: Bench) -> None:
    bench.make(SHOP)
    assert bench.run("DROP KEYSPACE shop") == SchemaChange("DROPPED", "KEYSPACE", "shop")
    assert bench.schema.keyspaces() == []


def test_use_takes_what_exists_and_the_systems_own(bench: Bench) -> None:
    bench.make(SHOP)
    assert bench.run("USE shop") == SetKeyspace("shop")
    assert bench.run("USE system_schema") == SetKeyspace("system_schema")
