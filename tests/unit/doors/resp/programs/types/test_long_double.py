"""INCRBYFLOAT's numbers: those of an x86's long double, written as Redis writes them.

Source: each line was answered by redis-server 7.0.15 on x86_64.
"""

import pytest

from anel.doors.resp.programs.types import long_double
from tests.unit.doors.resp.fake_node import FakeConnection

LINES = [
    (b"10.50", b"0.1", b"10.6"),
    (b"0.1", b"0.2", b"0.3"),
    (b"5.0e3", b"200", b"5200"),
    (b"-1", b"1", b"0"),
    (b"-0", b"-0", b"0"),
    (b"1", b"1e17", b"100000000000000001"),
    (b"123456789012345678", b"0.5", b"123456789012345678.5"),
    (b"0", b"0x1p3", b"8"),
    (b"0", b"1e-4940", b"0"),
    (b"0", b"-0.00000000000000001", b"-0.00000000000000001"),
    (b"0", b"0.000000000000000005", b"0"),
    (b"0", b"0.000000000000000015", b"0.00000000000000002"),
    (b"0", b".5", b"0.5"),
    (b"0", b"5.", b"5"),
    (b"0", b"+5", b"5"),
]
NO_FLOATS = [b"", b" 1", b"1 ", b"nan", b".", b"1e", b"0x", b"x", b"1e5000", b"1e-5000", b"1_0"]
NO_FLOATS.append(b"1e" + b"9" * 4500)


@pytest.mark.parametrize(("present", "increment", "answer"), LINES)
def test_sums_are_those_of_redis(present: bytes, increment: bytes, answer: bytes) -> None:
    client = FakeConnection()
    client.send([b"SET", b"a", present])
    assert client.send([b"INCRBYFLOAT", b"a", increment]) == b"$%d\r\n%b\r\n" % (
        len(answer),
        answer,
    )


@pytest.mark.parametrize("word", [b"1" * 4500, b"1e4500"])
def test_numbers_may_be_as_long_as_a_long_double_can_be(word: bytes) -> None:
    client = FakeConnection()
    answer = client.send([b"INCRBYFLOAT", b"a", word])
    assert answer.startswith(b"$4500\r\n")
    assert client.send([b"INCRBYFLOAT", b"a", b"1"]) == answer
    assert client.send([b"INCRBYFLOAT", b"a", b"-" + word]) == b"$1\r\n0\r\n"


@pytest.mark.parametrize("word", NO_FLOATS)
def test_what_is_no_number_is_refused(word: bytes) -> None:
    client = FakeConnection()
    refusal = b"-ERR value is not a valid float\r\n"
    assert client.send([b"INCRBYFLOAT", b"a", word]) == refusal
    client.send([b"SET", b"a", word])
    assert client.send([b"INCRBYFLOAT", b"a", b"1"]) == refusal


@pytest.mark.parametrize(
    ("present", "increment"), [(b"1e4932", b"1e4932"), (b"inf", b"1"), (b"1", b"-Infinity")]
)
def test_sums_without_end_are_refused(present: bytes, increment: bytes) -> None:
    client = FakeConnection()
    client.send([b"SET", b"a", present])
    answer = client.send([b"INCRBYFLOAT", b"a", increment])
    assert answer == b"-ERR increment would produce NaN or Infinity\r\n"


def test_a_number_is_held_in_64_binary_digits() -> None:
    exact = long_double.read(b"1" * 300)
    assert exact is not None
    assert exact.numerator.bit_length() > 64
    assert (
        exact.numerator
        >> (exact.numerator.bit_length() - 64)
        << (exact.numerator.bit_length() - 64)
        == exact.numerator
    )
    assert long_double.read(b"18446744073709551615") == 2**64 - 1
    assert long_double.read(b"18446744073709551617") == 2**64
