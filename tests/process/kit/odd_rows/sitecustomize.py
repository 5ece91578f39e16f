"""On a node's PYTHONPATH, this plants a bug in each kind of work that replicas repeat on rows.

The bugs are met by the rows and definitions that contain "ODD!", and a few by every run of a job.
"""

from anel import jobs
from anel.derived import indexes
from anel.derived.cell_reader import CellReader
from anel.derived.index_entries import IndexEntries
from anel.doors.aws.dynamodb import time_to_live
from anel.doors.aws.dynamodb.indexes import IndexSettings
from anel.doors.cql.conditional import changes
from anel.doors.kit.changes import dropped, enabling
from anel.doors.kit.objects import part_users
from anel.doors.kit.parts.sweeper import Sweeper
from anel.doors.resp.state import led_keys
from anel.doors.resp.state.eviction import Evictor
from anel.doors.resp.state.sizes import DatabaseBytes
from anel.programs import due_job
from anel.programs.transactions import coordinator


def plant(owner: object, name: str, mark: str = "ODD!") -> None:
    real = getattr(owner, name)

    def planted(*arguments: object, **named: object) -> object:
        if mark in repr(arguments):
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
plant(indexes, "similarity_of")
plant(enabling, "finish_enabling")
plant(dropped.DroppedStreams, "_erase", "")
plant(part_users, "listed_parts", "")
plant(Sweeper, "sweep", "")
plant(part_users, "objects_with", "")
plant(coordinator.Transactions, "recover", "")
coordinator.Close = coordinator.Renew  # Each transaction leaves its record to the recovery.
due_job.LASTING_NS = jobs._FAILURES_TOLERATED = 0
