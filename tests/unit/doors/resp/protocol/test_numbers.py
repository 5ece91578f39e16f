"""Integers and cursors: one spelling per number, bounded by 64 bits."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from anel.doors.resp.protocol.numbers import cursor_of, double_text, integer_of


@given(st.integers(-(1 << 63), (1 << 63) - 1))
def test_every_integer_is_read(number: int) -> None:
    assert integer_of(b"%d" % number) == number


@pytest.mark.parametrize(
    "word",
    [
        *(b"", b"-", b"+1", b"01", b"-0", b"1.0", b" 1", b"1 ", b"1_0", b"x", b"1" * 5000),
        *(b"9223372036854775808", b"-9223372036854775809", "\u0661".encode()),
    ],
)
def test_another_spelling_is_none(word: bytes) -> None:
    assert integer_of(word) is None


@pytest.mark.parametrize(
    ("word", "cursor"),
    [
        (b"0", 0),
        (b"", 0),
        (b"007", 7),
        (b"+7", 7),
        (b"-1", (1 << 64) - 1),
        (b"18446744073709551615", (1 << 64) - 1),
        (b"18446744073709551616", None),
        (b"1x", None),
        (b" 1", None),
        (b"-", None),
        (b"1" * 5000, None),
    ],
)
def test_cursors(word: bytes, cursor: int | None) -> None:
    assert cursor_of(word) == cursor


# From ZSCORE of redis-server 7.2.11.
@pytest.mark.parametrize(
    "text",
    [
        "0",
        "-0",
        "inf",
        "-inf",
        "3.1",
        "-0.00001",
        "1.5e-7",
        "1.234e-4",
        "1.234567891234e+5",
        "1e+20",
        "4611686018427387904",
        "9223372036854776000",
        "1234567890123456800000",
    ],
)
def test_a_double_is_written_as_in_redis(text: str) -> None:
    assert double_text(float(text)) == text.encode()
