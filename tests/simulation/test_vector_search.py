"""A vector search returns the nearest live rows: cases from other systems' bug reports."""

import pytest

from anel.coordinator.ring_wide import reads
from anel.derived import indexes, vectors
from anel.doors.cql.statements.select import nearest
from anel.errors import NotSupported, ReadFailed
from tests.simulation.test_index_cases import Replicas, quiet  # noqa: F401 - A fixture.
from tests.simulation.test_views import refusal, shop_with

TABLE = "k int, c int, e vector<float, 2>, kind int, s int static, PRIMARY KEY (k, c)"
INDEX = (
    "CREATE INDEX ON g.x (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}"
)
NEAR = "ORDER BY e ANN OF [0, 0] LIMIT"


def on_a_line(count):
    """Return a ring whose row (c // 50, c) lies at the distance c."""
    ring = Replicas(TABLE)
    ring.run(INDEX)
    ring.run("CREATE INDEX ON g.x (kind) USING 'sai'")
    for k in range(0, count, 50):
        rows = "".join(
            f"INSERT INTO g.x (k, c, e, kind, s) VALUES ({k // 50}, {c}, [{c}, 0], {c % 97}, {k});"
            for c in range(k, min(k + 50, count))
        )
        ring.run(f"BEGIN BATCH {rows} APPLY BATCH")
    return ring


def test_a_vector_that_moved_away_does_not_keep_its_rank() -> None:
    """CASSANDRA-20086."""
    ring = on_a_line(10)
    for c in range(3):
        ring.run(f"UPDATE g.x SET e = [{100 + c}, 0] WHERE k = 0 AND c = {c}", missing=c)
    ring.run("UPDATE g.x SET e = [0, 0] WHERE k = 0 AND c = 9", missing=1)
    assert ring.find(f"k = 0 {NEAR} 3", "c") == [(9,), (3,), (4,)]


def test_deleted_rows_do_not_take_the_places_of_live_ones() -> None:
    """StarRocks 76617."""
    ring = on_a_line(120)
    ring.run("DELETE FROM g.x WHERE k = 0", missing=0)
    ring.run("DELETE FROM g.x WHERE k = 1 AND c < 98", missing=1)
    ring.run("DELETE e FROM g.x WHERE k = 1 AND c = 98", missing=2)
    ring.run("UPDATE g.x USING TTL 1 SET e = [0, 0] WHERE k = 2 AND c = 100")
    ring.world.run(1_500)
    assert ring.find(f"token(k) <= {2**63 - 1} {NEAR} 2", "c, s") == [(99, 50), (101, 100)]


def test_a_rare_condition_and_a_small_limit_lose_no_rows() -> None:
    """pgvector 600 and 850."""
    ring = on_a_line(200)
    assert ring.find(f"kind = 96 {NEAR} 1", "c") == [(96,)]
    assert ring.find(f"kind > 94 AND kind < 96 {NEAR} 5", "c") == [(95,), (192,)]
    assert ring.find(f"s = 150 {NEAR} 1 ALLOW FILTERING", "c") == [(150,)]
    assert ring.find(f"k = 2 AND c IN (120, 130, 140) {NEAR} 2", "c") == [(120,), (130,)]


def test_the_index_is_whole_after_a_restart_and_empty_after_a_truncation() -> None:
    shop = shop_with(f"CREATE TABLE g.x ({TABLE})")
    for c in range(20):
        shop.ask(f"INSERT INTO g.x (k, c, e) VALUES ({c}, {c}, [{c}, 0])")
    shop.ask("INSERT INTO g.x (k, c, e) VALUES (99, 99, [NaN, 0])")
    shop.ask(INDEX)
    assert shop.numbers_in(f"SELECT c FROM g.x {NEAR} 99") == list(range(20))
    shop.ring.crash(1)
    shop.ring.start(1)
    shop.world.run(5_000)
    assert shop.numbers_in(f"SELECT c FROM g.x {NEAR} 99", 1) == list(range(20))
    shop.ask("TRUNCATE g.x")
    shop.ask("INSERT INTO g.x (k, c, e) VALUES (1, 50, [50, 0])")
    assert shop.numbers_in(f"SELECT c FROM g.x {NEAR} 1") == [50]


@pytest.mark.parametrize("drop", ["INDEX g.x_e_idx", "TABLE g.x", "KEYSPACE g"])
def test_a_dropped_index_gives_its_memory_back(drop) -> None:
    shop = shop_with(f"CREATE TABLE g.x ({TABLE})")
    shop.ask(INDEX)
    held = shop.ring.machines[0].node.indexes._vectors
    assert shop.ring.world.run(1_000, lambda: bool(held))
    shop.ask(f"DROP {drop}")
    assert shop.ring.world.run(1_000, lambda: not held)


def test_a_search_that_would_read_too_many_rows_says_so(monkeypatch) -> None:
    monkeypatch.setattr(nearest, "VECTOR_CANDIDATES_MAX", 9)
    shop = shop_with(f"CREATE TABLE g.x ({TABLE})", INDEX)
    for c in range(20):
        shop.ask(f"INSERT INTO g.x (k, c, e) VALUES (1, {c}, [{c}, 0])")
    answer = refusal(shop, f"SELECT c FROM g.x WHERE kind = 1 {NEAR} 1 ALLOW FILTERING")
    assert "restrict the query by an indexed column" in answer.text


@pytest.mark.parametrize("is_coordinator_too", [True, False])
def test_without_numpy_the_table_works_and_a_search_names_the_extra(
    monkeypatch, is_coordinator_too
) -> None:
    shop = shop_with(f"CREATE TABLE g.x ({TABLE})", INDEX)
    monkeypatch.setattr(reads, "has_extra", lambda: False)
    for module in (indexes, nearest)[: 1 + is_coordinator_too]:
        monkeypatch.setattr(module, "has_extra", lambda: False)
    for node in range(3):
        shop.ring.crash(node)
        shop.ring.start(node)
    shop.world.run(5_000)
    shop.ask("INSERT INTO g.x (k, c, e) VALUES (1, 1, [1, 0])")
    assert shop.numbers_in("SELECT c FROM g.x") == [1]
    answer = refusal(shop, f"SELECT c FROM g.x {NEAR} 1")
    assert isinstance(answer, NotSupported if is_coordinator_too else ReadFailed)
    assert vectors.NEEDS_EXTRA in answer.text
