"""Stores versions in plain tables.

A version is an immutable byte sequence, stored as its parts and a list of those parts.

Parts never change, so any replica's copy will do. One replica is asked, and a quorum only if
that one lacks the part or cannot read it. This node's own copy is used directly if it has the
checksum in the version's list. Recent parts are cached: many clients may be fetching the same
bytes, and a slow client then holds no memory of its own.
"""

from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import cached_property, partial
from hashlib import blake2b, sha256
from itertools import batched

from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.doors.kit.admission import Admission
from anel.doors.kit.backend import Backend
from anel.doors.kit.ring import Ring, call, spawn
from anel.env import address_text
from anel.errors import (
    AnelError,
    Failed,
    NotReady,
    Overloaded,
    RequestFailed,
    Timeout,
    Unavailable,
)
from anel.files.rows import (
    LISTS,
    ONLY_ROW,
    PART_BYTES,
    PARTS,
    RENEWAL_NUMBER,
    Extent,
    Part,
    cells_of,
    crc_of,
    list_range,
    list_suffix,
    prefix_of,
    read_list,
    stamped_key,
    versions_of,
    written,
)
from anel.flow import gather
from anel.limits import (
    CLIENT_BUFFER_BYTES_MAX,
    CLOCK_DRIFT_MS_MAX,
    FILE_CACHE_BYTES,
    FILE_CROWDED_CACHE_BYTES,
    FILE_PART_MS_MAX,
    FILE_WHOLE_DOWNLOADS_MAX,
    FILE_WRITE_TRIES_MAX,
    PART_LEASE_MS,
    VERSION_FILTER_BYTES,
)
from anel.storage.summary import after

_ENTRY_BYTES = 200  # What a cached part costs beyond its bytes; objects can be tiny.
_PAUSE_MS = 250  # Before a write is tried again.
_WRITES_AT_ONCE = 16
_LIST_ROWS_AT_ONCE = 100  # Deleted by one write, which takes a replica about a millisecond.
_RETRIED = (Unavailable, Timeout, Failed, Overloaded)


class VersionFilter:
    """The versions in use, as a Bloom filter, so that a sweep's memory does not grow with the ring.

    A false positive keeps a version until the next sweep, which has another salt.
    """

    def __init__(self, salt: bytes) -> None:
        self._salt = salt
        self._bits = bytearray(VERSION_FILTER_BYTES)

    def add(self, version: bytes) -> None:
        for index, bit in self._places(version):
            self._bits[index] |= 1 << bit

    def __contains__(self, version: object) -> bool:
        assert isinstance(version, bytes)
        return all(self._bits[index] >> bit & 1 for index, bit in self._places(version))

    def _places(self, version: bytes) -> list[tuple[int, int]]:
        number = int.from_bytes(
            blake2b(version, digest_size=8, salt=self._salt).digest(), "big"
        )
        return [divmod(half % (8 * len(self._bits)), 8) for half in divmod(number, 1 << 32)]


class PartStore:
    """Reads and writes the versions of one keyspace through one node.

    Attributes:
        draw: Returns random bytes.
        large_downloads: The readers that are sending more than one piece to a client.
        whole_downloads_max: So many of those are sent whole parts.
        lease_ms: For how long after a version's last write a new reference to it may be committed.
        shares_equal_parts: A part's key is its SHA-256, not a `stamped_key`. That stores equal
            parts once, and costs a second scan for each batch of a sweep.
    """

    shares_equal_parts = False

    def __init__(self, backend: Backend, draw: Callable[[int], bytes], keyspace: str) -> None:
        self.backend = backend
        self.keyspace = keyspace
        self.lease_ms = PART_LEASE_MS
        self.cache_bytes = FILE_CACHE_BYTES
        self.ring = Ring(backend)
        self.draw = draw
        self.large_downloads: dict[object, None] = {}
        self.whole_downloads_max = FILE_WHOLE_DOWNLOADS_MAX
        self._recent: OrderedDict[bytes, bytes] = OrderedDict()
        self._recent_bytes = 0
        self._readers: dict[bytes, list[Callable[[bytes | AnelError], None]]] = {}

    @cached_property
    def admission(self) -> Admission:
        """The window that the parts of all uploads share. No part is refused for its wait."""
        return Admission(self.backend, FILE_PART_MS_MAX, refuses=False)

    @property
    def is_crowded(self) -> bool:
        """Whether there are too many downloads to send whole parts to each."""
        return len(self.large_downloads) > self.whole_downloads_max

    def fit_downloads_to(self, buffer_bytes: int) -> None:
        """Send whole parts to fewer downloads if `limits.client_buffer_bytes` is below its default."""
        share = FILE_WHOLE_DOWNLOADS_MAX * buffer_bytes // CLIENT_BUFFER_BYTES_MAX
        self.whole_downloads_max = min(share, FILE_WHOLE_DOWNLOADS_MAX)

    def table(self, name: str) -> Table | None:
        """Return one of the keyspace's tables, or None if nothing was ever stored."""
        return self.backend.table(self.keyspace, name)

    async def scan(self, name: str, take: Callable[[bytes, bytes], None]) -> None:
        """Call `take` with the store key and the value of each row of a table."""
        if (table := self.table(name)) is not None:
            async for page in self.ring.scan(table, table.id, after(table.id)):
                for key, raw in page.rows:
                    take(key, raw)

    def lease_end_ms(self) -> int:
        """Return the deadline for committing a reference to a version written from now on.

        It also applies to versions that are renewed after this call.
        """
        return self.backend.now_ms() + self.lease_ms - CLOCK_DRIFT_MS_MAX

    async def put(self, data: bytes) -> Extent:
        """Store bytes as a new version."""
        version = self.draw(16)
        parts = [
            await self.add_part(version, number, data[start : start + PART_BYTES])
            for number, start in enumerate(range(0, len(data), PART_BYTES))
        ]
        return Extent(version, 0, len(data), parts[0] if len(parts) == 1 else None)

    async def renew(self, extents: Iterable[Extent]) -> None:
        """Renew the leases of versions that are about to get another reference.

        A write to a version's list keeps the sweeper from deleting it (CORRECTNESS 29).
        """
        suffix, row_at = list_suffix(RENEWAL_NUMBER), partial(written, {b"renewed": b""})
        versions = dict.fromkeys(versions_of(extents))
        await self.for_each(versions, partial(self.write, LISTS, suffix=suffix, row_at=row_at))

    async def for_each[T](
        self, items: Iterable[T], write: Callable[[T], Awaitable[None]]
    ) -> None:
        """Run a write for each of many items, a few at a time."""
        rest = iter(items)

        async def work() -> None:
            for item in rest:
                await write(item)
                await self.ring.let_others_run()

        await gather(self.backend, [work] * _WRITES_AT_ONCE)

    async def add_part(self, version: bytes, number: int, data: bytes) -> Part:
        """Add a part to a version's list, and only then store it: the sweeper relies on this."""
        stamp = self.backend.now()
        key = sha256(data).digest() if self.shares_equal_parts else stamped_key(version, stamp)
        part = Part(key, crc_of(data))

        def listed(now: int) -> bytes:
            nonlocal stamp
            if self.shares_equal_parts:  # It must be newer than a sweep that missed this row.
                stamp = now
            return written({b"part": key, b"crc": part.crc}, stamp)

        # Only this node writes the row, so a probe would cost a round trip and find nothing.
        await self.write(LISTS, version, list_suffix(number), listed, server_stamped=False)
        # A late part must not be raised above the sweeper's deletion: no list would name it.
        hollow_row = written({b"data": b""}, stamp)
        build = partial(
            mutation.one_value, suffix=ONLY_ROW, hollow_row=hollow_row, pieces=[data]
        )
        await self._send(PARTS, key, build, server_stamped=False)
        return part

    async def delete_part(self, key: bytes, timestamp: int) -> None:
        """Delete a part as of a timestamp; its cell's tombstone frees the bytes without a purge."""
        now = self.backend.now()
        entries = row.row_deletion(timestamp, now), row.tombstone(b"data", timestamp, now)
        await self._delete(PARTS, key, [(ONLY_ROW, row.encode(entries))], now)

    async def delete_list(self, version: bytes, timestamps: Mapping[int, int]) -> None:
        """Delete rows of a version's list, each number as of its timestamp, in the given order."""
        for rows in batched(list(timestamps.items()), _LIST_ROWS_AT_ONCE, strict=False):
            now = self.backend.now()
            deletions = [
                (list_suffix(number), row.encode([row.row_deletion(timestamp, now)]))
                for number, timestamp in rows
            ]
            await self._delete(LISTS, version, sorted(deletions), now)

    async def _delete(
        self, name: str, key: bytes, deletions: list[tuple[bytes, bytes]], issued: int
    ) -> None:
        if (table := self.table(name)) is not None:
            change = mutation.encode(issued, prefix_of(table, key), deletions)
            await self.ring.write(table, change, server_stamped=False)

    async def write(
        self,
        name: str,
        key: bytes,
        suffix: bytes,
        row_at: Callable[[int], bytes],
        *,
        server_stamped: bool = True,
    ) -> None:
        """Write the row that `row_at` builds from a timestamp; retry transient errors."""

        def build(now: int, prefix: bytes) -> bytes:
            return mutation.one_row(now, prefix, suffix, row_at(now))

        await self._send(name, key, build, server_stamped=server_stamped)

    async def _send(
        self,
        name: str,
        key: bytes,
        build: Callable[[int, bytes], bytes],
        *,
        server_stamped: bool,
    ) -> None:
        """Write the mutation that `build` makes of a time and a partition's prefix, with retries."""
        table = self.table(name)
        if table is None:
            raise NotReady(f"the tables of {self.keyspace} are gone")

        async def attempt() -> None:
            change = build(self.backend.now(), prefix_of(table, key))
            await self.ring.write(table, change, server_stamped=server_stamped)

        for _ in range(FILE_WRITE_TRIES_MAX - 1):
            try:
                return await attempt()
            except _RETRIED as error:
                error.__traceback__ = None  # Its frames would keep the part until a collection.
            await self.ring.sleep(_PAUSE_MS)
        return await attempt()

    async def list_parts(self, version: bytes, start: int) -> dict[int, Part]:
        """Return a page of a version's parts by number, from `start` on."""
        table = self.table(LISTS)
        if table is None:
            return {}
        prefix = prefix_of(table, version)
        page = await self.ring.read_page(table, *list_range(prefix, start))
        return read_list(prefix, page.rows, self.backend.now_ms())

    async def part(self, part: Part) -> bytes:
        """Return a part's bytes. Concurrent requests for the same part share one read."""
        if (data := self._recent.get(part.digest)) is not None:
            self._recent.move_to_end(part.digest)
            return data
        return await call(partial(self._join_readers, part))

    def _join_readers(self, part: Part, done: Callable[[bytes | AnelError], None]) -> None:
        readers = self._readers.setdefault(part.digest, [])
        readers.append(done)
        if len(readers) == 1:
            spawn(partial(self._read_part, part), partial(self._deliver, part.digest))

    def _deliver(self, digest: bytes, outcome: bytes | AnelError) -> None:
        if isinstance(outcome, bytes):
            self._recent[digest] = outcome
            self._recent_bytes += len(outcome) + _ENTRY_BYTES
            bytes_max = FILE_CROWDED_CACHE_BYTES if self.is_crowded else self.cache_bytes
            while self._recent_bytes > bytes_max:
                self._recent_bytes -= len(self._recent.popitem(last=False)[1]) + _ENTRY_BYTES
        for done in self._readers.pop(digest):
            done(outcome)

    async def _read_part(self, part: Part) -> bytes:
        table = self.table(PARTS)
        if table is None:
            raise RequestFailed(f"the tables of {self.keyspace} are gone")
        key = prefix_of(table, part.digest) + ONLY_ROW
        # If the cheap reads fail, the quorum read reports why.
        with suppress(AnelError):
            filed = self.backend.get_part(key)
            if filed is not None and filed[1].to_bytes(4, "big") == part.crc:
                return filed[0]
        with suppress(AnelError):
            own = self._data_in(self.backend.get_unverified(key) or b"") if part.crc else None
            if own is not None and crc_of(own) == part.crc:
                return own
        with suppress(AnelError):
            data = self._data_in(await self.ring.read_row(table, key, ConsistencyLevel.ONE))
            if data is not None:
                return data
        data = self._data_in(await self.ring.read_row(table, key))
        if data is None:
            raise RequestFailed(f"part {part.digest.hex()} of {self.keyspace} is missing")
        return data

    def _data_in(self, raw: bytes) -> bytes | None:
        return cells_of(raw, self.backend.now_ms()).get(b"data")


def http_urls(backend: Backend, *, is_secure: bool) -> list[str]:
    """Return the URLs of the nodes' HTTP doors, which track torrents; this node's comes first."""
    places = sorted(backend.places("http"), key=lambda place: not place.is_self)
    return [
        f"{'https' if is_secure else 'http'}://{address_text(place.address)}"
        for place in places
    ]
