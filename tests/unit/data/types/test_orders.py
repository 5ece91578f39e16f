"""Sort keys: for every type they order as its values do, delimit themselves, and read back."""

import math
import struct
from collections.abc import Callable
from decimal import Decimal
from typing import Any, Protocol

import pytest
from hypothesis import given
from hypothesis import strategies as st

from anel.data.clustering import invert
from anel.data.schema.schema import UserType
from anel.data.types.cql_type import CqlType
from anel.data.types.number import NumericType
from anel.data.types.parse import parse_type

POINT = UserType("k", "point", (("x", "int"), ("y", "int")))
Order = Callable[[bytes], Any]


class Packing(Protocol):
    def pack(self, values: list[Any]) -> bytes: ...


def whole(size: int) -> st.SearchStrategy[bytes]:
    bound = 1 << (size * 8 - 1)
    near = st.integers(-3, 3) | st.integers(-bound, bound - 1)
    return near.map(lambda number: number.to_bytes(size, "big", signed=True))


def number_order(name: str) -> Order:
    type_ = parse_type(name)
    assert isinstance(type_, NumericType)
    return lambda value: (0,) if not value else (1, type_.to_number(value))


def real_order(value: bytes) -> tuple[int, float, float]:
    if not value:
        return (0, 0.0, 0.0)
    number = struct.unpack(">f" if len(value) == 4 else ">d", value)[0]
    if math.isnan(number):
        return (2, 0.0, 0.0)
    sign = struct.unpack(">d", struct.pack(">d", number))[0]
    return (1, number, -1.0 if str(sign).startswith("-") else 1.0)


def uuid_order(value: bytes) -> tuple[Any, ...]:
    if not value:
        return (-1,)
    version = value[6] >> 4
    if version == 1:
        return (version, value[6:8] + value[4:6] + value[:4], value[8:])
    return (version, value[:8], value[8:])


def timeuuid_order(value: bytes) -> tuple[Any, ...]:
    if not value:
        return (-1,)
    return (0, value[6:8] + value[4:6] + value[:4], struct.unpack("8b", value[8:]))


def as_timeuuid(value: bytes) -> bytes:
    return value[:6] + bytes((value[6] & 0x0F | 0x10,)) + value[7:]


VARINTS = st.integers(-(1 << 300), 1 << 300) | st.integers(-300, 300)
DECIMALS = st.builds(
    lambda unscaled, scale: Decimal(unscaled).scaleb(-scale),
    st.integers(-2000, 2000) | st.sampled_from([10**20, -(10**20), 123456789]),
    st.integers(-6, 30),
)
BLOBS = st.lists(st.sampled_from([0, 1, 97, 255]), max_size=5).map(bytes)
UUIDS = st.lists(st.sampled_from([0, 1, 0x1F, 0x45, 0x80, 255]), min_size=16, max_size=16)
UUID_BYTES = UUIDS.map(bytes) | st.just(b"")

CASES: dict[str, tuple[st.SearchStrategy[bytes], Order]] = {
    "tinyint": (whole(1), number_order("tinyint")),
    "smallint": (whole(2), number_order("smallint")),
    "int": (whole(4) | st.just(b""), number_order("int")),
    "bigint": (whole(8) | st.just(b""), number_order("bigint")),
    "varint": (
        VARINTS.map(lambda number: parse_type("varint").from_text(str(number)))
        | st.sampled_from([b"", b"\0\x01", b"\xff\xff"]),
        number_order("varint"),
    ),
    "decimal": (
        DECIMALS.map(lambda number: parse_type("decimal").from_text(str(number)))
        | st.just(b""),
        number_order("decimal"),
    ),
    "float": (st.floats(width=32).map(struct.Struct(">f").pack) | st.just(b""), real_order),
    "double": (st.floats().map(struct.Struct(">d").pack) | st.just(b""), real_order),
    "boolean": (st.sampled_from([b"", b"\0", b"\x01"]), lambda value: value),
    "text": (BLOBS.filter(bytes.isascii), lambda value: value),
    "blob": (BLOBS, lambda value: value),
    "inet": (st.binary(min_size=4, max_size=4) | st.just(b""), lambda value: value),
    "uuid": (UUID_BYTES, uuid_order),
    "timeuuid": (
        UUID_BYTES.map(lambda value: value and as_timeuuid(value)),
        timeuuid_order,
    ),
    "timestamp": (whole(8), lambda value: struct.unpack(">q", value)),
    "date": (st.binary(min_size=4, max_size=4), lambda value: value),
    "time": (st.binary(min_size=8, max_size=8), lambda value: value),
}


def find(name: str) -> UserType | None:
    return POINT if name == "point" else None


def nested(
    name: str, pack: Callable[[Any, Any], bytes], parts: st.SearchStrategy[Any], order: Order
) -> None:
    CASES[name] = (parts.map(lambda found: pack(parse_type(name, find), found)), order)


INTS = whole(4)
INT = number_order("int")


def int_list(value: bytes) -> list[Any]:
    return [INT(one) for one in parse_type("frozen<list<int>>").unpack(value)]  # type: ignore[attr-defined]


def point(value: bytes) -> list[Any]:
    found = parse_type("frozen<point>", find).unpack(value)  # type: ignore[attr-defined]
    return [(0,) if one is None else (1, INT(one)) for one in found]


def pairs(value: bytes) -> list[Any]:
    found = parse_type("frozen<map<blob, int>>").unpack(value)  # type: ignore[attr-defined]
    return [(key, INT(one)) for key, one in found]


def pack(type_: Packing, found: list[Any]) -> bytes:
    return type_.pack(found)


MAYBE = st.lists(INTS | st.none(), max_size=2)
nested("frozen<list<int>>", pack, st.lists(INTS, max_size=3), int_list)
nested("frozen<set<int>>", pack, st.lists(INTS, max_size=3), int_list)
nested("frozen<map<blob, int>>", pack, st.lists(st.tuples(BLOBS, INTS), max_size=3), pairs)
nested("frozen<point>", pack, MAYBE, point)
nested("frozen<tuple<int, int>>", pack, MAYBE, point)
nested(
    "vector<int, 2>",
    pack,
    st.tuples(INTS, INTS),
    lambda value: [INT(value[:4]), INT(value[4:])],
)


def type_of(name: str) -> CqlType:
    return parse_type(name, find)


def value_pairs() -> st.SearchStrategy[tuple[str, bytes, bytes]]:
    return st.sampled_from(sorted(CASES)).flatmap(
        lambda name: st.tuples(st.just(name), CASES[name][0], CASES[name][0])
    )


@given(value_pairs())
def test_sort_keys_order_as_the_values_up_and_down(case: tuple[str, bytes, bytes]) -> None:
    name, one, other = case
    type_, order = type_of(name), CASES[name][1]
    keys = type_.sort_key(one), type_.sort_key(other)
    assert (keys[0] < keys[1]) == (order(one) < order(other))
    assert (keys[0] == keys[1]) == (order(one) == order(other))
    assert (invert(keys[0]) > invert(keys[1])) == (order(one) < order(other))


@given(value_pairs())
def test_no_sort_key_is_a_prefix_of_another(case: tuple[str, bytes, bytes]) -> None:
    name, one, other = case
    keys = type_of(name).sort_key(one), type_of(name).sort_key(other)
    assert keys[0] == keys[1] or not keys[0].startswith(keys[1])


@given(value_pairs())
def test_sort_keys_read_back_to_an_equal_value(case: tuple[str, bytes, bytes]) -> None:
    name, one, other = case
    type_ = type_of(name)
    type_.check(one)
    key = type_.sort_key(one)
    value, at = type_.from_sort_key(b"before" + key + type_.sort_key(other), 6)
    assert at == 6 + len(key)
    type_.check(value)
    assert type_.sort_key(value) == key


@pytest.mark.parametrize(
    "name", ["text", "blob", "int", "uuid", "timeuuid", "timestamp", "inet"]
)
def test_values_with_one_form_read_back_as_the_same_bytes(name: str) -> None:
    @given(CASES[name][0])
    def same(value: bytes) -> None:
        assert type_of(name).from_sort_key(type_of(name).sort_key(value), 0)[0] == value

    same()


def test_a_sort_key_of_before_a_field_was_added_is_read_with_the_field_null() -> None:
    old = parse_type("frozen<point>", find)
    wider = UserType("k", "point", (*POINT.fields, ("z", "text")))
    new = parse_type("frozen<point>", lambda _: wider)
    key = old.sort_key(old.from_json({"x": 1, "y": None}))
    value, at = new.from_sort_key(key, 0)
    assert at == len(key)
    assert new.to_json(value) == '{"x": 1, "y": null, "z": null}'
    assert new.sort_key(value) == key


def test_equal_decimals_of_different_scales_have_one_sort_key() -> None:
    decimal = parse_type("decimal")
    texts = ("100", "100.00", "1E+2")
    assert len({decimal.sort_key(decimal.from_text(text)) for text in texts}) == 1
    value, _ = decimal.from_sort_key(decimal.sort_key(decimal.from_text("1E+2")), 0)
    assert decimal.literal(value) == "100"
    value, _ = decimal.from_sort_key(decimal.sort_key(decimal.from_text("1E+200")), 0)
    assert decimal.literal(value) == "1E+200"


def test_the_orders_tell_wrong_keys_apart() -> None:
    values = [(-1).to_bytes(4, "big", signed=True), (1).to_bytes(4, "big")]
    assert sorted(values) != sorted(values, key=number_order("int"))
