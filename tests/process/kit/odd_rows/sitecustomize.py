"""On a node's PYTHONPATH, this plants a bug in each kind of work that replicas repeat on rows.

The bugs are met by the rows that contain the bytes "ODD!".
"""

from anel.derived.cell_reader import CellReader
from anel.derived.index_entries import IndexEntries
from anel.doors.aws.dynamodb import time_to_live
from anel.doors.aws.dynamodb.indexes import IndexSettings
from anel.doors.cql.conditional import changes
from anel.doors.resp.state import led_keys
from anel.doors.resp.state.eviction import Evictor
from anel.doors.resp.state.sizes import DatabaseBytes
from anel.programs import due_job


def plant(owner: object, name: str) -> None:
    real = getattr(owner, name)

    def planted(*arguments: object, **named: object) -> object:
        if "ODD!" in repr(arguments):
            raise ValueError("planted")
        return real(*arguments, **named)

    setattr(owner, name, planted)


plant(IndexEntries, "of")
plant(CellReader, "read")  # Of views and of vector indexes.
plant(IndexSettings, "entry")
plant(time_to_live, "delete_expired")
plant(changes, "member")
plant(DatabaseBytes, "_count")
plant(Evictor, "_candidate")
plant(led_keys, "_rounded_expiry")
due_job.LASTING_NS = 0
