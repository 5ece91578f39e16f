"""Undeclared values: each carries its type, shows itself as text, and is never misread."""

import pytest

from anel.data import undeclared
from anel.data.schema.schema import UserType
from anel.data.types.parse import parse_type
from anel.data.types.scalars import SCALARS, TEXT
from anel.errors import CorruptData

HOME = UserType("k", "home", (("street", "text"),))
SAMPLES = {
    "text": "José", "ascii": "a", "blob": "0xcafe", "boolean": "true", "tinyint": "1",
    "smallint": "2", "int": "3", "bigint": "4", "varint": "5", "float": "0.5",
    "double": "0.25", "decimal": "1.50", "uuid": "62c36092-82a1-4a00-93d1-46196ee77204",
    "timeuuid": "62c36092-82a1-1a00-93d1-46196ee77204", "inet": "10.0.0.1",
    "timestamp": "2024-02-29T00:00:00.000Z", "date": "2024-02-29",
    "time": "08:12:54.000000000", "duration": "1h30m",
}  # fmt: skip


@pytest.mark.parametrize("name", sorted(SAMPLES))
def test_a_scalar_keeps_its_type_in_one_byte_and_shows_its_text(name: str) -> None:
    type_ = parse_type(name)
    value = type_.from_text(SAMPLES[name])
    data = undeclared.pack(type_, value)
    assert len(data) == len(value) + 1
    assert undeclared.unpack(data) == (type_, value)
    assert undeclared.shown(data).decode() == SAMPLES[name]


def test_every_scalar_that_a_column_may_have_has_a_tag_of_its_own() -> None:
    assert sorted(SAMPLES) == sorted(SCALARS.keys() - {"varchar", "counter"})
    tags = {undeclared.pack(parse_type(name), b"")[0] for name in SAMPLES}
    assert len(tags) == len(SAMPLES)


def test_another_type_is_kept_by_name() -> None:
    type_ = parse_type("frozen<list<int>>")
    data = undeclared.pack(type_, type_.from_json([1, 2]))
    assert undeclared.unpack(data)[0] == type_
    assert undeclared.shown(data) == b"[1, 2]"


def test_a_value_whose_user_type_is_gone_is_shown_as_bytes() -> None:
    type_ = parse_type("frozen<home>", lambda _: HOME)
    data = undeclared.pack(type_, type_.from_json({"street": "a"}))
    assert undeclared.shown(data, lambda _: HOME) == b"{street: 'a'}"
    assert undeclared.shown(data) == b"0x0000000161"


def test_a_value_is_of_its_own_type_only() -> None:
    data = undeclared.pack(parse_type("int"), b"\0\0\0\x05")
    assert undeclared.is_of(data, parse_type("int"))
    assert not undeclared.is_of(data, parse_type("bigint"))
    assert not undeclared.is_of(data, parse_type("frozen<list<int>>"))


@pytest.mark.parametrize(
    "data", [b"", b"\x63a", b"\xff\0", b"\xff\0\x05int", b"\xff\0\x01\xff"]
)
def test_damaged_bytes_are_noticed(data: bytes) -> None:
    with pytest.raises(CorruptData):
        undeclared.unpack(data)


@pytest.mark.parametrize(
    ("kind", "text", "name"),
    [
        ("string", "a", "text"),
        ("integer", "5", "bigint"),
        ("integer", str(1 << 63), "varint"),
        ("float", "1.5", "double"),
        ("boolean", "true", "boolean"),
        ("hex", "0x00", "blob"),
        ("duration", "1h", "duration"),
    ],
)
def test_a_constant_has_its_natural_type(kind: str, text: str, name: str) -> None:
    assert undeclared.constant_type(kind, text).name == name


@pytest.mark.parametrize("name", ["a", "Ünï", "with\0zero"])
def test_a_name_becomes_a_path_and_back(name: str) -> None:
    assert TEXT.from_sort_key(undeclared.path_of(name), 0)[0].decode() == name
