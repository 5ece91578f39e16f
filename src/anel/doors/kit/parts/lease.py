"""Keeps the sweeper away from the versions that a long upload, copy or download works on.

That is safe as long as each renewal ends within the lease before it: if a sweep saw none of the
renewals after its mark, the read that began them came after that mark's scan. Asking all nodes for
their downloads would cost no writes, but would fail with one node away.

Source: CORRECTNESS 29; docs/design/s3.md#garbage-collection.
"""

from collections.abc import Iterable

from anel.coordinator.fault import log
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.ring import spawn
from anel.env import Timer
from anel.errors import AnelError
from anel.files.rows import Extent
from anel.limits import FILE_STALL_MS_MAX

_RENEWALS = 3  # Within one lease, so that one of them may fail.


class Lease:
    """Renews the lease on some versions from the first `touch` until `end`.

    Attributes:
        not_after_ms: The deadline for committing a reference to the versions. Only a renewal that
            ends before it extends it, since they may have been swept in a gap.
    """

    def __init__(self, store: PartStore, extents: Iterable[Extent], not_after_ms: int) -> None:
        self._store = store
        self._backend = store.backend
        self._extents = extents
        self._timer: Timer | None = None
        self._touched_ns = 0
        self._has_ended = False
        self.not_after_ms = not_after_ms

    @property
    def has_expired(self) -> bool:
        return self._backend.now_ms() > self.not_after_ms

    def touch(self) -> None:
        """Note that the request makes progress. One that has stalled for long is given up."""
        self._touched_ns = self._backend.now_ns()
        if self._timer is None:
            self._wait()

    def end(self) -> None:
        self._has_ended = True
        if self._timer is not None:
            self._timer.cancel()

    def _wait(self) -> None:
        if not self._has_ended:
            self._timer = self._backend.set_timer(
                self._store.lease_ms // _RENEWALS, self._on_timer
            )

    def _on_timer(self) -> None:
        if self._backend.now_ns() - self._touched_ns > FILE_STALL_MS_MAX * 1_000_000:
            self._timer = None
        else:
            spawn(self._renew, self._on_renewed)

    async def _renew(self) -> None:
        not_after_ms = self._store.lease_end_ms()
        await self._store.renew(self._extents)
        if not self.has_expired:
            self.not_after_ms = not_after_ms

    def _on_renewed(self, error: AnelError | None) -> None:
        if error is not None:
            log.warning("a lease on parts was not renewed, which is tried again: %s", error)
        self._wait()
