"""Tells a salvage whether the bytes of a file or an object are all there."""

from collections.abc import Iterable

from anel.doors.kit.backups.mending import Mender
from anel.files.rows import (
    LISTS,
    ONLY_ROW,
    PART_BYTES,
    PARTS,
    Extent,
    cells_of,
    list_suffix,
    written,
)


def byte_tables(keyspace: str) -> tuple[str, str]:
    return f"{keyspace}.{LISTS}", f"{keyspace}.{PARTS}"


def has_bytes(mender: Mender, keyspace: str, extents: Iterable[Extent]) -> bool:
    return not mender.is_hit(*byte_tables(keyspace)) or all(
        has_part(mender, keyspace, extent, number)
        for extent in extents
        if extent.inline_bytes is None
        for number in range(
            extent.start // PART_BYTES, (extent.start + extent.size - 1) // PART_BYTES + 1
        )
    )


def has_part(mender: Mender, keyspace: str, extent: Extent, number: int) -> bool:
    """Return whether a part is there. It is listed again if only the extent still names it."""
    lists, parts = byte_tables(keyspace)
    listing, suffix = mender.remains(lists, extent.version), list_suffix(number)
    key = cells_of(listing.row(suffix), 0).get(b"part")
    if key is None and extent.only is not None:
        key, crc = extent.only
        listing.put_row(suffix, written({b"crc": crc, b"part": key}, 1))
    return key is not None and not mender.remains(parts, key).lacks(ONLY_ROW)
