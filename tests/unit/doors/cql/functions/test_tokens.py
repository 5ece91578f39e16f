"""token(): a partition key's token, and what is no key of the table."""

import pytest

from anel.doors.cql.functions.function import Argument, Literal
from anel.doors.cql.functions.tokens import token_function
from anel.errors import InvalidRequest
from tests.unit.doors.cql.functions.calls import run
from tests.unit.doors.cql.statements.writing_bench import WritingBench

BENCH = WritingBench(
    "CREATE TABLE shop.one (k int PRIMARY KEY)",
    "CREATE TABLE shop.two (a int, b text, PRIMARY KEY ((a, b)))",
    "CREATE TABLE shop.texts (k text PRIMARY KEY)",
)


@pytest.mark.parametrize(
    ("table", "key", "token"),
    [
        ("one", ["1"], "-4069959284402364209"),
        ("two", ["1", "a"], "6516349416904725244"),
        ("two", ["1", None], None),
        ("texts", [""], "-9223372036854775808"),
    ],
)
def test_a_token_is_that_of_cassandra(
    table: str, key: list[str | None], token: str | None
) -> None:
    function = token_function(BENCH.door.shape("shop", table), (None,) * len(key), ["?"] * 2)
    assert run(function, key) == token


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (
            (Literal("string", "a"),),
            "'a' cannot be passed as argument 0 of function system.tok",
        ),
        ((), "system.token: 1 required but 0 provided"),
    ],
)
def test_what_is_no_key_has_no_token(arguments: tuple[Argument, ...], message: str) -> None:
    with pytest.raises(InvalidRequest) as refused:
        token_function(BENCH.door.shape("shop", "one"), arguments, ["'a'"])
    assert message in refused.value.text
