"""DynamoDB's values: canonical forms, limits and sizes."""

from decimal import Decimal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from anel.doors.aws.dynamodb import numbers
from anel.doors.aws.dynamodb.keys import KeyAttribute
from anel.doors.aws.dynamodb.values import item_size, parse_item, parse_value
from anel.doors.aws.errors import SerializationError, ValidationError

NUMBERS = st.builds(
    "{}E{}".format, st.integers(-(10**38) + 1, 10**38 - 1), st.integers(-130, 88)
).map(numbers.canonical)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("-0.00", "0"),
        ("+01.50", "1.5"),
        ("1.", "1"),
        (".5e1", "5"),
        ("1E-130", "0." + "0" * 129 + "1"),
        ("9" * 38 + "E88", "9" * 38 + "0" * 88),
        ("1" + "0" * 50, "1" + "0" * 50),
    ],
)
def test_a_number_has_one_spelling(text, expected):
    assert numbers.canonical(text) == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("1E126", "Number overflow"),
        ("9E-131", "Number underflow"),
        ("1" * 39, "more than 38 significant digits"),
        *(
            (text, "cannot be converted")
            for text in ("", " 1", "NaN", "1_0", "\u0661", "1E" + "9" * 30)
        ),
    ],
)
def test_a_number_that_cannot_be_stored_is_refused(text, message):
    with pytest.raises(ValidationError, match=message):
        numbers.canonical(text)


def test_arithmetic_is_exact_or_refused():
    assert numbers.subtract("0.7", "0.6") == "0.1"
    assert numbers.subtract("9" * 38, "1") == "9" * 37 + "8"
    with pytest.raises(ValidationError, match="38 significant digits"):
        numbers.add("9" * 38, "0.1")


@settings(derandomize=True, deadline=None)
@given(NUMBERS, NUMBERS)
def test_the_keys_of_numbers_sort_as_the_numbers_do_and_none_starts_another(one, other):
    key, other_key = (KeyAttribute("n", "N").sort_key({"N": text}) for text in (one, other))
    assert (key < other_key) == (Decimal(one) < Decimal(other))
    assert other_key.startswith(key) == (one == other)


@pytest.mark.parametrize(
    ("value", "size_bytes"),
    [
        ({"S": "é"}, 2),
        ({"B": "AAE="}, 2),
        ({"N": "0"}, 1),
        ({"N": "1200"}, 2),
        ({"N": "120"}, 3),
        ({"N": "-1.5"}, 4),
        ({"SS": ["a", "bc"]}, 3),
        ({"L": [{"NULL": True}]}, 5),
        ({"M": {"ab": {"BOOL": False}}}, 7),
    ],
)
def test_sizes_are_counted_as_at_aws(value, size_bytes):
    assert item_size(parse_item({"name": value})) == 4 + size_bytes


def test_values_nest_32_levels_deep_and_no_deeper():
    value = {"S": "leaf"}
    for _ in range(31):
        value = {"L": [value]}
    assert parse_value(value) == value
    with pytest.raises(ValidationError, match="Nesting Levels"):
        parse_value({"M": {"a": value}})


@pytest.mark.parametrize(
    ("value", "error", "message"),
    [
        ({}, ValidationError, "AttributeValue is empty"),
        ({"S": "a", "N": "1"}, ValidationError, "more than one datatypes"),
        ({"NULL": False}, ValidationError, "must have the value of true"),
        ({"NS": ["1", "1.0"]}, ValidationError, "contains duplicates"),
        ({"N": 1}, SerializationError, "NUMBER_VALUE cannot be converted to String"),
        ({"B": "é==="}, SerializationError, "Base64"),
    ],
)
def test_a_malformed_value_is_refused(value, error, message):
    with pytest.raises(error, match=message):
        parse_value(value)
