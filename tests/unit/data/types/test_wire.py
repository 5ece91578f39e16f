"""Values on the wire: what cassandra-driver writes is a value here, and reads what is here."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

import pytest
from cassandra.cqltypes import VectorType, lookup_casstype
from cassandra.util import Date, Duration, Time

from anel.data.schema.schema import UserType
from anel.data.types.json_text import parse_json
from anel.data.types.parse import parse_type

HOME = UserType("k", "home", (("jstreet", "text"), ("numbers", "list<int>")))
VERSION = 5


def find(name: str) -> UserType | None:
    return HOME if name == "home" else None


CASES: list[tuple[str, Any, str]] = [
    ("tinyint", -128, "-128"),
    ("smallint", 300, "300"),
    ("int", -2147483648, "-2147483648"),
    ("bigint", 9223372036854775807, "9223372036854775807"),
    ("varint", -129, "-129"),
    ("varint", 1 << 200, str(1 << 200)),
    ("decimal", Decimal("-1.500"), "-1.500"),
    ("decimal", Decimal("1E+3"), "1E+3"),
    ("float", 0.5, "0.5"),
    ("double", -1.5e300, "-1.5E300"),
    ("boolean", True, "true"),
    ("text", "José 🂡", "'José 🂡'"),
    ("ascii", "it's", "'it''s'"),
    ("blob", b"\xca\xfe", "0xcafe"),
    (
        "uuid",
        UUID("62c36092-82a1-4a00-93d1-46196ee77204"),
        "62c36092-82a1-4a00-93d1-46196ee77204",
    ),
    (
        "timeuuid",
        UUID("62c36092-82a1-1a00-93d1-46196ee77204"),
        "62c36092-82a1-1a00-93d1-46196ee77204",
    ),
    ("inet", "10.0.0.1", "'10.0.0.1'"),
    ("inet", "2001:db8::1", "'2001:db8:0:0:0:0:0:1'"),
    (
        "timestamp",
        datetime(2024, 2, 29, 12, 30, tzinfo=UTC).replace(tzinfo=None)
        + timedelta(milliseconds=7),
        "'2024-02-29T12:30:00.007Z'",
    ),
    ("date", Date("1969-12-31"), "'1969-12-31'"),
    ("time", Time("08:12:54.123456789"), "'08:12:54.123456789'"),
    ("duration", Duration(14, 3, 5_000_000_007), "1y2mo3d5s7ns"),
    ("duration", Duration(0, -14, 0), "-14d"),
    ("list<int>", [3, 1, 2], "[3, 1, 2]"),
    ("set<text>", ["a", "b"], "{'a', 'b'}"),
    ("map<int, text>", {-1: "b", 5: "a"}, "{-1: 'b', 5: 'a'}"),
    ("frozen<map<text, frozen<list<int>>>>", {"a": [], "b": [1]}, "{'a': [], 'b': [1]}"),
    ("tuple<int, text>", (1, None), "(1, null)"),
]


@pytest.mark.parametrize(
    ("name", "python", "literal"), CASES, ids=lambda found: str(found)[:30]
)
def test_a_driver_and_anel_agree_on_the_bytes(name: str, python: object, literal: str) -> None:
    type_ = parse_type(name, find)
    driver = lookup_casstype(type_.java_class)
    value = driver.to_binary(python, VERSION)
    type_.check(value)
    assert type_.literal(value) == literal
    assert driver.to_binary(driver.from_binary(value, VERSION), VERSION) == value


@pytest.mark.parametrize(
    ("name", "python", "literal"), CASES, ids=lambda found: str(found)[:30]
)
def test_json_of_a_value_reads_back_as_the_same_bytes(
    name: str, python: object, literal: str
) -> None:
    type_ = parse_type(name, find)
    value = lookup_casstype(type_.java_class).to_binary(python, VERSION)
    assert type_.from_json(parse_json(type_.to_json(value))) == value, literal


@pytest.mark.parametrize(
    ("name", "elements"),
    [
        ("float", [1.0, 2.5]),
        ("text", ["a", "bcd"]),
        ("smallint", [1, 2]),
        ("uuid", [UUID(int=7)]),
    ],
)
def test_a_driver_and_anel_agree_on_the_bytes_of_a_vector(
    name: str, elements: list[Any]
) -> None:
    type_ = parse_type(f"vector<{name}, {len(elements)}>")
    element = lookup_casstype(parse_type(name).java_class)
    driver: Any = type(
        "Vector", (VectorType,), {"subtype": element, "vector_size": len(elements)}
    )
    value = driver.serialize(elements, VERSION)
    type_.check(value)
    assert type_.pack(type_.unpack(value)) == value  # type: ignore[attr-defined]
    assert driver.deserialize(value, VERSION) == elements


def test_a_user_type_is_its_fields_as_a_tuple() -> None:
    type_ = parse_type("home", find)
    assert type_.is_multicell
    value = type_.from_json({"jstreet": "a", "numbers": [1]})
    same = parse_type("tuple<text, list<int>>")
    assert same.literal(value) == "('a', [1])"
    assert type_.literal(value) == "{jstreet: 'a', numbers: [1]}"
    assert "UserType(k,686f6d65,6a737472656574:" in type_.java_class
