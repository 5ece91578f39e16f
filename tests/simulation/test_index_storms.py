"""No read by an index misses an acknowledged row or shows one that matches no more, in any storm.

The clients of `cql_storm` write, delete and let expire while nodes crash, links fail, rows are
purged and the ring changes. Here half of their reads go through indexes:

    WHERE c = 3       rows of all partitions: the history judges all that is seen of them
    WHERE a = 'v17'   a value that one write wrote: its row is found, unless another write of the
                      cell was begun before the read ended

After the calm every index has just the entries that follow from the rows beside it.

`ANEL_SEED=7 pytest tests/simulation/test_index_storms.py` plays one seed of each kind.
"""

import logging
import os
from collections.abc import Callable, Iterator
from random import Random

import pytest

from anel.coordinator import index_page
from anel.doors.cql.call import Outcome, Rows
from anel.errors import AnelError
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.ring import Machine
from anel.simulation.script import Script, draw_script, with_changes, with_purges
from anel.simulation.scripted import scripted
from anel.simulation.storms import cql_storm
from anel.simulation.storms.cql_storm import CqlStorm
from anel.simulation.workloads.cql_clients import PARTITIONS, ROWS, Extent, decode_rows, text
from tests.simulation.test_index_gaps import strays

SEEDS = 2  # Of each kind.
CAUGHT_BY = 3  # In so many a planted bug is noticed.
INDEXES = tuple(
    f"CREATE INDEX IF NOT EXISTS ON storm.t ({column})" for column in ("c", "a", "s", "m")
)
KINDS: dict[str, Callable[[int], Script]] = {
    "plain": lambda seed: draw_script(seed, cql=True),
    "purged": lambda seed: with_purges(draw_script(seed, cql=True)),
    "changing": lambda seed: with_changes(draw_script(seed, cql=True)),
}


def by_value(storm: CqlStorm, machine: Machine, random: Random) -> None:
    """Look for a value that was written lately."""
    history, world = storm.cql.history, storm.world
    written = [
        w for w in history.writes if w.key.endswith(b"/a") and w.value and w.acknowledged
    ]
    if not written:
        return
    write = random.choice(written[-5:])
    value, began = text(write.value), world.now_ns

    def take(outcome: Outcome) -> None:
        if isinstance(outcome, AnelError):
            storm.cql.failed(outcome)
            return
        assert isinstance(outcome, Rows)
        found = [text(row["a"]) for row in decode_rows(outcome)]
        if found not in ([], [value]):
            storm.cql.complain(f"a = {value!r} found {found}")
        rivals = [w for w in history.writes if w.key == write.key and w.ended >= write.began]
        if not found and rivals == [write] and not write.expires_ms and storm.is_ordered():
            storm.cql.complain(f"a = {value!r} found nothing, asked at {began / 1e6:.1f} ms")

    storm.cql.run(machine, f"SELECT a FROM storm.t WHERE a = '{value}'", take)


@pytest.fixture(autouse=True)
def indexed(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Have every storm of CQL clients make indexes, and read by them."""
    look, judge = CqlStorm.look, CqlStorm.judge_history

    def look_by_index(self: CqlStorm, machine: Machine) -> None:
        draw = self._random.random()
        if draw < 0.3:
            c = self._random.randrange(ROWS)
            self.cql.read(
                machine, f"WHERE c = {c}", Extent([(p, c) for p in range(PARTITIONS)])
            )
        elif draw < 0.6:
            by_value(self, machine, self._random)
        else:
            look(self, machine)

    def judge_indexes(self: CqlStorm, checker: HistoryChecker) -> list[str]:
        return judge(self, checker) + strays(self.ring)

    monkeypatch.setattr(cql_storm, "CREATE", (*cql_storm.CREATE, *INDEXES))
    monkeypatch.setattr(CqlStorm, "look", look_by_index)
    monkeypatch.setattr(CqlStorm, "judge_history", judge_indexes)
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def complaints(kind: str, seed: int) -> list[str]:
    return scripted(KINDS[kind](seed)).run().complaints


@pytest.mark.parametrize("kind", KINDS)
def test_indexes_keep_every_promise_in_a_storm(kind: str) -> None:
    chosen = os.environ.get("ANEL_SEED")
    for seed in [int(chosen)] if chosen else range(SEEDS):
        assert complaints(kind, seed) == [], f"seed {seed}"


def test_leaving_out_rows_on_which_replicas_differ_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def start(self: index_page.SideBySide) -> None:
        self._done(self._pages)

    monkeypatch.setattr(index_page.SideBySide, "start", start)
    assert any(complaints("plain", seed) for seed in range(CAUGHT_BY))
