"""Which conditions an index covers, so that no ALLOW FILTERING is needed."""

import pytest

from anel.errors import InvalidRequest
from tests.unit.doors.cql.statements.rows_node import Client


def test_conditions_on_the_key_beside_an_index_on_a_clustering_column() -> None:
    client = Client()
    client.run("CREATE TABLE t (k int, a int, b int, c int, PRIMARY KEY (k, a, b, c))")
    client.run("CREATE INDEX ON t (c)")
    client.plan("SELECT * FROM t WHERE c = 1")
    client.plan("SELECT * FROM t WHERE k = 1 AND c = 1")
    client.plan("SELECT * FROM t WHERE k = 1 AND a = 1 AND b = 1 AND c = 1")
    with pytest.raises(InvalidRequest, match="use ALLOW FILTERING"):
        client.plan("SELECT * FROM t WHERE k = 1 AND a = 1 AND c = 1")
    client.plan("SELECT * FROM t WHERE k = 1 AND a = 1 AND c = 1 ALLOW FILTERING")
