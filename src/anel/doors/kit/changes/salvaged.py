"""The shards of tables' streams after damage (`anel.doors.kit.backups.mending`).

Readers expect consecutive numbers. So a shard is trimmed up to its last lost record, and they learn
of the loss as they learn of expired records.
"""

from collections.abc import Iterable

from anel.data.schema.schema import AWS
from anel.doors.kit.backups.mending import Check, Mender, Remains, rows_of
from anel.doors.kit.changes import shards
from anel.doors.kit.changes.outliving import PARTITION, outliving_in
from anel.doors.kit.changes.shards import HEAD, STREAMS, record_suffix, shard_key
from anel.doors.kit.changes.tables import own_name, streams_of

_STREAMS = f"{AWS}.{STREAMS}"
_OUTLIVING = "the streams of deleted tables, if there were any"


def _names(mender: Mender) -> dict[bytes, str]:
    streams = [(kept.table, kept.stream) for _, _, kept in outliving_in(mender)]
    for table in mender.backup.tables():
        streams += ((own_name(table), stream) for stream in streams_of(table))
    return {
        shard_key(stream.shard(index)): f"shard {index} of the stream of table {name}"
        for name, stream in streams
        for index in range(stream.shards)
    }


def _name(rows: Remains, _: bytes) -> str:
    return _OUTLIVING if rows.key == PARTITION else _names(rows.mender).get(rows.key, "")


def _mend(mender: Mender) -> None:
    if mender.remains(_STREAMS, PARTITION).has_hole():
        mender.report(_OUTLIVING)
    for key, name in _names(mender).items():
        shard = mender.remains(_STREAMS, key)
        if shard.lacks(HEAD) and (shard.has_hole(HEAD) or any(shard.rows())):
            shard.remove(rows_of(b"r"))
            shard.put_row(HEAD, shards.restarted_head(mender.now_ms))
            mender.report(f"all records of {name}")
        elif shard.is_hit() and (head := shard.row(HEAD)):
            _trim(shard, shards.numbers_in(head), name)


def _trim(shard: Remains, newest_first: Iterable[int], name: str) -> None:
    for number in newest_first:
        if not shard.row(suffix := record_suffix(number)):
            if shard.is_hit(suffix):  # Otherwise it has expired, like all before it.
                shard.remove((record_suffix(0), suffix))
                shard.mender.report(f"the records up to number {number} of {name}")
            return


SHARD = Check({_STREAMS: ""}, _name, _mend)
