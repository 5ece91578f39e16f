"""`anel backup seed`: a backup for `pytest --anel-from` that can be shared.

A store's files keep overwritten and deleted values, and its logs keep them too. So the ring's data
is restored into a new ring, without the roles, and the seed is a backup of that ring.
"""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from time import time_ns

from anel.backup.manifest import stored_bytes
from anel.backup.reading.backup_set import BackupSet
from anel.backup.restoring.plain_rows import only_live, overlaid
from anel.backup.taking.local import copy_folders
from anel.cli.backup.backup import copy_nodes, prepare_for_git
from anel.cli.failures import CommandFailed
from anel.cli.screen import bytes_text, emit
from anel.data.schema.keyspace import Table
from anel.data.schema.schema import KAFKA
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.logs.rows import HEAD, Head
from anel.doors.kit.object_rows import object_in
from anel.storage.store import Record
from anel.supervisors.data_folder import DataFolder
from anel.testing.local_ring import LocalRing
from anel.testing.starting_data import StartingData

_CUT_LOGS = (
    "the seed may hold records that were deleted from the start of a Kafka topic; if they are "
    "secret, create that topic anew, and make another seed"
)


class _LiveData(BackupSet):
    """A restore takes only the live rows of serial tables. This backup has no others in plain ones."""

    def records(self, table: Table, start: bytes = b"", end: bytes = b"") -> Iterator[Record]:
        stored = super().records(table, start, end)
        if table.is_serial or start or end:  # A new restore copies each table in one run.
            return stored
        hinted = [each for of, some in super().waiting() if of.id == table.id for each in some]
        return only_live(table, overlaid(stored, sorted(hinted)), time_ns() // 1_000_000)

    def waiting(self) -> Iterator[tuple[Table, list[Record]]]:
        return iter(())  # They are among the records.


def make_seed(data: str, target: Path, *, as_json: bool) -> None:
    if target.exists() and (not target.is_dir() or any(target.iterdir())):
        raise CommandFailed(f"{target} is not empty: delete it, or name a new folder")
    with TemporaryDirectory(prefix="anel-") as scratch:
        # In a smaller ring, the keyspaces would lose replicas.
        size = len(copy_nodes(DataFolder(data), Path(scratch))[0])
        with LocalRing(size, replication=min(3, size)) as ring:
            StartingData(Path(scratch), _LiveData).restore_into(ring)
            sources = {f"node{each.index}": Path(each.config.data) for each in ring.nodes}
            manifests, _ = copy_folders(sources, target, 0, is_ring=True)
    prepare_for_git(target, manifests)
    size_bytes = sum(map(stored_bytes, manifests.values()))
    warnings = [_CUT_LOGS] * _has_cut_logs(target)
    text = f"{target}: {bytes_text(size_bytes)}; use it with `pytest --anel-from={target}`"
    report = {"backup": str(target), "size_bytes": size_bytes, "warnings": warnings}
    emit(report, as_json=as_json, text=lambda: "\n".join([text, *warnings]))


def _has_cut_logs(seed: Path) -> bool:
    """A log is copied in whole batches and parts, which may begin before its first offset."""
    with closing(BackupSet(seed)) as backup:
        table = backup.schema.table(KAFKA, LOGS)
        rows = backup.records(table) if table else ()
        heads = (object_in(raw, Head, 0) for key, raw in rows if key.endswith(HEAD))
        return any(head and head.start for head in heads)
