"""Under test: terms bound to types: values, markers' names, and refusals by their text."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.types.parse import parse_type
from anel.doors.cql.call import UNSET, Call, ColumnSpec, Value
from anel.doors.cql.grammar import syntax
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.term_binder import bind_term, text_of
from anel.doors.cql.statements.terms import Bound, Given, Known, Markers
from anel.errors import InvalidRequest, RequestRefused
from tests.unit.doors.cql.statements.writing_bench import WritingBench, int_, wire

BENCH = WritingBench("CREATE TYPE shop.place (street text, number int)")
KEYSPACE = BENCH.node.schema.keyspace("shop")


def term_of(text: str) -> syntax.Term:
    statement = parse(f"INSERT INTO t (k) VALUES ({text})")[0]
    assert isinstance(statement, syntax.Insert)
    return statement.values[0]


def bound(text: str, type_name: str) -> tuple[Bound, Markers]:
    assert KEYSPACE is not None
    markers = Markers()
    type_ = parse_type(type_name, KEYSPACE.type)
    spec = ColumnSpec("shop", "t", "v", type_)
    return bind_term(term_of(text), spec, BENCH.door, markers), markers


def value_of(text: str, type_name: str, *values: Value) -> Value:
    call = Call(values, ConsistencyLevel.ONE, lambda _: None)
    return bound(text, type_name)[0].value(call, BENCH.door.context)


def literal(text: str, type_name: str) -> str:
    value = value_of(text, type_name)
    assert isinstance(value, bytes)
    assert KEYSPACE is not None
    return parse_type(type_name, KEYSPACE.type).literal(value)


@pytest.mark.parametrize(
    ("text", "type_name", "shown"),
    [
        ("'José'", "text", "'José'"),
        ("5", "int", "5"),
        ("5", "double", "5.0"),
        ("-1.5e3", "decimal", "-1.5E+3"),
        ("0xCAFE", "blob", "0xcafe"),
        ("[3, 1]", "list<int>", "[3, 1]"),
        ("{3, 1, 3}", "set<int>", "{1, 3}"),
        ("{}", "map<int, text>", "{}"),
        ("{2: 'b', 1: 'a'}", "frozen<map<int, text>>", "{1: 'a', 2: 'b'}"),
        ("(1, 'x')", "tuple<int, text>", "(1, 'x')"),
        ("[1, 2.5]", "vector<float, 2>", "[1.0, 2.5]"),
        ("{street: 'a', number: 5}", "place", "{street: 'a', number: 5}"),
        ("(int) 5", "int", "5"),
        (
            "(uuid) f47ac10b-58cc-4372-a567-0e02b2c3d479",
            "uuid",
            "f47ac10b-58cc-4372-a567-0e02b2c3d479",
        ),
        ("1 + 2", "int", "3"),
    ],
)
def test_literals_become_the_bytes_of_the_type(text: str, type_name: str, shown: str) -> None:
    assert literal(text, type_name).replace("E+3", "E3") == shown.replace("E+3", "E3")


@pytest.mark.parametrize(
    ("text", "type_name", "message"),
    [
        ("5", "text", 'Invalid INTEGER constant (5) for "v" of type text'),
        ("'a'", "int", 'Invalid STRING constant (a) for "v" of type int'),
        ("'a'", "set<text>", 'Invalid STRING constant (a) for "v" of type set<text>'),
        ("5", "place", 'Invalid INTEGER constant (5) for "v" of type place'),
        ("1.5", "int", 'Invalid FLOAT constant (1.5) for "v" of type int'),
        ("true", "text", 'Invalid BOOLEAN constant (true) for "v" of type text'),
        ("{1}", "set<text>", "Invalid set literal for v: value 1 is not of type text"),
        ("[1]", "list<text>", "Invalid list literal for v: value 1 is not of type text"),
        (
            "['a']",
            "set<text>",
            "Unexpected receiver type 'set<text>'; only list and vector are expected",
        ),
        ("{'a': 1}", "set<text>", "Invalid map literal for v of type set<text>"),
        ("{'a'}", "map<text, int>", "Invalid set literal for v of type map<text, int>"),
        ("{1: 1}", "map<text, int>", "Invalid map literal for v: key 1 is not of type text"),
        (
            "{'a': 'b'}",
            "map<text, int>",
            "Invalid map literal for v: value 'b' is not of type int",
        ),
        ("[1, null]", "vector<float, 2>", "null is not supported inside vectors"),
        ("{null}", "set<text>", "null is not supported inside collections"),
        ("{'a': null}", "map<text, int>", "null is not supported inside collections"),
        (
            "{?}",
            "set<text>",
            (
                "Invalid set literal for v: bind variables are not supported inside collection "
                "literals"
            ),
        ),
        (
            "(1, 'x', 2)",
            "tuple<int, text>",
            (
                "Invalid tuple literal for v: too many elements. Type frozen<tuple<int, text>> "
                "expects 2 but got 3"
            ),
        ),
        (
            "(1, 2)",
            "tuple<int, text>",
            "Invalid tuple literal for v: component 1 is not of type text",
        ),
        (
            "{street: 5}",
            "place",
            "Invalid user type literal for v: field street is not of type text",
        ),
        (
            "{nothing: 5}",
            "place",
            "Unknown field 'nothing' in value of user defined type place",
        ),
        ("{street: 'a'}", "int", "Invalid user type literal for v of type int"),
        (
            "[1]",
            "vector<float, 2>",
            (
                "Invalid vector literal for v of type vector<float, 2>; expected 2 elements, "
                "but given 1"
            ),
        ),
        ("(text) 5", "text", "Cannot cast value 5 to type text"),
        ("(text) 'a'", "int", "Cannot assign value (text)'a' to v of type int"),
        (
            "now()",
            "int",
            (
                "Type error: cannot assign result of function system.now (type timeuuid) to v "
                "(type int)"
            ),
        ),
        ("nothing()", "int", "Unknown function nothing called"),
    ],
)
def test_what_does_not_fit_is_refused_in_cassandra_s_words(
    text: str, type_name: str, message: str
) -> None:
    with pytest.raises(RequestRefused) as refusal:
        bound(text, type_name)
    assert refusal.value.args[0] == message


def test_a_literal_of_known_parts_is_known_itself() -> None:
    for text, type_name in (("{1, 2}", "set<int>"), ("(1, null)", "tuple<int, text>")):
        assert isinstance(bound(text, type_name)[0], Known)


def test_markers_are_checked_when_the_statement_runs() -> None:
    assert value_of("?", "int", int_(7)) == int_(7)
    assert value_of("?", "int", None) is None
    assert value_of("?", "int", UNSET) is UNSET
    with pytest.raises(InvalidRequest, match="Expected 4 or 0 byte int"):
        value_of("?", "int", b"123")


def test_a_bound_set_is_stored_sorted_and_without_repeats() -> None:
    sent = int_(3) + b"".join(int_(4) + int_(number) for number in (2, 1, 2))
    stored = int_(2) + b"".join(int_(4) + int_(number) for number in (1, 2))
    assert value_of("?", "frozen<set<int>>", sent) == stored


def test_markers_go_by_their_own_name_or_by_what_takes_them() -> None:
    found, markers = bound("(:one, ?)", "tuple<int, text>")
    assert not isinstance(found, Given)
    assert [spec.name for spec in markers.specs] == ["one", "v[1]"]
    assert [spec.type.name for spec in markers.specs] == ["int", "text"]


def test_a_tuple_takes_markers_and_nulls_but_no_unset() -> None:
    value = value_of("(?, null)", "tuple<int, text>", int_(1))
    assert value == int_(4) + int_(1) + int_(-1)
    with pytest.raises(InvalidRequest, match="Invalid unset value"):
        value_of("(?, null)", "tuple<int, text>", UNSET)


def test_a_function_is_run_each_time() -> None:
    first, second = value_of("now()", "timeuuid"), value_of("now()", "timeuuid")
    assert first != second
    assert value_of("minTimeuuid(?)", "timeuuid", wire("timestamp", "2024-01-01"))
    assert value_of("minTimeuuid(?)", "timeuuid", None) is None


@pytest.mark.parametrize(
    "text",
    [
        "'a'",
        "5",
        "NULL",
        "?",
        ":name",
        "[1, 2]",
        "{1, 2}",
        "{'a': 1}",
        "{street: 'a'}",
        "(1, 'a')",
        "now()",
        "(int)5",
    ],
)
def test_a_term_is_quoted_as_it_was_written(text: str) -> None:
    assert text_of(term_of(text)) == text
