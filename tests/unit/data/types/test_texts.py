"""Values as text: constants, JSON, CAST AS text; and what is refused, in Cassandra's words."""

import pytest

from anel.data.schema.schema import UserType
from anel.data.types.cql_type import Json
from anel.data.types.json_text import key_of_name, name_of_key, parse_json
from anel.data.types.number import java_real
from anel.data.types.parse import parse_type
from anel.errors import InvalidRequest
from anel.limits import CQL_NUMBER_DIGITS_MAX

HOME = UserType("k", "home", (("street", "text"), ("Number", "int")))


def find(name: str) -> UserType | None:
    return HOME if name == "home" else None


@pytest.mark.parametrize(
    ("name", "text", "shown"),
    [
        ("int", "+5", "5"),
        ("varint", "9" * 5000, "9" * 5000),
        ("decimal", "1.50", "1.50"),
        ("decimal", "-.5e2", "-5E+1"),
        ("float", "16777217", "1.6777216E7"),
        ("float", "0.1", "0.1"),
        ("double", "1e7", "1.0E7"),
        ("double", "-Infinity", "-Infinity"),
        ("boolean", "TRUE", "true"),
        ("inet", "::1", "0:0:0:0:0:0:0:1"),
        ("inet", "::ffff:10.0.0.1", "10.0.0.1"),
        ("inet", "::FFFF:a00:1", "10.0.0.1"),
        ("inet", "::10.0.0.1", "0:0:0:0:0:0:a00:1"),
        ("timestamp", "2011-02-03", "2011-02-03T00:00:00.000Z"),
        ("timestamp", "2011-02-03 04:05+0130", "2011-02-03T02:35:00.000Z"),
        ("timestamp", "2011-02-03T04:05:06.7Z", "2011-02-03T04:05:06.700Z"),
        ("timestamp", "2011-02-30", "2011-02-28T00:00:00.000Z"),
        ("timestamp", "2011-02-03 04:05 PST", "2011-02-03T12:05:00.000Z"),
        ("timestamp", "2011-02-03+01:00", "2011-02-02T23:00:00.000Z"),
        ("timestamp", "2011-02-03T04:05:06.1234567Z", "2011-02-03T04:05:06.123Z"),
        ("timestamp", "99999999999999999", "+3170843-11-07T09:46:39.999Z"),
        ("timestamp", "-1", "1969-12-31T23:59:59.999Z"),
        ("date", "2014-01-01", "2014-01-01"),
        ("date", "2147483648", "1970-01-01"),
        ("date", "-5877641-06-23", "-5877641-06-23"),
        ("time", "8:12:54", "08:12:54.000000000"),
        ("duration", "1h30m", "1h30m"),
        ("duration", "P1Y2M10DT2H30M5S", "1y2mo10d2h30m5s"),
        ("duration", "P3W", "21d"),
        ("duration", "P0000-10-11T12:13:14", "10mo11d12h13m14s"),
        ("duration", "-2us", "-2us"),
    ],
)
def test_a_constant_gives_a_value_and_its_text(name: str, text: str, shown: str) -> None:
    type_ = parse_type(name)
    value = type_.from_text(text)
    type_.check(value)
    assert type_.to_text(value) == shown


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("int", "2147483648", "Unable to make int from '2147483648'"),
        ("int", "\u0661", "Unable to make int from '\u0661'"),
        ("tinyint", "1_0", "Unable to make byte from '1_0'"),
        ("varint", "0x1", "unable to make int from '0x1'"),
        ("varint", "9" * (CQL_NUMBER_DIGITS_MAX + 1), "unable to make int from '9999"),
        ("decimal", "NaN", "unable to make BigDecimal from 'NaN'"),
        ("decimal", "1E+9999999999", "out of a decimal's range"),
        ("double", "1..5", "Unable to make double from '1..5'"),
        ("boolean", "yes", "Unable to make boolean from 'yes'"),
        ("ascii", "é", "Invalid ASCII character in string literal: é"),
        ("blob", "0xabc", "cannot parse 'abc' as hex bytes"),
        ("uuid", "62c36092", "Unable to make UUID from '62c36092'"),
        (
            "timeuuid",
            "62c36092-82a1-4a00-93d1-46196ee77204",
            "TimeUUID supports only version 1 UUIDs",
        ),
        ("inet", "localhost", "Unable to make inet address from 'localhost'"),
        ("timestamp", "2011-02-32", "Unable to parse a date/time from '2011-02-32'"),
        ("timestamp", "2011-2-3", "Unable to parse a date/time from '2011-2-3'"),
        ("timestamp", "10000-01-01", "Unable to parse a date/time from '10000-01-01'"),
        ("timestamp", "2011-02-03 04:05 IST", "Unable to parse a date/time from"),
        ("date", "2011-02-30", "Unable to coerce '2011-02-30' to a formatted date (long)"),
        ("timestamp", "9" * 19 + "9", "Unable to make long (for date) from:"),
        ("date", "2011-13-01", "Unable to coerce '2011-13-01' to a formatted date (long)"),
        (
            "time",
            "24:00:00",
            "(TimeType) Unable to coerce '24:00:00' to a formatted time (long)",
        ),
        ("duration", "1d1y", "Invalid duration. The days should be after years"),
        ("duration", "1d1d", "Invalid duration. The days are specified multiple times"),
        ("duration", "abc", "Unable to convert 'abc' to a duration"),
        (
            "duration",
            "2147483648d",
            "The total number of days must be less or equal to 2147483647",
        ),
    ],
)
def test_a_constant_that_is_no_value_is_refused(name: str, text: str, message: str) -> None:
    with pytest.raises(InvalidRequest) as refused:
        parse_type(name).from_text(text)
    assert message in refused.value.text


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("int", b"abc", "Expected 4 or 0 byte int (3)"),
        ("bigint", b"abc", "Expected 8 or 0 byte long (3)"),
        ("smallint", b"", "Expected 2 bytes for a smallint (0)"),
        ("tinyint", b"", "Expected 1 byte for a tinyint (0)"),
        ("float", b"a", "Expected 4 or 0 byte value for a float (1)"),
        ("decimal", b"abc", "Expected 0 or at least 4 bytes (3)"),
        ("varint", b"a" * 5000, "A varint of 5000 bytes is too long"),
        ("boolean", b"ab", "Expected 1 or 0 byte value (2)"),
        ("text", b"\xff", "String didn't validate."),
        ("ascii", b"\xff", "Invalid byte for ascii: -1"),
        ("uuid", b"a", "UUID should be 16 or 0 bytes (1)"),
        ("timeuuid", bytes(16), "Invalid version for TimeUUID type."),
        ("inet", b"abc", "Expected 4 or 16 byte inetaddress; got 616263"),
        ("timestamp", b"a", "Expected 8 or 0 byte long for date (1)"),
        ("date", b"", "Expected 4 byte long for date (0)"),
        ("time", b"", "Expected 8 byte long for time (0)"),
        ("duration", b"ab", "Expected at least 3 bytes for a duration (2)"),
        ("duration", b"\x02\x01\x01", "must be all of the same sign (1, -1, -1)"),
        ("list<int>", b"\0\0\0\x01", "Not enough bytes to read a list"),
        ("list<int>", b"\0\0\0\x01\xff\xff\xff\xff", "Null value read when not allowed"),
        ("set<int>", b"\0\0\0\0\0", "Unexpected extraneous bytes after set value"),
        ("map<int, int>", b"\xff\xff\xff\xff", "The data cannot be deserialized as a map"),
        ("tuple<int, int>", b"\0\0\0\x04\0", "Not enough bytes to read 0th component"),
        (
            "tuple<int>",
            b"\xff" * 8,
            "Expected 1 value for frozen<tuple<int>> column, but got more",
        ),
        ("vector<float, 2>", b"", "Invalid empty vector value"),
        ("vector<float, 2>", b"abcd", "Not enough bytes to read a vector<float, 2>"),
        (
            "vector<text, 1>",
            b"\x01ab",
            "Unexpected 1 extraneous bytes after vector<text, 1> value",
        ),
    ],
)
def test_bytes_that_are_no_value_are_refused(name: str, value: bytes, message: str) -> None:
    with pytest.raises(InvalidRequest) as refused:
        parse_type(name).check(value)
    assert message in refused.value.text


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("int", "5", "5"),
        ("bigint", 5, "5"),
        ("double", 5, "5.0"),
        ("double", "1.5", "1.5"),
        ("float", "NaN", "null"),
        ("timestamp", 0, '"1970-01-01 00:00:00.000Z"'),
        ("text", 'a"\né', '"a\\"\\né"'),
        ("boolean", "true", "true"),
        ("list<int>", "[1, 2]", "[1, 2]"),
        ("set<text>", ["b", "a", "b"], '["a", "b"]'),
        ("map<int, text>", {"2": "b", "1": "a"}, '{"1": "a", "2": "b"}'),
        ("map<frozen<list<int>>, int>", {"[1, 2]": 3}, '{"[1, 2]": 3}'),
        ("frozen<home>", {"street": "a"}, '{"street": "a", "\\"Number\\"": null}'),
        ("frozen<home>", {"STREET": "a", '"Number"': 1}, '{"street": "a", "\\"Number\\"": 1}'),
        ("tuple<int, text>", [1, None], "[1, null]"),
        ("vector<float, 2>", [1, 2.5], "[1.0, 2.5]"),
    ],
)
def test_json_gives_a_value_and_is_written_as_cassandra_does(
    name: str, value: Json, shown: str
) -> None:
    type_ = parse_type(name, find)
    found = type_.from_json(value)
    type_.check(found)
    assert type_.to_json(found) == shown


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("int", True, "Expected an int value, but got a Boolean: true"),
        ("int", 1 << 40, "Expected an int value, but got a Long: 1099511627776"),
        ("tinyint", 300, "Unable to make byte from '300'"),
        ("ascii", 5, "Expected an ascii string, but got a Integer: 5"),
        ("bigint", [], "Expected a bigint value, but got a ArrayList: []"),
        ("varint", True, "Value 'true' is not a valid representation of a varint value"),
        ("double", {}, "Expected a double value, but got a LinkedHashMap: {}"),
        ("decimal", [], "Value '[]' is not a valid representation of a decimal value"),
        ("text", 5, "Expected a UTF-8 string, but got a Integer: 5"),
        ("blob", "ab", "String representation of blob is missing 0x prefix"),
        ("uuid", 5, "Expected a string representation of a uuid, but got a Integer: 5"),
        ("list<int>", 5, "Expected a list, but got a Integer: 5"),
        ("list<int>", [None], "Invalid null element in list"),
        ("set<int>", {"a": 1}, "Expected a list (representing a set), but got a LinkedHashMap"),
        ("map<int, int>", [], "Expected a map, but got a ArrayList: []"),
        ("map<int, int>", {"1": None}, "Invalid null value in map"),
        ("frozen<home>", {"a": 1}, "Unknown field 'a' in value of user defined type home"),
        ("tuple<int>", [1, 2], "Tuple contains extra items (expected 1): [1, 2]"),
        ("tuple<int, int>", [1], "Tuple is missing items (expected 2): [1]"),
        ("vector<int, 2>", [1], "List had incorrect size: expected 2 but given 1; [1]"),
        ("vector<int, 1>", [None], "Invalid null element in list"),
    ],
)
def test_json_that_is_no_value_is_refused(name: str, value: Json, message: str) -> None:
    with pytest.raises(InvalidRequest) as refused:
        parse_type(name, find).from_json(value)
    assert message in refused.value.text


@pytest.mark.parametrize("text", ["{", "NaN", "[" * 100_000, "1" * (CQL_NUMBER_DIGITS_MAX + 1)])
def test_text_that_is_no_json_is_refused(text: str) -> None:
    with pytest.raises(InvalidRequest, match="Could not decode JSON string"):
        parse_json(text)


def test_names_in_json_are_lower_case_unless_quoted_in_themselves() -> None:
    assert name_of_key("Name") == "name"
    assert name_of_key('"Name"') == "Name"
    assert key_of_name("Name") == '"\\"Name\\""'
    assert key_of_name("name") == '"name"'


@pytest.mark.parametrize(
    ("shortest", "java"),
    [("0.0", "0.0"), ("0.001", "0.001"), ("0.0001", "1.0E-4"), ("9999999.0", "9999999.0"),
     ("10000000.0", "1.0E7"), ("-0.0", "-0.0"), ("5e-324", "5.0E-324"), ("nan", "NaN")],
)  # fmt: skip
def test_numbers_with_a_fraction_look_as_in_java(shortest: str, java: str) -> None:
    assert java_real(shortest) == java


@pytest.mark.parametrize("name", ["int", "uuid", "text", "timestamp", "decimal", "double"])
def test_the_empty_value_has_a_text_and_json(name: str) -> None:
    type_ = parse_type(name)
    type_.check(b"")
    assert type_.from_text("") == b""
    assert type_.to_text(b"") == ""
    assert type_.to_json(b"") == '""'


def test_equal_sets_become_equal_bytes_also_within_other_values() -> None:
    type_ = parse_type("frozen<map<int, frozen<set<int>>>>")
    numbers = [number.to_bytes(4, "big") for number in (2, 1, 2)]
    size = (4).to_bytes(4, "big")
    mixed = (3).to_bytes(4, "big") + b"".join(size + number for number in numbers)
    value = b"\0\0\0\x01" + size + numbers[0] + len(mixed).to_bytes(4, "big") + mixed
    type_.check(value)
    assert type_.literal(type_.canonical(value)) == "{2: {1, 2}}"
    assert type_.sort_key(value) == type_.sort_key(type_.canonical(value))


def test_a_tuple_stays_as_short_as_it_came() -> None:
    type_ = parse_type("tuple<int, int>")
    short = b"\0\0\0\x04\0\0\0\x01"
    assert type_.canonical(short) == short
    assert type_.sort_key(short) == type_.sort_key(short + b"\xff" * 4)


def test_a_tuple_is_read_from_a_text_with_colons() -> None:
    pair = parse_type("tuple<int, text>")
    assert pair.literal(pair.from_text(r"1:1\:1")) == "(1, '1:1')"
    assert pair.literal(pair.from_text(r"@:\@")) == "(null, '@')"
    assert pair.literal(pair.from_text("7")) == "(7, null)"
    assert pair.from_text("") == b""
    with pytest.raises(InvalidRequest, match="expects 2 but got 3"):
        pair.from_text("1:2:3")
