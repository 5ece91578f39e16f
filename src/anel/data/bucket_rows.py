r"""The rows of `anel_buckets.versions`, which hold every bucket value that was not replaced.

::

    (bucket, key)   partition key                dot   clustering key: 32 bytes, unique
    value           the written value            type  its media type
    vector          the version vector: for each node, how many of its writes the value includes

    dot = node(16) boot_id(8) stamp(8)

`boot_id` is drawn at random when a node starts, and `stamp` comes from its clock, which never
repeats while the node runs. A dot is therefore unique even after a lost disk, a restored disk,
or a clock that was set back.

A write that may be repeated has an id from its client. Its dot is a hash of that id, and the stamp
is the time until which nodes accept it.

Replacing a value deletes its cells, under its own dot and at a higher timestamp. The deletion
thus wins in any order of arrival, and covers nothing that its writer has not seen.

A tombstone counts as issued no earlier than its value, and after the time until which nodes accept
the value's id. So no purge removes it while the value, or a repetition of it, may still arrive.

Source: Dynamo (DeCandia et al., SOSP 2007), section 4.4;
docs/design/write-and-read.md#multi-value-maps.
"""

import re
from collections.abc import Iterable, Mapping
from struct import Struct
from typing import Final, NamedTuple

from anel.data import row
from anel.data.clustering import decode_bytes, encode_bytes
from anel.data.mutation import ROW
from anel.data.schema.schema import BUCKETS_TABLE
from anel.data.schema.schema_state import Column, TableDefinition
from anel.limits import VECTOR_NODES_MAX

NODE_SIZE = 16
BOOT_ID_SIZE = 8
DOT_SIZE = 32
MEDIA_TYPE = re.compile(r"[ -~]{1,255}")  # Anything that fits in an HTTP header.
BYTES = "application/octet-stream"
OTHERS: Final = bytes(NODE_SIZE)  # Stands for all nodes beyond VECTOR_NODES_MAX.

TABLES = {
    BUCKETS_TABLE: TableDefinition(
        (
            Column("bucket", "text", "partition"),
            Column("key", "text", "partition"),
            Column("dot", "blob", "clustering"),
            Column("type", "text"),
            Column("value", "blob"),
            Column("vector", "frozen<map<blob, int>>"),
        )
    )
}
_TYPE, _VALUE, _VECTOR = b"type", b"value", b"vector"
_STAMPS_END = 1 << 62  # Above any clock, but low enough to fit in a timestamp.
_U16 = Struct(">H")
_COUNT = Struct(">i")
_ENTRY = Struct(">i16sii")  # As CQL writes an element of a map: size, key, size, value.


class Version(NamedTuple):
    """One value of a key.

    Attributes:
        dot: The id of the write that created it.
        vector: Its version vector: for each node, how many of its writes this one includes.
        timestamp: When it was written; at most the stamp of its dot.
    """

    dot: bytes
    value: bytes
    media_type: str
    vector: Mapping[bytes, int]
    timestamp: int


def partition_key(bucket: str, key: str) -> bytes:
    """Return the composite partition key of a bucket and a key."""
    parts = (bucket.encode(), key.encode())
    return b"".join(_U16.pack(len(part)) + part + b"\0" for part in parts)


def suffix_of(dot: bytes) -> bytes:
    """Return the suffix of a version's row."""
    return ROW + encode_bytes(dot)


def stamp_of(dot: bytes) -> int:
    """Return the timestamp in a dot."""
    return int.from_bytes(dot[NODE_SIZE + BOOT_ID_SIZE :], "big")


def is_dot(dot: bytes) -> bool:
    """Return whether a dot is well-formed."""
    return len(dot) == DOT_SIZE and stamp_of(dot) < _STAMPS_END


def written(version: Version) -> bytes:
    """Return the row of a new version."""
    at = version.timestamp
    return row.encode(
        (
            row.cell(_TYPE, version.media_type.encode(), at),
            row.cell(_VALUE, version.value, at),
            row.cell(_VECTOR, _encode_vector(version.vector), at),
        )
    )


def removed(at: int, issued: int) -> bytes:
    """Return the row that deletes a version: a tombstone for each of its cells.

    Args:
        at: A timestamp above the version's.
        issued: A time after the stamp of its dot, so that a purge never removes the tombstone
            while the version may still be in flight.
    """
    return row.encode([row.tombstone(name, at, issued) for name in (_TYPE, _VALUE, _VECTOR)])


def read(clustering: bytes, raw: bytes, now_ms: int) -> Version | None:
    """Decode one row; return None if its version was replaced.

    Rows written through CQL may expire, or hold data that no bucket wrote; such data is
    ignored.
    """
    live = {name: cell for (name, _), cell in row.live(row.decode(raw), now_ms).cells.items()}
    cells = {name: cell.value for name, cell in live.items()}
    dot, _ = decode_bytes(clustering, 0)
    if _VALUE not in cells or not is_dot(dot):
        return None
    media_type = cells.get(_TYPE, b"").decode()
    if not MEDIA_TYPE.fullmatch(media_type):
        media_type = BYTES
    vector = _decode_vector(cells.get(_VECTOR, b""))
    return Version(dot, cells[_VALUE], media_type, vector, live[_VALUE].timestamp)


def merged(vectors: Iterable[Mapping[bytes, int]]) -> dict[bytes, int]:
    """Merge version vectors by taking each node's maximum."""
    known: dict[bytes, int] = {}
    for vector in vectors:
        for node, count in vector.items():
            known[node] = max(count, known.get(node, 0))
    return bounded(known)


def bounded(vector: Mapping[bytes, int]) -> dict[bytes, int]:
    """Limit a vector to VECTOR_NODES_MAX entries, summing the smallest under OTHERS."""
    nodes = sorted(vector, key=lambda node: (node == OTHERS, -vector[node], node))
    if len(nodes) <= VECTOR_NODES_MAX:
        return dict(vector)
    kept = {node: vector[node] for node in nodes[: VECTOR_NODES_MAX - 1]}
    return {**kept, OTHERS: sum(vector[node] for node in nodes[VECTOR_NODES_MAX - 1 :])}


def _encode_vector(vector: Mapping[bytes, int]) -> bytes:
    entries = (_ENTRY.pack(NODE_SIZE, node, 4, vector[node]) for node in sorted(vector))
    return _COUNT.pack(len(vector)) + b"".join(entries)


def _decode_vector(data: bytes) -> dict[bytes, int]:
    if len(data) % _ENTRY.size != _COUNT.size:
        return {}
    return {node: count for _, node, _, count in _ENTRY.iter_unpack(data[_COUNT.size :])}
