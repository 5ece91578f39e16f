"""What one node is reading, so that no other node deletes those parts before it has finished.

A download first looks up an object and then reads its versions. During the lookup nobody knows which
versions these will be, so only its age can show that it will not find one that was given up earlier.

Source: CORRECTNESS 29.
"""

from collections import Counter, OrderedDict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from anel.doors.kit.backend import Backend
from anel.env import Callback
from anel.files.rows import Extent, versions_of
from anel.limits import PART_LEASE_MS


class Reading(NamedTuple):
    """A node's answer about some versions. Its fields are sent between nodes.

    Attributes:
        versions: Those of them that it reads.
        lookup_ns: For how long its oldest lookup has been under way, or -1 if it has none.
    """

    versions: list[bytes]
    lookup_ns: int


class Downloads:
    """The lookups and downloads that are under way on this node, each in order of their start."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._lookups: OrderedDict[object, int] = OrderedDict()
        self._downloads: OrderedDict[object, tuple[int, list[bytes]]] = OrderedDict()
        self._readers: Counter[bytes] = Counter()

    @contextmanager
    def lookup(self) -> Iterator[None]:
        """Enclose the read of a reference. Its download must begin before the next `await`."""
        self._lookups[ticket := object()] = self._backend.now_ns()
        try:
            yield
        finally:
            del self._lookups[ticket]

    def begin(self, extents: Iterable[Extent]) -> Callback:
        """Note a download, and return the function that ends it."""
        self._forget_old()
        versions = versions_of(extents)
        self._downloads[ticket := object()] = self._backend.now_ns(), versions
        self._readers.update(versions)
        return partial(self._end, ticket)

    def reading(self, versions: Iterable[bytes]) -> Reading:
        oldest_ns = next(iter(self._lookups.values()), None)
        return Reading(
            [version for version in versions if version in self._readers],
            -1 if oldest_ns is None else self._backend.now_ns() - oldest_ns,
        )

    def _end(self, ticket: object) -> None:
        _, versions = self._downloads.pop(ticket, (0, []))
        for version in versions:
            self._readers[version] -= 1
            if not self._readers[version]:
                del self._readers[version]

    def _forget_old(self) -> None:
        """Forget the downloads that have renewed their lease by now, or were abandoned."""
        before_ns = self._backend.now_ns() - PART_LEASE_MS * 1_000_000
        while self._downloads:
            ticket, (began_ns, _) = next(iter(self._downloads.items()))
            if began_ns > before_ns:
                return
            self._end(ticket)
