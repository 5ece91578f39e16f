"""Buckets over a node: read the values of a key, and write one in the place of those seen.

A read asks a quorum, and one replica where no quorum answers. A write does likewise: it is
taken as long as one node can keep it, if need be as a hint (ANY). Sent a second time it is the
same write, so that the second level costs nothing but time.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple, Protocol, TypeAlias

from anel.coordinator.fault import guarded
from anel.data import mutation
from anel.data.bucket_rows import (
    LIFE_SIZE,
    TABLES,
    Version,
    bounded,
    merged,
    partition_key,
    read,
    removed,
    stamp_of,
    suffix_of,
    written,
)
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW
from anel.data.schema.schema import BUCKETS, BUCKETS_TABLE
from anel.data.schema.schema_state import TableDefinition
from anel.data.token import murmur3_token
from anel.doors.http.buckets.context import Context
from anel.doors.kit.backend import Page, Table
from anel.env import Callback
from anel.errors import AlreadyExists, AnelError, Failed, NotReady, Timeout, Unavailable
from anel.limits import BUCKET_ANSWER_BYTES_MAX, SIBLINGS_MAX

_AWAY = (Unavailable, Timeout, Failed)  # Of a quorum; fewer may still do.
_ROWS_END = bytes((ROW[0] + 1,))


class BucketBackend(Protocol):
    """A node, as buckets see it: what all doors ask of one, and what dots are made of."""

    now: Callable[[], int]
    now_ms: Callable[[], int]
    read_page: Callable[..., None]
    write: Callable[..., None]
    node: bytes

    @property
    def ring_id(self) -> bytes:
        """Its ring's."""

    def post(self, callback: Callback) -> None:
        """Run a callback soon."""

    def table(self, keyspace: str, name: str) -> Table | None:
        """Return a table as it is now."""

    def draw(self, size: int, /) -> bytes:
        """Return random bytes."""

    def found_tables(self, keyspace: str, tables: Mapping[str, TableDefinition]) -> None:
        """Make tables that belong to the node."""


class Place(NamedTuple):
    """Where values are."""

    bucket: str
    key: str


class Found(NamedTuple):
    """What a read has found.

    Attributes:
        versions: Values that nobody has replaced, in order of their dots.
        is_whole: False: there are more than one answer takes.
    """

    versions: Sequence[Version]
    is_whole: bool = True

    @property
    def context(self) -> Context:
        """What a client has seen that was told of it."""
        vector = merged(version.vector for version in self.versions)
        return Context([version.dot for version in self.versions], vector)


class Content(NamedTuple):
    """What is written."""

    value: bytes
    media_type: str


WhenFound: TypeAlias = Callable[[Found | AnelError], None]
WhenWritten: TypeAlias = Callable[[Context | AnelError], None]
"""Takes the context of a client that has seen what it replaced, and what it wrote."""


class Buckets:
    """All buckets, through one node.

    Args:
        backend: The node.
    """

    def __init__(self, backend: BucketBackend) -> None:
        self._backend = backend
        self._origin = backend.node + backend.draw(LIFE_SIZE)

    def scope(self, place: Place) -> bytes:
        """Name a key and its ring, so that no context of another one passes for its own."""
        return self._backend.ring_id + partition_key(*place)

    def read(self, place: Place, done: WhenFound) -> None:
        """Find the values of a key."""
        table = self._table()
        if table is None:
            done(Found(()))  # Nothing was ever written to a bucket.
            return
        prefix = _prefix(table, place)

        def answered(found: Found | AnelError) -> None:
            if isinstance(found, _AWAY):
                _Reading(self._backend, table, prefix, ConsistencyLevel.ONE, done).start()
            else:
                done(found)

        _Reading(self._backend, table, prefix, ConsistencyLevel.QUORUM, answered).start()

    def write(
        self, place: Place, content: Content | None, seen: Context, done: WhenWritten
    ) -> None:
        """Put a value in the place of those seen; None only removes these.

        What the writer has not seen stays beside it.
        """
        table = self._table()
        if table is None:
            self._backend.found_tables(BUCKETS, TABLES)
            table = self._table()
        if table is None:
            done(NotReady("the buckets table has not been created yet; nothing was done"))
            return
        prefix = _prefix(table, place)
        put = guarded(partial(self._put, table, prefix, content, seen, done), done)
        if content is None:
            put()
            return

        def counted(found: Found | AnelError) -> None:
            versions = () if isinstance(found, AnelError) else found.versions
            if sum(version.dot not in seen.dots for version in versions) < SIBLINGS_MAX:
                put()
            else:
                done(
                    AlreadyExists(
                        f"the key already has {SIBLINGS_MAX} conflicting values; nothing was "
                        "done: read the key and write one value with the ETag of that read"
                    )
                )

        _Reading(self._backend, table, prefix, ConsistencyLevel.ONE, counted).start()

    def _table(self) -> Table | None:
        return self._backend.table(BUCKETS, BUCKETS_TABLE)

    def _put(
        self,
        table: Table,
        prefix: bytes,
        content: Content | None,
        seen: Context,
        done: WhenWritten,
    ) -> None:
        backend = self._backend
        now = backend.now()
        # Above what it removes, though another node's clock may be ahead of this one's.
        after = max((now, *(stamp_of(dot) + 1 for dot in seen.dots)))
        records = [(suffix_of(dot), removed(after)) for dot in seen.dots]
        known = Context()
        if content is not None:
            dot = self._origin + now.to_bytes(8, "big")
            count = seen.vector.get(backend.node, 0) + 1
            vector = bounded({**seen.vector, backend.node: count})
            version = Version(dot, content.value, content.media_type, vector)
            records.append((suffix_of(dot), written(version)))
            known = Context([dot], vector)
        if not records:
            done(known)
            return
        change = mutation.encode(now, prefix, sorted(records))

        def write(level: ConsistencyLevel) -> None:
            # As if clients had stamped it: nothing hides a dot of its own, and a write that was
            # stamped anew would not have the timestamp of its dot.
            take = guarded(partial(answered, level), done)
            backend.write(table, change, level, take, server_stamped=False)

        def answered(level: ConsistencyLevel, failure: AnelError | None) -> None:
            if level is not ConsistencyLevel.ANY and isinstance(failure, _AWAY):
                write(ConsistencyLevel.ANY)
            else:
                done(known if failure is None else failure)

        write(ConsistencyLevel.QUORUM)


class _Reading:
    """One key's rows, page after page: those of replaced values stay until a purge."""

    def __init__(
        self,
        backend: BucketBackend,
        table: Table,
        prefix: bytes,
        level: ConsistencyLevel,
        done: WhenFound,
    ) -> None:
        self._backend = backend
        self._table = table
        self._prefix = prefix
        self._level = level
        self._done = done
        self._now_ms = backend.now_ms()
        self._versions: list[Version] = []
        self._size = 0

    def start(self) -> None:
        """Read the first page."""
        self._read(self._prefix + ROW)

    def _read(self, start: bytes) -> None:
        end = self._prefix + _ROWS_END
        take = guarded(self._take, self._done)
        self._backend.read_page(self._table, start, end, self._level, take, records_max=0)

    def _take(self, page: Page | AnelError) -> None:
        if isinstance(page, AnelError):
            self._done(page)
            return
        head = len(self._prefix) + len(ROW)
        for key, raw in page.rows:
            version = read(key[head:], raw, self._now_ms)
            if version is None:
                continue
            self._size += len(version.value)
            is_full = len(self._versions) == SIBLINGS_MAX
            if is_full or (self._versions and self._size > BUCKET_ANSWER_BYTES_MAX):
                self._done(Found(self._versions, is_whole=False))
                return
            self._versions.append(version)
        resume = page.resume
        if resume is None:
            self._done(Found(self._versions))
        else:
            self._backend.post(guarded(partial(self._read, resume), self._done))


def _prefix(table: Table, place: Place) -> bytes:
    whole = partition_key(*place)
    return mutation.prefix_of(table.id, murmur3_token(whole), whole)
