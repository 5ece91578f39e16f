"""What Anel accepts and Cassandra refuses is answered with a warning."""

import pytest

from tests.unit.doors.cql.statements.rows_node import Client

SCHEMA = (
    "CREATE TABLE t (k int PRIMARY KEY, at timeuuid, n int, e vector<float, 2>, f vector<float, 2>)",
    "CREATE INDEX ON t (e)",
    "CREATE INDEX ON t (f) USING 'sai'",
    "CREATE TABLE c (k int PRIMARY KEY, v int) WITH COMPACT STORAGE",
)


@pytest.fixture
def client():
    client = Client()
    for text in SCHEMA:
        client.run(text)
    return client


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("SELECT dateOf(at), dateOf(at) FROM t", "the function dateof"),
        ("SELECT k FROM t WHERE e = [1, 2]", "finding equal vectors by an index"),
        (
            "SELECT k FROM t WHERE n = 1 ORDER BY f ANN OF [1, 2] LIMIT 1 ALLOW FILTERING",
            "without an index",
        ),
        ("INSERT INTO c JSON '{}'", "INSERT JSON into a COMPACT STORAGE table"),
    ],
)
def test_a_statement_keeps_its_warning(client, text, what) -> None:
    (warning,) = client.door.statement(text.encode(), "ks").warnings
    assert warning.startswith("Cassandra would refuse ")
    assert what in warning
    assert client.door.statement(b"SELECT * FROM t", "ks").warnings == ()


@pytest.mark.parametrize(
    "text",
    [
        "ALTER TABLE c DROP COMPACT STORAGE",
        "CREATE INDEX ON t (n) USING 'sai' WITH OPTIONS = {'case_sensitive': 'true'}",
    ],
)
def test_a_change_of_the_schema_warns_when_it_is_made(client, text) -> None:
    client.run(text)
    (warning,) = client.warnings
    assert warning.startswith("Cassandra would refuse ")
