"""Numbers as arithmetic has them: Java's casts and overflow, exact decimals, short floats."""

import math
import struct
from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from anel.data.types.identity import uuid_text
from anel.data.types.json_text import parse_json
from anel.data.types.real import DecimalType, RealType
from anel.data.types.scalars import SCALARS
from anel.data.types.text import quoted
from anel.data.types.whole import VarintType, WholeType, saturated, varint_bytes
from anel.errors import InvalidRequest

INT = WholeType("int", 4, "Int32Type", "int")
FLOAT = RealType("float", struct.Struct(">f"), "FloatType")
DECIMAL = DecimalType()


@given(st.integers())
def test_a_varint_is_as_short_as_it_can_be(number: int) -> None:
    data = varint_bytes(number)
    assert int.from_bytes(data, "big", signed=True) == number
    assert len(data) == 1 or int.from_bytes(data[1:], "big", signed=True) != number


@given(st.integers(-(1 << 40), 1 << 40))
def test_a_whole_number_loses_the_bits_that_do_not_fit(number: int) -> None:
    kept = INT.to_number(INT.from_number(number))
    assert (kept - number) % (1 << 32) == 0


@pytest.mark.parametrize(
    ("number", "kept"),
    [(math.nan, 0), (math.inf, 127), (-math.inf, -128), (1e9, 127), (-1.9, -1), (3.9, 3)],
)
def test_a_float_keeps_to_the_ends(number: float, kept: int) -> None:
    assert saturated(number, 128) == kept


@given(st.floats(width=32, allow_nan=False))
def test_a_float_is_written_so_that_it_reads_back(number: float) -> None:
    value = FLOAT.from_number(number)
    assert FLOAT.from_text(FLOAT.literal(value)) == value


@given(st.decimals(allow_nan=False, allow_infinity=False, places=20) | st.just(Decimal("1E+9")))
def test_a_decimal_keeps_its_digits_and_its_scale(number: Decimal) -> None:
    value = DECIMAL.from_number(number)
    assert DECIMAL.to_number(value).as_tuple() == (number or number.copy_abs()).as_tuple()
    assert DECIMAL.from_text(DECIMAL.literal(value)) == value


def test_what_no_whole_number_or_decimal_can_hold_is_refused() -> None:
    for number in (math.nan, math.inf, Decimal("1E+2000000000")):
        with pytest.raises(InvalidRequest):
            VarintType().from_number(number)
    for number in (math.nan, Decimal("1E+9999999999")):
        with pytest.raises(InvalidRequest):
            DECIMAL.from_number(number)


def test_text_is_quoted_and_a_uuid_hyphenated() -> None:
    assert quoted("it's") == "'it''s'"
    assert uuid_text(bytes(range(16))) == "00010203-0405-0607-0809-0a0b0c0d0e0f"


@pytest.mark.parametrize("text", ["10e2147483647", "-1000e2147483648", "10e-2147483647"])
def test_a_decimal_with_an_extreme_scale_comes_back_from_its_key(text: str) -> None:
    value, _ = DECIMAL.from_sort_key(DECIMAL.sort_key(DECIMAL.from_text(text)), 0)
    assert DECIMAL.to_number(value) == Decimal(text)


@pytest.mark.parametrize("name", SCALARS)
def test_an_extreme_number_in_json_is_refused_or_can_be_read(name: str) -> None:
    type_, nines = SCALARS[name], "9" * 5_000
    for number in nines, "-" + nines, nines + ".5", "1e9999999999", "1e-9999999999", "1e400":
        for text in number, f'"{number}"', f'"{number}d"', f'{{"a": [{number}]}}':
            try:
                value = type_.from_json(parse_json(text))
            except InvalidRequest:
                continue
            type_.check(value)
            type_.to_json(value)
