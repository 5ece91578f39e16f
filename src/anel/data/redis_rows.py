r"""The layout of rows of `redis.data` that all doors share: a key's partition and its expiry.

::

    tag       the partition key: the part of the key in braces, or else the whole key
    type      the head cell, whose timestamp is the key's
    value     the value of a string or of an element
    \0place   the position of a set's member among the members
    \0until   when a hash's field expires, in milliseconds; 0 if it does not
    \0patch   changes to a packed hash (`anel.data.packed_hashes`)

The Redis door writes these rows (`anel.doors.resp.layout`). CQL may give `type` and `value`
their own times to live; the key then expires with the earlier of them.

Source: Redis Cluster's rule of hash tags.
"""

from hashlib import sha1

from anel.data import row
from anel.data.purging import NEVER_DUE
from anel.data.row_expiry import RowExpiry

TYPE = b"type"  # On disk since format 1.
VALUE = b"value"
PLACE = b"\0place"
UNTIL = b"\0until"  # On disk since format 8.
PATCH = b"\0patch"  # On disk since format 10.
SCRIPTS_META = b"script/"  # A Lua script in the store, followed by its digest. Never change it.
_STRING = b"\0"
_VERSION_SIZE = 8
_PATCH_SLOT, _VALUE_SLOT = (row.cell(name, b"", 0).slot for name in (PATCH, VALUE))
# The row of a string without an expiry, from its shape to the end of its type.
_PLAIN_STRING = row.encode([row.cell(TYPE, _STRING, 0), row.cell(VALUE, b"", 0)])[
    row.SHAPE_AT : -4
]


def digest_of(script: bytes) -> bytes:
    """Return a script's SHA-1 in hexadecimal, which is its name in Redis."""
    return sha1(script, usedforsecurity=False).hexdigest().encode()


def is_plain_string(head: bytes) -> bool:
    """Return True, without decoding it, if a row is that of a string that never expires.

    The result is False for such a row that also holds an earlier deletion.
    """
    return head.startswith(_PLAIN_STRING, row.SHAPE_AT)


def key_version_of(head: bytes) -> bytes:
    """Return a key's version from its head row; b"" for a string or a deleted key."""
    if is_plain_string(head):
        return b""
    cells = row.live(row.decode(head), 0).cells
    type_, value = cells.get((TYPE, b"")), cells.get((VALUE, b""))
    if type_ is None or value is None or type_.value == _STRING:
        return b""
    key_version = int.from_bytes(value.value[:_VERSION_SIZE], "big") + row.BIAS
    return key_version.to_bytes(_VERSION_SIZE, "big")


def head_with_key_version(head: bytes, key_version: bytes) -> bytes:
    """Return a key's head row with its version replaced; a string's row is unchanged."""
    if not key_version_of(head):
        return head
    written = (int.from_bytes(key_version, "big") - row.BIAS).to_bytes(_VERSION_SIZE, "big")
    return row.encode(
        cell._replace(value=written + cell.value[_VERSION_SIZE:])
        if cell.name == VALUE
        else cell
        for cell in row.decode(head)
    )


def purge_patch(raw: bytes, instant: int) -> tuple[bytes, int]:
    """Return a row without the patch that a purge may remove, and when a kept patch is due.

    A void patch goes once every replica has the write that made it void (CORRECTNESS 8).
    """
    if not row.may_have_cell(raw, PATCH):
        return raw, NEVER_DUE
    entries = {entry.slot: entry for entry in row.decode(raw)}
    patch, value = entries.pop(_PATCH_SLOT, None), entries.get(_VALUE_SLOT)
    if patch is None or value is None or patch.timestamp > value.timestamp:
        return raw, NEVER_DUE
    if (issued := value.issued or value.timestamp) > instant:
        return raw, issued
    return row.encode(entries.values()), NEVER_DUE


KEY_EXPIRY = RowExpiry(
    head=TYPE,
    ending=frozenset({TYPE, VALUE}),
    key_version_of=key_version_of,
    plain=_PLAIN_STRING,
    purge_void=purge_patch,
)


def tag_of(key: bytes) -> bytes:
    """Return a key's hash tag, which determines its partition."""
    start = key.find(b"{")
    if start < 0:
        return key
    end = key.find(b"}", start)
    return key if end < 0 or end == start + 1 else key[start + 1 : end]
