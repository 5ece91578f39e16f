"""Reads and writes the progress of restores in the ring (`anel.backup.runs`)."""

from anel.backup.restoring.link import Link
from anel.backup.runs import KEY, TABLE, Run
from anel.doors.kit.backups.objects import Row
from anel.doors.kit.backups.rows import note_in, note_row, partition_prefix
from anel.programs.claims import claim_row


class Journal:
    """Keeps the progress of restores in the ring."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._rows: dict[str, bytes] = {}  # As they were last seen.

    def load(self, id_: str) -> Run | None:
        (raw,) = self._link.get([(TABLE, partition_prefix(KEY) + claim_row(id_.encode()))])
        return note_in(raw, Run)

    def save(self, run: Run) -> None:
        self._write(run.id, note_row(run))

    def end(self, id_: str) -> None:
        self._write(id_, b"")

    def _write(self, id_: str, raw: bytes) -> None:
        suffix = claim_row(id_.encode())
        while True:  # A try fails only if another one has succeeded.
            seen = Row(TABLE, KEY, suffix, self._rows.get(id_, b""))
            result = self._link.swap_one([seen], [(suffix, raw)])
            (self._rows[id_],) = result.rows
            if result.is_done:
                return
