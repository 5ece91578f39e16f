"""Reads and writes the progress of restores in the ring (`anel.backup.runs`).

A run's row lists all its tables. The object that it has claimed changes far more often, and so has
a small row of its own, which is a `Run` of the same id without the tables.
"""

from msgspec.structs import replace

from anel.backup.restoring.link import Link
from anel.backup.runs import KEY, TABLE, Run
from anel.doors.kit.backups.objects import Row
from anel.doors.kit.backups.rows import note_in, note_row, partition_prefix
from anel.programs.claims import claim_row

_CLAIMED = "/claimed"  # Follows the id in the name of the small row. On disk: never change.


class Journal:
    """Keeps the progress of restores in the ring."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._rows: dict[str, bytes] = {}  # As they were last seen.

    def load(self, id_: str) -> Run | None:
        keys = (partition_prefix(KEY) + claim_row(it.encode()) for it in (id_, id_ + _CLAIMED))
        run, small = (note_in(raw, Run) for raw in self._link.get((TABLE, key) for key in keys))
        return replace(run or small, claimed=small.claimed) if small else run

    def save(self, run: Run) -> None:
        if run.claimed:
            self.save_claim(run)  # A stored run may have had it in its own row.
            run = replace(run, claimed=None)
        self._write(run.id, note_row(run))

    def save_claim(self, run: Run) -> None:
        """Save only `run.claimed`."""
        small = replace(run, lives={}, cursors={}, tables=[])
        self._write(run.id + _CLAIMED, note_row(small) if run.claimed else b"")

    def end(self, id_: str) -> None:
        self._write(id_ + _CLAIMED, b"")
        self._write(id_, b"")

    def _write(self, id_: str, raw: bytes) -> None:
        suffix = claim_row(id_.encode())
        while True:  # A try fails only if another one has succeeded.
            seen = Row(TABLE, KEY, suffix, self._rows.get(id_, b""))
            result = self._link.swap_one([seen], [(suffix, raw)])
            (self._rows[id_],) = result.rows
            if result.is_done:
                return
