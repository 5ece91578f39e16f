"""WATCH notices a key that came and went, even if a purge or a flush has removed its tombstone."""

import pytest

from tests.kit.passing import HEAL_S, PassingRing
from tests.kit.redis_doors import Doors

TRANSACTION = "MULTI", "SET result 1", "EXEC"


def purge(ring: PassingRing) -> None:
    """Purge all that has been deleted so far from the first two nodes."""
    wish = ring.wish()
    for index in range(2):
        ring.node(index).purging.calm_us = 0
        ring.node(index).disk_space.wanted_purge = wish
    ring.until(lambda: ring.rows(0) == ring.rows(1) == 2)


@pytest.mark.parametrize("is_passed", [False, True], ids=["all tables", "serial tables"])
def test_exec_fails_after_a_set_and_a_del_that_were_purged(is_passed: bool) -> None:
    ring = PassingRing(heal_after_s=3 * HEAL_S)
    if is_passed:
        ring.stop(2)
        ring.purge_without(2)
        ring.ask(0, "SET gone 1")
    misled, late, other = (ring.connect(1) for _ in range(3))
    ring.ask(misled, "WATCH lock")
    ring.ask(other, "WATCH kept")
    ring.ask(0, "SET lock 1", "DEL lock")
    purge(ring)
    if not is_passed:  # While the leader still has the tombstone, EXEC sees another version.
        ring.until(lambda: ring.rows(2) == 2)
    ring.ask(misled, "WATCH another")
    ring.ask(late, "WATCH lock")
    ring.ask(other, "WATCH lock")
    assert ring.ask(misled, *TRANSACTION) is None
    assert ring.ask(late, *TRANSACTION) == ring.ask(other, *TRANSACTION) == ["OK"]
    assert ring.ask(misled, "WATCH lock", *TRANSACTION) == ["OK"]


def test_exec_fails_on_a_node_that_has_not_heard_of_the_purge() -> None:
    ring = PassingRing()
    client = ring.connect(2)
    ring.ask(client, "WATCH lock")
    ring.cut_off(2)
    ring.ask(0, "SET lock 1", "DEL lock")
    ring.purge_without(2)
    ring.heal()
    assert ring.ask(client, *TRANSACTION) is None


def test_a_long_watch_of_an_absent_key_holds_while_nothing_is_purged() -> None:
    ring = PassingRing(heal_after_s=600)
    client = ring.connect(1)
    ring.ask(client, "WATCH lock")
    ring.world.run(15_000)
    assert ring.ask(client, *TRANSACTION) == ["OK"]


@pytest.mark.parametrize("flush", ["FLUSHDB", "FLUSHALL"])
@pytest.mark.parametrize("database", [0, 1])
def test_exec_fails_after_a_set_and_a_flush(flush: str, database: int) -> None:
    ring = Doors()
    watcher = ring.connect(1, database)
    ring.ask(watcher, "WATCH lock")
    ring.ask(ring.connect(0, database), "SET lock 1", flush)
    assert ring.ask(watcher, *TRANSACTION) is None
    assert ring.ask(watcher, flush, "WATCH lock", *TRANSACTION) == ["OK"]
