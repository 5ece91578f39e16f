"""What counts towards a bucket's size limit: all its versions, and the parts of its open uploads."""

from anel.data.mutation import ROW, prefix_of, suffix_in
from anel.data.token import murmur3_token
from anel.derived.live_bytes import LiveBytes, Span
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.objects.records import Object, Record
from anel.doors.kit.objects.rows import (
    OBJECT,
    PART,
    PAST,
    UPLOAD,
    VERSION,
    kind_of,
    row_of,
    shards_of,
)
from anel.files.rows import versions_of
from anel.limits import OBJECT_INLINE_BYTES_MAX
from anel.storage.gaps import is_deleted_row


class _Sized(Record, frozen=True):
    """The first fields of an `Object` or an `UploadedPart`."""

    name: str | int
    size: int


class _Written(_Sized, frozen=True):
    """The first fields of an `Object`, which stay as long as its bytes do."""

    etag: str
    modified_ms: int


def _is_inline(raw: bytes) -> bool:
    stored = object_in(raw, Object, 0)
    return stored is not None and not versions_of(stored.extents)


class BucketBytes(LiveBytes):
    """Rows count too, so that a limit also stops empty objects. A copy counts like its source."""

    @staticmethod
    def name_of(partition_key: bytes) -> str:
        return partition_key.rpartition(b"/")[0].decode(errors="replace")

    @staticmethod
    def spans_of(table: bytes, name: str) -> list[Span]:
        prefixes = sorted(prefix_of(table, murmur3_token(it), it) for it in shards_of(name))
        return [(it + row_of(PART, ""), it + row_of(VERSION, "", PAST)) for it in prefixes]

    @staticmethod
    def size_of(key: bytes, raw: bytes) -> int:
        suffix = suffix_in(key)
        kind = kind_of(suffix) if suffix.startswith(ROW) else b""
        if kind not in (OBJECT, VERSION, PART, UPLOAD) or not raw or is_deleted_row((key, raw)):
            return 0
        sized = None if kind == UPLOAD else object_in(raw, _Sized, 0)
        if sized and sized.size <= OBJECT_INLINE_BYTES_MAX and kind != PART and _is_inline(raw):
            return len(key) + len(raw)
        return len(key) + len(raw) + (sized.size if sized else 0)

    def obsolete_bytes(self, key: bytes, old: bytes, new: bytes) -> int:
        old_bytes = self.size_of(key, old)
        if kind_of(suffix_in(key)) not in (OBJECT, VERSION) or not self.size_of(key, new):
            return old_bytes
        written = object_in(new, _Written, 0)
        if old_bytes and written == object_in(old, _Written, 0):  # New tags, or a new ACL.
            return len(old)
        # The object of a multipart upload takes over the bytes of the parts that are deleted with it.
        return old_bytes - (written.size if written and "-" in written.etag else 0)
