"""Conditions: null, order of types, elements, fields; what has expired; what is told."""

import pytest

from anel.data import row, undeclared
from anel.data.row import Entry, Kind
from anel.data.types.parse import parse_type
from anel.doors.cql.conditional.judging import ConditionValidator
from anel.doors.cql.conditional.payload import Operator, Payload
from anel.programs.program import UnsureError
from tests.unit.doors.cql.conditional.programs import (
    AT,
    FIRST,
    NOW_MS,
    STATIC_ROW,
    cells,
    holds,
    moment,
)

ONE, FIVE, MINUS = (number.to_bytes(4, "big", signed=True) for number in (1, 5, -1))
LIST = parse_type("list<int>")
MAP = parse_type("map<text, int>")
FIVE_ROW = cells({"v": FIVE})


@pytest.mark.parametrize(
    ("operator", "values", "of_five", "of_null"),
    [
        ("=", (FIVE,), True, False),
        ("=", (ONE,), False, False),
        ("=", (None,), False, True),
        ("!=", (FIVE,), False, True),
        ("!=", (ONE,), True, True),
        ("!=", (None,), True, False),
        ("<", (FIVE,), False, False),
        ("<=", (FIVE,), True, False),
        (">", (MINUS,), True, False),
        (">=", (FIVE,), True, False),
        ("IN", (), False, False),
        ("IN", (ONE, FIVE), True, False),
        ("IN", (ONE, None), False, True),
    ],
)
def test_null_equals_null_alone(
    operator: Operator, values: tuple[bytes | None, ...], *, of_five: bool, of_null: bool
) -> None:
    assert holds(FIVE_ROW, operator, *values) is of_five
    assert holds(cells({"w": FIVE}), operator, *values) is of_null
    assert holds(b"", operator, *values) is of_null


def test_values_are_compared_by_their_type() -> None:
    assert holds(cells({"v": b"\0\0\0\1\x0f"}), "=", b"\0\0\0\2\x00\x96", type_="decimal")
    assert holds(cells({"v": b"b"}), "<", b"ba", type_="text")


def elements(name: str, values: dict[bytes, bytes]) -> bytes:
    """Make a row with a collection."""
    return row.encode(
        row.cell(name.encode(), value, AT - 1, path) for path, value in values.items()
    )


def test_elements_of_lists_and_maps_are_found() -> None:
    listed = elements("v", {b"1": ONE, b"2": FIVE})
    assert holds(listed, "=", FIVE, type_="list<int>", key=ONE)
    assert holds(listed, "=", None, type_="list<int>", key=FIVE)
    assert holds(listed, "CONTAINS", FIVE, type_="list<int>")
    assert not holds(listed, "CONTAINS", MINUS, type_="list<int>")
    key = parse_type("text").sort_key(b"a")
    mapped = elements("v", {key: FIVE})
    assert holds(mapped, ">", ONE, type_="map<text, int>", key=b"a")
    assert not holds(mapped, ">", ONE, type_="map<text, int>", key=b"b")
    assert holds(mapped, "CONTAINS KEY", b"a", type_="map<text, int>")
    assert not holds(b"", "CONTAINS KEY", b"a", type_="map<text, int>")


def test_an_empty_collection_is_null_but_a_frozen_one_is_not() -> None:
    empty = bytes(4)
    assert holds(b"", "=", empty, type_="set<int>")
    assert not holds(b"", "=", empty, type_="frozen<set<int>>")
    assert holds(cells({"v": empty}), "=", empty, type_="frozen<set<int>>")


def test_fields_of_user_types_are_found_by_types_in_the_program() -> None:
    known = Payload(types={"u": (("a", "int"), ("b", "int"))})
    whole = row.encode([row.cell(b"v", FIVE, AT - 1, b"\0\1")])
    assert holds(whole, "=", FIVE, type_="u", field=1, payload=known)
    assert holds(whole, "=", None, type_="u", field=0, payload=known)
    frozen = cells({"v": bytes((0, 0, 0, 4)) + FIVE})
    assert holds(frozen, "=", FIVE, type_="frozen<u>", field=0, payload=known)
    assert holds(frozen, "=", None, type_="frozen<u>", field=1, payload=known)


def test_what_may_still_live_by_another_clock_is_waited_for() -> None:
    ends = NOW_MS - 100
    raw = row.encode([Entry(Kind.EXPIRING, b"v", b"", AT - 9, FIVE, ends, 1, AT - 9)])
    assert holds(raw, "=", None)
    assert holds(raw, "=", None, skew_ms=100)
    with pytest.raises(UnsureError) as unsure:
        holds(raw, "=", None, skew_ms=101)
    assert unsure.value.until_ms == ends + 101


def test_cells_of_dropped_columns_are_void() -> None:
    gone = Payload(dropped=((b"v", AT - 1000),))
    assert holds(FIVE_ROW, "=", None, payload=gone)
    assert holds(cells({"v": FIVE}, AT - 999), "=", FIVE, payload=gone)


def test_a_value_given_before_its_column_was_declared_is_the_columns() -> None:
    packed = undeclared.pack(parse_type("int"), FIVE)
    raw = row.encode([row.cell(undeclared.CELL, packed, AT - 1, undeclared.path_of("v"))])
    assert holds(raw, "=", FIVE, payload=Payload(claims=True))
    assert holds(raw, "=", None)


def test_a_row_is_told_by_what_is_shown_of_it() -> None:
    raw = row.encode([row.cell(b"a", ONE, AT), row.cell(b"b", FIVE, AT)])
    rows = {FIRST: raw, STATIC_ROW: raw}

    def told(
        regulars: tuple[bytes, ...] | None, statics: tuple[bytes, ...] | None
    ) -> list[int]:
        validator = ConditionValidator(Payload(shown=(regulars, statics)), rows, moment())
        return [len(row.decode(validator.told(suffix))) for suffix in rows]

    assert told(None, None) == [2, 2]
    assert told((b"a",), (b"x",)) == [1, 0]


def test_a_marker_tells_of_a_row_without_cells_until_it_is_deleted() -> None:
    marked = row.encode([row.liveness(AT - 5)])
    validator = ConditionValidator(Payload(), {FIRST: marked}, moment())
    assert row.decode(validator.told(FIRST)) == [row.liveness(AT - 5)]
    gone = row.merge(marked, row.encode([row.row_deletion(AT, AT)]))
    assert not ConditionValidator(Payload(), {FIRST: gone}, moment()).told(FIRST)
