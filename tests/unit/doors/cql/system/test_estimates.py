"""The size estimates of all nodes together cover the ring, and come close to the truth."""

import pytest

from anel.data.token import TOKEN_MIN
from anel.derived.table_size import size_of
from anel.simulation.workloads.cql_clients import decode_rows
from tests.kit.shop import Shop

KEYSPACE = (
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}"
)


def filled(partitions, rows):
    shop = Shop()
    shop.ask(KEYSPACE)
    shop.ask("CREATE TABLE k.t (p int, c int, v text, PRIMARY KEY (p, c))")
    for p in range(partitions):
        inserts = "".join(
            f"INSERT INTO k.t (p, c, v) VALUES ({p}, {c}, '{'x' * 1000}');" for c in range(rows)
        )
        shop.ask(f"BEGIN BATCH {inserts} APPLY BATCH")
    return shop


@pytest.mark.parametrize(("partitions", "rows"), [(300, 1), (20, 15)])
def test_estimates_are_close_to_what_was_written(partitions, rows) -> None:
    shop = filled(partitions, rows)
    for table in ("size_estimates WHERE", "table_estimates WHERE range_type = 'primary' AND"):
        query = f"SELECT * FROM system.{table} keyspace_name = 'k' AND table_name = 't'"
        found = [row for node in range(3) for row in decode_rows(shop.ask(query, node))]
        counts = [int.from_bytes(row["partitions_count"]) for row in found]
        assert sum(counts) == pytest.approx(partitions, rel=0.1)
        sizes = [int.from_bytes(row["mean_partition_size"]) for row in found]
        assert max(sizes) == pytest.approx(rows * 1000, rel=0.2)
        ranges = sorted((int(row["range_start"]), int(row["range_end"])) for row in found)
        starts, ends = zip(*ranges, strict=True)
        assert (*starts[1:], TOKEN_MIN) == ends


def test_an_empty_table_has_no_partitions() -> None:
    shop = filled(0, 0)
    node = shop.ring.machines[0].node
    assert not size_of(node.store, node.schema.table("k", "t").id).records_by_leaf
    query = "SELECT sum(partitions_count) FROM system.size_estimates WHERE keyspace_name = 'k'"
    assert shop.numbers_in(query) == [0]
