"""One partition in memory, on which a test runs an evaluator without any node."""

from anel.data import row
from anel.derived.due_index import by_due_cell, time_in
from anel.programs.program import Moment
from anel.programs.rows import Rows


class Partition:
    """Raw rows by suffix, and a wall clock that the test moves."""

    def __init__(self, evaluate):
        self.evaluate = evaluate
        self.rows = {}
        self.now_ms = 1_700_000_000_000
        self.writes = 0  # Programs that changed a row.
        self._timestamp = self.now_ms * 1000

    def run(self, payload):
        """Evaluate a program, apply its records, and return its answer."""
        self._timestamp += 1
        moment = Moment(self._timestamp, self.now_ms, 0)
        answer, records, *_ = self.evaluate(payload, _View(self.rows), moment)
        for suffix, raw in records:
            self.rows[suffix] = (
                row.merge(self.rows[suffix], raw) if suffix in self.rows else raw
            )
        self.writes += bool(records)
        return answer

    def live(self):
        """List the suffixes of the rows that exist."""
        return [
            suffix
            for suffix, raw in sorted(self.rows.items())
            if row.live(row.decode(raw), self.now_ms).exists
        ]

    def due(self):
        """Return the due time of each row that has one."""
        keys = {suffix: by_due_cell(suffix, raw) for suffix, raw in self.rows.items()}
        return {suffix: time_in(key) for suffix, key in keys.items() if key}


class _View(Rows):
    def __init__(self, stored):
        super().__init__({})
        self._stored = stored

    def _read(self, suffix):
        return self._stored.get(suffix, b"")

    def _scan(self, start, end, backward, bytes_max):
        found = (each for each in self._stored.items() if start <= each[0] < end)
        return iter(sorted(found, reverse=backward))
