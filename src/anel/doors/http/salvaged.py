"""Files and the values of buckets after damage (`anel.doors.kit.backups.mending`)."""

from anel.data.schema.schema import BUCKETS, BUCKETS_TABLE, FILES
from anel.data.schema.table_shape import shape_of
from anel.doors.kit.backups.mending import Check, Mender, Remains, quoted
from anel.doors.kit.parts.salvaged import byte_tables, has_bytes, has_part
from anel.files import rows
from anel.files.rows import NAMES, ONLY_ROW, PEERS, TORRENT_NUMBER, Extent

_NAMES, _VALUES = f"{FILES}.{NAMES}", f"{BUCKETS}.{BUCKETS_TABLE}"


def _file_name(place: Remains, _: bytes = b"") -> str:
    return f"file {quoted(place.key)}" if place.table == _NAMES else ""


def _mend_files(mender: Mender) -> None:
    for place, _ in mender.lost_rows(_NAMES):
        mender.report(_file_name(place))
    for path in mender.keys(_NAMES):
        place = mender.remains(_NAMES, path)
        if (file := rows.read_file(place.row(ONLY_ROW), 0)) is None:
            continue
        extent = Extent(file.version, 0, file.size)
        if not has_bytes(mender, FILES, [extent]):
            place.remove()
            mender.report(_file_name(place))
        elif file.info_hash and not has_part(mender, FILES, extent, TORRENT_NUMBER):
            cells = rows.file_cells(file._replace(info_hash=b""))
            place.put_row(ONLY_ROW, rows.written(cells, 1))
            mender.report(f"the torrent of {_file_name(place)}")


def _key_name(values: Remains, _: bytes = b"") -> str:
    table = values.mender.table(_VALUES)
    assert table is not None
    bucket, key = shape_of(table).partition_values(values.key)
    return f"values of key {quoted(key)} in HTTP bucket {bucket.decode()}"


def _mend_values(mender: Mender) -> None:
    for values in (*mender.hit(_VALUES), *(each for each, _ in mender.lost_rows(_VALUES))):
        if values.has_hole():
            mender.report(_key_name(values))


FILE = Check(
    {_NAMES: "files", **dict.fromkeys((*byte_tables(FILES), f"{FILES}.{PEERS}"), "")},
    _file_name,
    _mend_files,
)
VALUE = Check({_VALUES: "values in HTTP buckets"}, _key_name, _mend_values)
