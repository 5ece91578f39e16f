"""Reads a key's values in a bucket, and replaces the values that a client has seen.

A read asks a quorum, or one replica if no quorum answers. A write succeeds as long as one node
can store it, as a hint if necessary (ANY). Retrying a write at ANY writes the same rows.
"""

from collections.abc import Callable, Sequence
from functools import partial
from hashlib import blake2b
from typing import NamedTuple

from anel.data import mutation
from anel.data.bucket_rows import (
    BOOT_ID_SIZE,
    NODE_SIZE,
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
from anel.data.token import murmur3_token
from anel.doors.http.buckets.context import Context
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.ring import Ring
from anel.errors import AlreadyExists, AnelError, Failed, Timeout, Unavailable
from anel.limits import BUCKET_ANSWER_BYTES_MAX, SIBLINGS_MAX

_NO_QUORUM = (Unavailable, Timeout, Failed)
# How far a write's id may be from the ring's time. It covers a client's timeouts at several nodes,
# and delays the purge of the value's tombstone by as much.
WRITE_ID_LIFETIME_S = 300
_US_PER_S = 1_000_000
_ROWS_END = bytes((ROW[0] + 1,))


class Place(NamedTuple):
    bucket: str
    key: str


class Found(NamedTuple):
    """The result of a read.

    Attributes:
        versions: The values that have not been replaced, in order of their dots.
        is_whole: False if the key has more values than fit into one answer.
    """

    versions: Sequence[Version]
    is_whole: bool = True

    @property
    def context(self) -> Context:
        """The causal context that a client has once it has read these values."""
        vector = merged(version.vector for version in self.versions)
        return Context([version.dot for version in self.versions], vector)


class WriteId(NamedTuple):
    """What a client sends with each attempt of one write: the time of the first, and a random text."""

    sent_s: int
    nonce: str

    @property
    def dot(self) -> bytes:
        """The dot of every attempt. Its stamp is above theirs, and so is that of its deletion."""
        name = blake2b(self.nonce.encode(), digest_size=NODE_SIZE + BOOT_ID_SIZE).digest()
        return name + ((self.sent_s + WRITE_ID_LIFETIME_S) * _US_PER_S).to_bytes(8, "big")


class Content(NamedTuple):
    value: bytes
    media_type: str
    write_id: WriteId | None = None


class UntimelyError(Exception):
    """A write's id is too far from the ring's time, `now_s`; nothing was done."""

    def __init__(self, now_s: int) -> None:
        super().__init__(now_s)
        self.now_s = now_s


class Buckets:
    """Reads and writes buckets through one node. `draw` returns random bytes."""

    def __init__(self, backend: Backend, draw: Callable[[int], bytes]) -> None:
        self._backend = backend
        self._ring = Ring(backend)
        self._origin = backend.node + draw(BOOT_ID_SIZE)

    def scope(self, place: Place) -> bytes:
        """Return the bytes that bind a context to one key of this ring."""
        return self._backend.ring_id + partition_key(*place)

    async def read(self, place: Place) -> Found:
        table = self._table()
        try:
            return await self._read(table, place, ConsistencyLevel.QUORUM)
        except _NO_QUORUM:
            return await self._read(table, place, ConsistencyLevel.ONE)

    async def write(self, place: Place, content: Content | None, seen: Context) -> Context:
        """Replace the values in `seen` by `content`, or delete them; other values stay.

        Return the context of a client that has seen this write.

        Raises:
            UntimelyError: The content's id is too old or too new.
        """
        table = self._table()
        write_id = None if content is None else content.write_id
        if content is not None:
            repeated = [] if write_id is None else [write_id.dot]
            await self._check_siblings(table, place, [*seen.dots, *repeated])
        backend = self._backend
        now = backend.now()
        if (
            write_id is not None
            and abs(now // _US_PER_S - write_id.sent_s) >= WRITE_ID_LIFETIME_S
        ):
            raise UntimelyError(now // _US_PER_S)
        # A deletion must be later than its value, whose writer's clock may be ahead of ours.
        after = max((now, *(stamp_of(dot) + 1 for dot in seen.dots)))
        # No dot is that far ahead. So it also outranks a value restored over an earlier deletion.
        at = max(after, now + 2 * WRITE_ID_LIFETIME_S * _US_PER_S)
        records = {suffix_of(dot): removed(at, after) for dot in seen.dots}
        known = Context()
        if content is not None:
            dot = self._origin + now.to_bytes(8, "big") if write_id is None else write_id.dot
            count = seen.vector.get(backend.node, 0) + 1
            vector = bounded({**seen.vector, backend.node: count})
            version = Version(dot, content.value, content.media_type, vector, now)
            records[suffix_of(dot)] = written(version)
            known = Context([dot], vector)
        if records:
            change = mutation.encode(now, _prefix(table, place), sorted(records.items()))
            await self._store(table, change)
        return known

    async def _store(self, table: Table, change: bytes) -> None:
        # The coordinator must not stamp it again: its dot bounds its timestamp.
        write = partial(self._ring.write, table, change, server_stamped=False)
        try:
            await write(ConsistencyLevel.QUORUM)
        except Unavailable:
            await write(ConsistencyLevel.ANY)
        except (Timeout, Failed) as unknown:
            try:
                await write(ConsistencyLevel.ANY)
            except AnelError as error:  # It may say that nothing was done, which is not known.
                raise unknown from error

    def _table(self) -> Table:
        """Return the table. A read creates it too, since other nodes may have values already."""
        return self._ring.own_table(BUCKETS, BUCKETS_TABLE, TABLES[BUCKETS_TABLE])

    async def _check_siblings(
        self, table: Table, place: Place, replaced: Sequence[bytes]
    ) -> None:
        try:
            found = await self._read(table, place, ConsistencyLevel.ONE)
        except AnelError:
            return  # No replica answers, and the write can still be kept as a hint.
        if sum(version.dot not in replaced for version in found.versions) >= SIBLINGS_MAX:
            raise AlreadyExists(
                f"the key already has {SIBLINGS_MAX} conflicting values; nothing was done: read "
                "the key and write one value with the ETag of that read"
            )

    async def _read(self, table: Table, place: Place, level: ConsistencyLevel) -> Found:
        """Read all pages of a key, since the rows of replaced values stay until a purge."""
        prefix, now_ms = _prefix(table, place), self._backend.now_ms()
        versions: list[Version] = []
        size = 0
        async for page in self._ring.scan(table, prefix + ROW, prefix + _ROWS_END, level):
            for key, raw in page.rows:
                version = read(key[len(prefix) + len(ROW) :], raw, now_ms)
                if version is None:
                    continue
                size += len(version.value)
                if len(versions) == SIBLINGS_MAX or (
                    versions and size > BUCKET_ANSWER_BYTES_MAX
                ):
                    return Found(versions, is_whole=False)
                versions.append(version)
        return Found(versions)


def _prefix(table: Table, place: Place) -> bytes:
    whole = partition_key(*place)
    return mutation.prefix_of(table.id, murmur3_token(whole), whole)
