"""What CQL has and Anel has not."""

import pytest

from anel.doors.cql.call import VOID
from anel.errors import InvalidRequest, NotSupported
from tests.unit.doors.cql.statements.rows_node import Client


@pytest.mark.parametrize(
    ("text", "instead"),
    [
        (
            "CREATE FUNCTION f (x int) CALLED ON NULL INPUT RETURNS int LANGUAGE java AS 'x'",
            "user-defined functions .* in the application",
        ),
        ("CREATE AGGREGATE a (int) SFUNC f STYPE int", "user-defined aggregates"),
        ("CREATE TRIGGER g ON t USING 'x'", "triggers"),
        (
            "CREATE CUSTOM INDEX ON t (w) USING 'SASIIndex' WITH OPTIONS = {'analyzed': 'true'}",
            "StandardAnalyzer .* use mode CONTAINS",
        ),
    ],
)
def test_it_is_refused_with_what_to_do_instead(text: str, instead: str) -> None:
    client = Client()
    client.run("CREATE TABLE t (k int PRIMARY KEY, w text)")
    with pytest.raises(NotSupported, match=instead):
        client.run(text)


def test_a_script_that_drops_it_if_it_exists_goes_on() -> None:
    client = Client()
    assert client.run("DROP FUNCTION IF EXISTS ks.f (int, text)") is VOID
    with pytest.raises(InvalidRequest, match=r"Aggregate 'ks\.a' doesn't exist"):
        client.run("DROP AGGREGATE a")
    with pytest.raises(InvalidRequest, match="Trigger 'fired' doesn't exist"):
        client.run("DROP TRIGGER fired ON t")
