"""WATCH notices a key that came and went, even if a purge or a flush has removed its tombstone."""

from functools import partial

import pytest

from anel.programs.program import Language
from anel.simulation.workloads.redis_logs import DAWDLE
from tests.kit.passing import HEAL_S, PassingRing
from tests.kit.redis_doors import Doors, SpreadDoors

TRANSACTION = "MULTI", "SET result 1", "EXEC"


def purge(ring: PassingRing) -> None:
    """Purge all that has been deleted so far from the first two nodes."""
    wish = ring.wish()
    for index in range(2):
        ring.node(index).purging.settle_us = 0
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
    ring.until(lambda: ring.rows(0) == ring.rows(1) == 3)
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


def test_exec_fails_if_a_purge_overtakes_it() -> None:
    ring = PassingRing(heal_after_s=3 * HEAL_S)
    watcher = ring.connect(1)
    ring.ask(watcher, "WATCH lock")
    ring.ask(0, "SET lock 1", "DEL lock")
    gate = ring.hold(1, Language.RESP)
    late = ring.begin(watcher, "MULTI", "GET lock", "EXEC")
    purge(ring)
    ring.until(lambda: ring.rows(2) == 2)
    ((table, request),) = gate.held  # A busy leader extends a deadline in the same way.
    gate.send(table, request._replace(deadline_ns=2 * ring.node(1).env.now_ns()))
    assert late.reply() is None


def test_a_long_watch_of_an_absent_key_holds_while_nothing_is_purged() -> None:
    ring = PassingRing(heal_after_s=600)
    client = ring.connect(1)
    ring.ask(client, "WATCH lock")
    ring.world.run(15_000)
    assert ring.ask(client, *TRANSACTION) == ["OK"]


@pytest.mark.parametrize("flush", ["FLUSHDB", "FLUSHALL"])
@pytest.mark.parametrize("database", [0, 1])
def test_exec_fails_after_a_set_and_a_flush(flush: str, database: int) -> None:
    ring = SpreadDoors()
    watcher = ring.connect(1, database)
    ring.ask(watcher, "WATCH lock")
    ring.ask(ring.connect(0, database), "SET lock 1", flush)
    assert ring.ask(watcher, *TRANSACTION) is None
    assert ring.ask(watcher, flush, "WATCH lock", *TRANSACTION) == ["OK"]


one_group = Doors
WAYS = {
    "one tag": (SpreadDoors, Language.RESP, "SET {lock}x 1"),
    "a read": (SpreadDoors, Language.RESP, "GET {lock}x"),
    "one copy": (partial(SpreadDoors, copies=1), Language.RESP, "SET {lock}x 1"),
    "one group": (one_group, Language.RESP_ACROSS_TAGS, "SET x 1"),
    "locks": (SpreadDoors, Language.TRANSACTION, "SET x 1"),
    "reads of two tags": (SpreadDoors, Language.TRANSACTION, "GET x"),
    "across tags": (SpreadDoors, Language.TRANSACTION, "MSETNX x 1 y 1"),
}


@pytest.mark.parametrize(("open_ring", "language", "command"), WAYS.values(), ids=list(WAYS))
def test_exec_fails_if_a_flush_overtakes_it(open_ring, language, command) -> None:
    ring = open_ring()
    watcher = ring.connect(1)
    ring.ask(watcher, "WATCH lock")
    ring.ask(0, "SET lock 1")
    gate = ring.hold(1, language)
    late = ring.begin(watcher, "MULTI", command, "EXEC")
    assert gate.held
    assert ring.ask(0, "FLUSHALL") == "OK"
    gate.open()
    assert late.reply() is None
    assert ring.ask(0, "EXISTS {lock}x x y") == "0"
    assert ring.ask(watcher, "WATCH lock", "MULTI", command, "EXEC") is not None


@pytest.mark.parametrize(
    ("open_ring", "log"), [(SpreadDoors, "list{lock}"), (one_group, "list0")]
)
def test_exec_fails_if_a_flush_overtakes_its_script(open_ring, log) -> None:
    """The script's check finds no row again, but a long program may have passed it and set one."""
    ring = open_ring()
    watcher = ring.connect(1)
    ring.ask(watcher, "WATCH lock")
    late = ring.begin(watcher, "MULTI", ["EVAL", DAWDLE, 2, log, log, 1, 900], "EXEC")
    assert ring.ask(0, "FLUSHALL") == "OK"
    assert late.reply() is None


def test_a_watch_just_after_a_purge_holds_even_if_timestamps_lead_the_clocks() -> None:
    ring = PassingRing()
    clock = ring.node(0).replica.bounds.clock
    clock.advance_to(clock.now() + 3_600_000_000)
    bounds = [ring.node(index).replica.bounds for index in range(3)]
    wish = ring.wish()
    for index in range(3):
        ring.node(index).purging.settle_us = 0
        ring.node(index).disk_space.wanted_purge = wish
    ring.until(lambda: all(each.fence > each.purged for each in bounds))
    assert ring.ask(1, "WATCH lock", *TRANSACTION) == ["OK"]
