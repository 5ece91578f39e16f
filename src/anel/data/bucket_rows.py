r"""Rows of `anel_buckets.versions`, where buckets keep every value that nobody has replaced.

::

    (bucket, key)   partition                    dot   clustering: 32 bytes, used once
    value           what was written             type  its media type
    vector          for each node, how many of its writes the value follows or is

    dot = node(16) life(8) stamp(8)

`life` is drawn when a node starts, and `stamp` is its clock, which never gives one twice in a
life: so not even a lost disk, an old copy of one, or a clock that was set back repeats a dot.

A value that is replaced has its cells deleted, under its own dot, at a timestamp above theirs:
so the deletion wins whichever comes first, and covers nothing that its writer has not seen.

Source: Dynamo (DeCandia et al., SOSP 2007), section 4.4; decision 0027.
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
LIFE_SIZE = 8
DOT_SIZE = 32
MEDIA_TYPE = re.compile(r"[ -~]{1,255}")  # Any that fits a header.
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
_STAMPS_END = 1 << 62  # Above every clock; twice as much would not fit a timestamp.
_U16 = Struct(">H")
_COUNT = Struct(">i")
_ENTRY = Struct(">i16sii")  # As CQL writes an element of a map: size, key, size, value.


class Version(NamedTuple):
    """One value of a key.

    Attributes:
        dot: Which write made it.
        value: What was written.
        media_type: As the writer said.
        vector: For each node, how many of its writes this one follows or is.
    """

    dot: bytes
    value: bytes
    media_type: str
    vector: Mapping[bytes, int]


def partition_key(bucket: str, key: str) -> bytes:
    """Join the two columns as every key of several columns is."""
    parts = (bucket.encode(), key.encode())
    return b"".join(_U16.pack(len(part)) + part + b"\0" for part in parts)


def suffix_of(dot: bytes) -> bytes:
    """Return a version's place in its partition."""
    return ROW + encode_bytes(dot)


def stamp_of(dot: bytes) -> int:
    """Return the clock's reading in a dot."""
    return int.from_bytes(dot[NODE_SIZE + LIFE_SIZE :], "big")


def is_dot(dot: bytes) -> bool:
    """Return whether a node may have made this dot."""
    return len(dot) == DOT_SIZE and stamp_of(dot) < _STAMPS_END


def written(version: Version) -> bytes:
    """Return the row of a new version."""
    at = stamp_of(version.dot)
    return row.encode(
        (
            row.cell(_TYPE, version.media_type.encode(), at),
            row.cell(_VALUE, version.value, at),
            row.cell(_VECTOR, _encode_vector(version.vector), at),
        )
    )


def removed(at: int) -> bytes:
    """Return what replaces a version: tombstones in the place of its cells, which then go.

    Args:
        at: A timestamp above the version's. It also counts as when the deletion was issued: a
            purge must never take the tombstone away while the version may still be under way.
    """
    return row.encode([row.tombstone(name, at, at) for name in (_TYPE, _VALUE, _VECTOR)])


def read(clustering: bytes, raw: bytes, now_ms: int) -> Version | None:
    """Read one row; None where its version was replaced.

    Rows written through CQL may expire, and hold what no bucket wrote: that is passed over.

    Args:
        clustering: The row's clustering key.
        raw: The merged row.
        now_ms: The wall clock.
    """
    cells = {
        name: cell.value for (name, _), cell in row.live(row.decode(raw), now_ms)[1].items()
    }
    dot, _ = decode_bytes(clustering, 0)
    if _VALUE not in cells or not is_dot(dot):
        return None
    media_type = cells.get(_TYPE, b"").decode()
    if not MEDIA_TYPE.fullmatch(media_type):
        media_type = BYTES
    return Version(dot, cells[_VALUE], media_type, _decode_vector(cells.get(_VECTOR, b"")))


def merged(vectors: Iterable[Mapping[bytes, int]]) -> dict[bytes, int]:
    """Return the vector that knows all that these know."""
    known: dict[bytes, int] = {}
    for vector in vectors:
        for node, count in vector.items():
            known[node] = max(count, known.get(node, 0))
    return bounded(known)


def bounded(vector: Mapping[bytes, int]) -> dict[bytes, int]:
    """Keep the nodes that wrote most, and add up the others under OTHERS."""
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
