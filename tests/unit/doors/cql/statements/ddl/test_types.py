"""CREATE, ALTER and DROP TYPE: what they make, and what is said of mistakes."""

import pytest

from anel.doors.cql.call import VOID, SchemaChange
from anel.errors import InvalidRequest, NotAuthorised
from tests.unit.doors.cql.statements.definition_bench import SHOP, Bench

ADDRESS = "CREATE TYPE shop.address (street text, zip int)"


@pytest.fixture
def bench() -> Bench:
    bench = Bench()
    bench.make(SHOP)
    return bench


def fields(bench: Bench, name: str = "address") -> tuple[tuple[str, str], ...]:
    keyspace = bench.schema.keyspace("shop")
    assert keyspace is not None
    type_ = keyspace.type(name)
    assert type_ is not None
    return type_.fields


def test_a_type_is_made_altered_and_dropped(bench: Bench) -> None:
    assert bench.run(ADDRESS) == SchemaChange("CREATED", "TYPE", "shop", "address")
    changed = SchemaChange("UPDATED", "TYPE", "shop", "address")
    assert bench.run("ALTER TYPE shop.address ADD tags list<varchar>") == changed
    assert bench.run("ALTER TYPE shop.address RENAME zip TO code") == changed
    assert fields(bench) == (("street", "text"), ("code", "int"), ("tags", "list<text>"))
    gone = SchemaChange("DROPPED", "TYPE", "shop", "address")
    assert bench.run("DROP TYPE shop.address") == gone


def test_types_hold_types(bench: Bench) -> None:
    bench.make(ADDRESS, "CREATE TYPE shop.person (home frozen<address>, t tuple<int>)")
    assert fields(bench, "person") == (
        ("home", "frozen<address>"),
        ("t", "frozen<tuple<int>>"),
    )


@pytest.mark.parametrize("name", ["my-type", "ࠑ", 'a<b, "c">', "int>", "x" * 300])
def test_a_type_has_any_letters(bench: Bench, name: str) -> None:
    written = '"{}"'.format(name.replace('"', '""'))
    bench.make(
        f"CREATE TYPE shop.{written} (a int)",
        f"CREATE TABLE shop.t (k int PRIMARY KEY, v list<frozen<{written}>>)",
    )
    (element,) = bench.door.shape("shop", "t").columns["v"].type.element_types
    assert element.type_name == name


def test_a_type_with_too_many_parts_in_all_is_refused(bench: Bench) -> None:
    bench.make("CREATE TYPE shop.d0 (a int, b int)")
    for level in range(1, 12):
        below = f"frozen<d{level - 1}>"
        bench.make(f"CREATE TYPE shop.d{level} (a {below}, b {below})")
    refused = bench.run("CREATE TYPE shop.more (a frozen<d11>, b frozen<d11>)")
    assert isinstance(refused, InvalidRequest)
    assert "too many parts" in str(refused)


def test_an_altered_type_is_seen_by_the_tables_that_use_it(bench: Bench) -> None:
    bench.make(ADDRESS, "CREATE TABLE shop.t (k int PRIMARY KEY, a frozen<address>)")
    before = bench.door.shape("shop", "t")
    assert len(before.columns["a"].type.element_types) == 2
    bench.make("ALTER TYPE shop.address ADD city text")
    after = bench.door.shape("shop", "t")
    assert after.table is not before.table
    assert len(after.columns["a"].type.element_types) == 3


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        (ADDRESS, "A user type with name 'address' already exists"),
        ("CREATE TYPE t (a int)", "No keyspace has been specified."),
        ("CREATE TYPE none.t (a int)", "Keyspace 'none' doesn't exist"),
        ("CREATE TYPE shop.t (a int, a int)", "Duplicate field name 'a' in type 't'"),
        ("CREATE TYPE shop.t (a counter)", "A user type cannot contain counters"),
        ("CREATE TYPE shop.t (a address)", "A user type cannot contain non-frozen UDTs"),
        ("CREATE TYPE shop.t (a t)", "A user type cannot contain non-frozen UDTs"),
        ("CREATE TYPE shop.t (a frozen<t>)", "Unknown type shop.t"),
        ("ALTER TYPE shop.none ADD a int", "Type shop.none doesn't exist"),
        (
            "ALTER TYPE shop.address ADD zip int",
            "Cannot add field zip to type shop.address: a field with name zip already exists",
        ),
        (
            "ALTER TYPE shop.address ADD a frozen<address>",
            (
                "Cannot add new field a of type frozen<address> to user type shop.address as "
                "it would create a circular reference"
            ),
        ),
        ("ALTER TYPE shop.address RENAME x TO y", "Unkown field x in user type shop.address"),
        (
            "ALTER TYPE shop.address RENAME street TO zip",
            "Duplicate field name zip in type shop.address",
        ),
        ("DROP TYPE shop.none", "Type 'shop.none' doesn't exist"),
        (
            "DROP TYPE shop.address",
            "Cannot drop user type 'shop.address' as it is still used by tables t",
        ),
    ],
)
def test_what_makes_no_sense_is_refused(bench: Bench, text: str, complaint: str) -> None:
    bench.make(ADDRESS, "CREATE TABLE shop.t (k int PRIMARY KEY, a frozen<address>)")
    refusal = bench.refusal(text)
    assert type(refusal) is InvalidRequest
    assert complaint in refusal.text


def test_the_systems_own_keyspaces_take_no_types(bench: Bench) -> None:
    refusal = bench.refusal("CREATE TYPE system.t (a int)")
    assert isinstance(refusal, NotAuthorised)
    assert refusal.text == "system keyspace is not user-modifiable."


def test_a_type_is_not_named_like_one_of_cqls_own(bench: Bench) -> None:
    assert "is a built-in CQL type" in bench.refusal('CREATE TYPE shop."text" (a int)').text
    bench.make('CREATE TYPE shop."Map" (a int)')


@pytest.mark.parametrize(
    "text",
    [
        ADDRESS.replace("TYPE", "TYPE IF NOT EXISTS"),
        "ALTER TYPE IF EXISTS shop.none ADD a int",
        "ALTER TYPE shop.address ADD IF NOT EXISTS zip int",
        "ALTER TYPE shop.address RENAME IF EXISTS x TO y",
        "DROP TYPE IF EXISTS shop.none",
    ],
)
def test_if_exists_makes_nothing_of_nothing(bench: Bench, text: str) -> None:
    bench.make(ADDRESS)
    before = bench.schema.digest
    assert bench.run(text) == VOID
    assert bench.schema.digest == before
