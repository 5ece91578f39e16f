"""Accounts for one request's bytes, from before they arrive until a program has taken or refused them.

::

    reserve room under the bucket's limit -> store the bytes -> commit
        the commit was never sent, or refused for good     the bytes are deleted at once
        its outcome is unknown                             they are left to the sweeper

Source: CORRECTNESS 29 and 34; docs/design/space.md#size-limits.
"""

from collections.abc import Awaitable
from functools import partial
from typing import Self

from anel.derived.limited import Limited
from anel.doors.kit.body import Incoming
from anel.doors.kit.objects.history import RECLAIMED_BYTES_MIN
from anel.doors.kit.objects.records import Content, ObjectError
from anel.doors.kit.parts.pace import pace_of
from anel.doors.kit.parts.reclaimer import reclaimer_of
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.parts.writer import PartWriter
from anel.errors import NoSpace, OverLimit, Overloaded, Unavailable
from anel.files.rows import PART_BYTES, Extent
from anel.limits import OBJECT_INLINE_BYTES_MAX, SIZE_REPORT_MS

_REFUSALS = (ObjectError, NoSpace, Overloaded, Unavailable)  # No attempt can be applied later.
_ROW_BYTES = 512  # More than the row of most objects.
_NEWS_MS = 2 * SIZE_REPORT_MS  # By then the other nodes have reported their counts and uploads.
_WAITS_MAX = 10  # For room, about five seconds. SDKs retry the refusal that follows.


class Intake:
    """A context around the upload of one object or part, which may be committed once.

    Args:
        limited: The bucket, if it has a size limit.
    """

    def __init__(self, parts: PartStore, limited: Limited | None) -> None:
        self._parts, self._limited = parts, limited
        self._reserved_bytes = 0
        self._extent: Extent | None = None
        self._writer: PartWriter | None = None
        self._may_be_committed = self._is_committed = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        self._hold(0)
        if failure is GeneratorExit:  # The node has stopped.
            return
        if self._is_committed or (stored := self._writer or self._extent) is None:
            return
        if self._limited is not None:
            self._limited.obsolete_bytes += stored.size
        if self._may_be_committed or stored.size < RECLAIMED_BYTES_MIN:
            pace_of(self._parts).note_garbage(stored.size)
            return
        discard = partial(reclaimer_of(self._parts).discard, stored.version)
        if self._writer is None:
            discard()
        else:
            self._writer.abandon(discard)

    async def reserve(self, size_bytes: int) -> None:
        """Wait until the bucket has room for a body of this size, beside the other uploads.

        Raises:
            OverLimit: The body does not fit beside the bucket's objects.
            Overloaded: Other uploads have kept the room for too long, or garbage crowds a disk.
        """
        limited, former, wanted = self._limited, self._reserved_bytes, size_bytes + _ROW_BYTES
        if limited is None or wanted <= former:
            return
        if not former and (warning := limited.garbage_warning):
            raise Overloaded(warning)
        backend, sleep = self._parts.backend, self._parts.ring.sleep
        for waits in range(_WAITS_MAX + 1):
            self._hold(wanted)
            refusal = limited.upload_refusal(wanted)
            if refusal is None and not former and size_bytes > PART_BYTES:
                # Beyond its share of the room, a node must hear what the others have reserved.
                nodes = 1 + backend.door_calls.count_peers()
                if (
                    0
                    < limited.limit.size_bytes
                    < limited.used_bytes + nodes * limited.uploading_bytes
                ):
                    await sleep(_NEWS_MS + backend.round_trip_ns() // 1_000_000)
                    refusal = limited.upload_refusal(wanted)
            if refusal is None:
                return
            self._hold(former)
            # At first, this node's count may lack a deletion that was just acknowledged.
            if waits and not refusal.is_brief:
                raise OverLimit(refusal.text)
            if waits == _WAITS_MAX:
                raise Overloaded(refusal.text)
            await sleep(_NEWS_MS + self._parts.draw(1)[0])  # Rivals must not stay in step.

    def _hold(self, size_bytes: int) -> None:
        if self._limited is not None:
            self._limited.uploading_bytes += size_bytes - self._reserved_bytes
            self._reserved_bytes = size_bytes

    async def write(self, data: bytes, *, may_inline: bool = False) -> Content:
        """Store a body that has arrived.

        Args:
            may_inline: A small body is left for its commit to store, in the object's own row. That
                saves two of an upload's three rounds of messages and fsyncs.
        """
        await self.reserve(len(data))
        not_after_ms = self._parts.lease_end_ms()
        if may_inline and len(data) <= OBJECT_INLINE_BYTES_MAX:
            return content_of(Extent.inline(data), not_after_ms)
        self._extent = await self._parts.put(data)
        return content_of(self._extent, not_after_ms)

    def writer(self, incoming: Incoming) -> PartWriter:
        """Return a consumer for a streamed body. The caller must `reserve` what it passes on."""
        self._writer = PartWriter(self._parts, incoming)
        return self._writer

    async def commit[T](self, request: Awaitable[T]) -> T:
        """Run the one request that attaches the bytes to a key."""
        assert not self._may_be_committed
        self._may_be_committed = True
        try:
            answer = await request
        except _REFUSALS:
            self._may_be_committed = False
            raise
        self._is_committed = True
        return answer


def content_of(extent: Extent, not_after_ms: int) -> Content:
    return Content((extent,) if extent.size else (), not_after_ms)
