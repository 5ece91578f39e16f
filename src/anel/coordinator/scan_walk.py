"""Scans a whole key range, page by page.

Each page is requested from the run queue (`env.post`). So other clients run between pages, and
pages that complete synchronously do not grow the stack.
"""

from collections.abc import Callable
from typing import Protocol, TypeAlias

from anel.coordinator.merged_page import MergedPage
from anel.coordinator.page import Extent
from anel.coordinator.services import Failure
from anel.env import Env
from anel.errors import AnelError

TakePage: TypeAlias = Callable[[MergedPage], bool]
"""Receives each page, and returns whether the scan should continue."""

Walked: TypeAlias = Callable[[Failure | None], None]
"""Called once at the end, with an error, or with None if the scan completed or was stopped."""


class ReadPage(Protocol):
    """`Coordinator.read_page`, bound to a table and a consistency level."""

    def __call__(self, extent: Extent, done: Callable[[MergedPage | Failure], None]) -> None:
        """Read the first page of an extent."""


class ScanWalk:
    """A scan in progress, which starts as soon as it is created.

    Args:
        extent: The whole range; its `records_max` limits each page.
        done: Called once at the end, unless the scan is closed first.
    """

    __slots__ = ("_done", "_env", "_extent", "_is_closed", "_on_page", "_read_page")

    def __init__(
        self, env: Env, read_page: ReadPage, extent: Extent, on_page: TakePage, done: Walked
    ) -> None:
        self._env = env
        self._read_page = read_page
        self._extent = extent
        self._on_page = on_page
        self._done = done
        self._is_closed = False
        env.post(self._next)

    def close(self) -> None:
        """Cancel the scan without calling any more callbacks, as when the client has gone."""
        self._is_closed = True

    def _next(self) -> None:
        if not self._is_closed:
            self._read_page(self._extent, self._take)

    def _take(self, page: MergedPage | Failure) -> None:
        if self._is_closed:
            return
        if isinstance(page, AnelError):
            self._end(page)
        elif not self._on_page(page) or page.resume is None:
            self._end(None)
        else:
            extent = self._extent
            self._extent = (
                extent._replace(end=page.resume)
                if extent.backward
                else extent._replace(start=page.resume)
            )
            self._env.post(self._next)

    def _end(self, failure: Failure | None) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._done(failure)
