"""CQL storms in which most reads go through secondary indexes or materialized views.

::

    WHERE c = 3       rows of all partitions; the history judges every cell, present or absent
    WHERE a = 'v17'   a value that one write wrote: its row must be found, unless another write of
                      the cell began before the read ended
"""

from anel.doors.cql.call import Outcome, Rows
from anel.errors import AnelError
from anel.simulation.checkers.history import HistoryChecker, Write
from anel.simulation.checkers.inspection import stray_entries
from anel.simulation.ring import Machine
from anel.simulation.storms.cql_storm import CqlStorm
from anel.simulation.workloads.cql_clients import PARTITIONS, ROWS, Extent, decode_rows, text

INDEXES = tuple(
    f"CREATE INDEX IF NOT EXISTS ON storm.t ({column})" for column in ("c", "a", "s", "m")
)
_SELECTED = "SELECT p, c, a, b, m FROM storm.t WHERE p IS NOT NULL AND c IS NOT NULL"
VIEWS = (
    f"CREATE MATERIALIZED VIEW IF NOT EXISTS storm.by_c AS {_SELECTED} PRIMARY KEY (c, p)",
    f"CREATE MATERIALIZED VIEW IF NOT EXISTS storm.by_a AS {_SELECTED} AND a IS NOT NULL "
    "PRIMARY KEY (a, p, c)",
)


class _SearchStorm(CqlStorm):
    def _draw_write(self, latest: int) -> Write | None:
        """Choose one of the latest acknowledged writes of column a."""
        writes = self.cql.history.writes
        written = [w for w in writes if w.key.endswith(b"/a") and w.value and w.acknowledged]
        return self._random.choice(written[-latest:]) if written else None

    def _must_be_found(self, write: Write) -> bool:
        writes = self.cql.history.writes
        rivals = [w for w in writes if w.key == write.key and w.ended >= write.began]
        return rivals == [write] and not write.expires_ms and self.is_ordered()


class IndexStorm(_SearchStorm):
    """Reads through indexes; after the liveness phase, every index must match its node's rows."""

    def _created(self) -> list[str]:
        return [*super()._created(), *INDEXES]

    def look(self, machine: Machine) -> None:
        draw = self._random.random()
        if draw < 0.3:
            c = self._random.randrange(ROWS)
            self.cql.read(
                machine, f"WHERE c = {c}", Extent([(p, c) for p in range(PARTITIONS)])
            )
        elif draw >= 0.6:
            super().look(machine)
        elif write := self._draw_write(5):
            self._look_for(machine, write)

    def _look_for(self, machine: Machine, write: Write) -> None:
        value, began = text(write.value), self.world.now_ns

        def take(outcome: Outcome) -> None:
            if isinstance(outcome, AnelError):
                self.cql.failed(outcome)
                return
            assert isinstance(outcome, Rows)
            found = [text(row["a"]) for row in decode_rows(outcome)]
            if found != [value] and (found or self._must_be_found(write)):
                self.cql.complain(f"a = {value!r} found {found}, asked at {began / 1e6:.1f} ms")

        self.cql.run(machine, f"SELECT a FROM storm.t WHERE a = '{value}'", take)

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        return super().judge_history(checker) + stray_entries(self.ring)


class ViewStorm(_SearchStorm):
    """Reads views; at QUORUM they must miss no acknowledged row and show no stale row."""

    def _created(self) -> list[str]:
        return [*super()._created(), *VIEWS]

    def look(self, machine: Machine) -> None:
        draw, c = self._random.random(), self._random.randrange(ROWS)
        if draw < 0.4:
            where = f"WHERE c = {c} ORDER BY p {'DESC' if draw < 0.2 else 'ASC'}"
            rows = [(p, c) for p in range(PARTITIONS)]
            self.cql.read(machine, where, Extent(rows, table="storm.by_c"), page_size=1)
        elif draw >= 0.85:
            super().look(machine)
        elif write := self._draw_write(12):
            self._look_for(machine, write)

    def _look_for(self, machine: Machine, write: Write) -> None:
        value = text(write.value)

        def check(seen: dict[str, str | None]) -> None:
            if seen.get(write.key.decode()) != value and (seen or self._must_be_found(write)):
                self.cql.complain(f"by_a shows {seen} for {write.key!r} = {write.value!r}")

        self.cql.read(
            machine, f"WHERE a = '{value}'", Extent([], table="storm.by_a"), then=check
        )
