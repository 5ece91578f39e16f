"""`ObjectStore`: buckets, objects and multipart uploads, through one node.

Every call on one key is linearizable. Bytes are stored first, as `Content`, and one program
then attaches them to a key, and an `Intake` deletes the bytes of a refused write.
The parts of what a program replaces or deletes go to the node's reclaimer.
Refusals are `ObjectError`s. Callers validate names, sizes and the order of parts.
"""

from collections.abc import Callable, Iterable, Sequence
from copy import copy
from functools import cached_property, partial
from types import NoneType
from typing import cast

from msgspec import Raw, msgpack
from msgspec.structs import replace

from anel.data.schema.schema import S3
from anel.data.size_limits import LimitChange
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.objects import commands
from anel.doors.kit.objects.commands import Command, Scanned, read_answer
from anel.doors.kit.objects.evaluator import common_prefix, not_empty
from anel.doors.kit.objects.intake import Intake, content_of
from anel.doors.kit.objects.records import (
    NULL,
    Bucket,
    Cause,
    Condition,
    Content,
    Entry,
    Event,
    Listing,
    MarkerError,
    Metadata,
    Notification,
    Object,
    ObjectError,
    PublicAccess,
    Rule,
    Source,
    Upload,
    UploadedPart,
    stamp_in,
)
from anel.doors.kit.objects.rows import (
    CATALOG,
    ENTRY,
    HEAD,
    HISTORY,
    OBJECTS,
    PAST,
    SHARDS,
    TABLES,
    TRANSACTIONS,
    UPLOAD,
    place_of,
    row_of,
    shard_of,
    shards_of,
    upload_row,
)
from anel.doors.kit.parts.lease import Lease
from anel.doors.kit.parts.pace import pace_of
from anel.doors.kit.parts.reader import PartReader
from anel.doors.kit.parts.reclaimer import Reclaimer, reclaimer_of
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.ring import call, limited_of
from anel.errors import AnelError
from anel.files.rows import PART_BYTES, Extent, cut, prefix_of, versions_of
from anel.flow import gather
from anel.limits import (
    OBJECT_DELETIONS_AT_ONCE,
    OBJECT_ROWS_SCANNED_MAX,
    S3_PARTS_MAX,
)
from anel.programs.program import Language, Program

_ALWAYS, _NO_CAUSE, _NO_METADATA = Condition(), Cause(), Metadata()
_DELETED = cast("type[Entry | bool]", Entry | bool)
_AMENDED = cast("type[str | None]", str | None)
_UPLOAD_ID_LENGTH = 32
_MANY_EXTENTS = 500  # Decoding them and their parts takes half a millisecond.
_SHARE_TRIES = 3  # A source that is replaced so often within milliseconds is small.


class ObjectStore:
    """Reads and writes buckets, objects and multipart uploads through one node.

    Args:
        draw: Returns random bytes.
    """

    def __init__(self, backend: Backend, draw: Callable[[int], bytes]) -> None:
        self.backend = backend
        self.parts = PartStore(backend, draw, S3)
        self.ring = self.parts.ring
        # Clients fetch a large object in thousands of ranges, and each looks it up again.
        self._latest_large: tuple[Raw, Object] | None = None
        self._creator = ""

    def confined_to(self, creator: str) -> ObjectStore:
        """Return a store that configures and deletes only in the buckets of one creator."""
        confined = copy(self)
        confined._creator = creator
        return confined

    @cached_property
    def _reclaimer(self) -> Reclaimer:
        return reclaimer_of(self.parts)

    @property
    def is_in_use(self) -> bool:
        """Whether the tables exist.

        Any other call creates them, which must not happen without a login, or in a ring that is
        to be restored.
        """
        return self.backend.schema.keyspace(S3) is not None

    # Buckets.

    async def create_bucket(
        self,
        name: str,
        region: str = "",
        documents: dict[str, bytes] | None = None,
        *,
        public: PublicAccess | None = None,
        versioning: str = "",
        creator: str = "",
    ) -> Bucket:
        self._table()
        bare = Bucket(name, self.backend.now_ms(), region)
        head = replace(bare, public=public, versioning=versioning, creator=creator)
        bucket = replace(head, documents=documents or {})
        first, *others = shards_of(name)
        await self._transact(
            (CATALOG, commands.Register(bare)),
            (first, commands.Create(bucket)),
            *((shard, commands.Create(head)) for shard in others),
        )
        return bucket

    async def get_bucket(self, name: str) -> Bucket:
        return await self.run(shards_of(name)[0], commands.Describe(), Bucket)

    async def find_bucket(self, name: str) -> Bucket | None:
        """Return a bucket, or None if there is none. This creates no tables."""
        try:
            return await self.get_bucket(name) if self.is_in_use else None
        except ObjectError as error:
            if error.reason != "NoSuchBucket":
                raise
            return None

    async def list_buckets(self) -> list[Bucket]:
        """Return the name, the region and the time of creation of every bucket, by name."""
        return await self.run(CATALOG, commands.ListBuckets(), list[Bucket])

    async def delete_bucket(self, name: str) -> None:
        """Delete a bucket that has no versions and no markers, and abort its uploads.

        Passing over millions of deleted keys takes longer than a transaction may hold its locks. So
        the bucket is listed first, and the transaction only checks that none was added since.
        """
        shards = shards_of(name)
        watch = partial(self.run, command=commands.Watch(), answer=int)
        watches = await gather(self.backend, [partial(watch, shard) for shard in shards])
        if (await self.list_versions(name, limit=1)).entries:
            raise not_empty()
        uploads = await self.list_uploads(name, limit=1)
        drops = zip(shards, (commands.Drop(it, self._creator) for it in watches), strict=True)
        await self._transact((CATALOG, commands.Unregister(name)), *drops)
        if uploads.entries:
            pace_of(self.parts).request_sweep()  # The transaction does not report their parts.

    async def configure(
        self,
        name: str,
        kind: str,
        document: bytes | None,
        *,
        rules: Iterable[Rule] | None = None,
        notifications: Iterable[Notification] | None = None,
        public: PublicAccess | None = None,
        versioning: str | None = None,
        expected: Bucket | None = None,
    ) -> None:
        """Set or delete one configuration document of a bucket.

        The `rules`, `notifications`, `public` access or `versioning` that follow from it change in
        the same transaction. If the bucket is not as `expected`, the error is OperationAborted.
        """
        shards = shards_of(name)
        change = commands.SetDocument(kind, document, expected, self._creator)
        if all(each is None for each in (rules, notifications, public, versioning)):
            return await self.run(shards[0], change, NoneType)
        new = commands.SetRules(
            None if rules is None else tuple(rules),
            None if notifications is None else tuple(notifications),
            public,
            versioning,
        )
        return await self._transact((shards[0], change), *((shard, new) for shard in shards))

    async def change_limit(self, change: LimitChange) -> bool:
        """Set the size limit of a bucket that exists, or remove that of any."""
        self._table()
        if change.size_bytes:
            await self.get_bucket(change.name)
        return await self.ring.change_limit(change)

    # Bytes.

    def intake(self, bucket: str) -> Intake:
        """Begin a client's upload."""
        return Intake(self.parts, limited_of(self.backend, self._table().id, bucket))

    async def write(self, data: bytes) -> Content:
        """Store bytes without a reservation. The sweeper deletes them unless they are committed."""
        self._table()
        return await Intake(self.parts, None).write(data)

    async def share(
        self,
        bucket: str,
        key: str,
        span: Callable[[Object], range] | None = None,
        version_id: str = "",
    ) -> tuple[Object, Content]:
        """Prepare a copy that shares the source's bytes instead of duplicating them.

        Return the source object and its content, or only the byte range that `span` selects.
        The bytes are shared only if the source still has them after their renewal, since whoever
        replaced it earlier may be deleting them (CORRECTNESS 29).
        """

        def extents_of(source: Object) -> tuple[Extent, ...]:
            wanted = range(source.size) if span is None else span(source)
            return tuple(cut(source.extents, wanted.start, wanted.stop))

        not_after_ms = self.parts.lease_end_ms()
        source = await self.get(bucket, key, version_id)
        extents = extents_of(source)
        if not versions_of(extents):  # The source is inline or empty, so nothing is shared.
            return source, Content(extents, not_after_ms)
        for _ in range(_SHARE_TRIES):
            await self.parts.renew(extents)
            source = await self.get(bucket, key, version_id)
            renewed, extents = extents, extents_of(source)
            if extents == renewed:
                return source, Content(extents, not_after_ms)
        return source, await self._duplicate(Content(extents, not_after_ms))

    async def _duplicate(self, content: Content) -> Content:
        """Store the bytes of a source that was just read as a new version."""
        whole = Extent(self.parts.draw(16), 0, content.size)
        reader, lease = (
            self.read(content),
            Lease(self.parts, [whole], self.parts.lease_end_ms()),
        )
        try:
            data = b""
            for number, start in enumerate(range(0, whole.size, PART_BYTES)):
                lease.touch()
                while len(data) < min(PART_BYTES, whole.size - start):
                    data += await reader.next_piece() or b""
                await self.parts.add_part(whole.version, number, data[:PART_BYTES])
                data = data[PART_BYTES:]
        finally:
            reader.close()
            lease.end()
        return content_of(whole, lease.not_after_ms)

    def read(
        self, stored: Object | Content, start: int = 0, stop: int | None = None
    ) -> PartReader:
        """Begin to read bytes. After `get`, call this before any `await`, or they may be gone."""
        stop = stored.size if stop is None else stop
        not_after_ms = stored.not_after_ms if isinstance(stored, Content) else 0
        downloads = self._reclaimer.downloads
        return PartReader(
            self.parts, stored.extents, start, stop, not_after_ms, downloads=downloads
        )

    # Objects.

    async def get(self, bucket: str, key: str, version_id: str = "") -> Object:
        """Return a version, by default the current one; a delete marker is a `MarkerError`."""
        with self._reclaimer.downloads.lookup():
            raw = await self.run(shard_of(bucket, key), commands.Get(key, version_id), Raw)
        if self._latest_large is not None and self._latest_large[0] == raw:
            return self._latest_large[1]
        found = msgpack.decode(raw, type=Object)
        if found.is_marker:
            raise MarkerError(found, is_named=bool(version_id))
        if len(found.extents) >= _MANY_EXTENTS:
            self._latest_large = raw, found
        return found

    async def put(
        self,
        bucket: str,
        key: str,
        content: Content,
        etag: str,
        *,
        checksum: str = "",
        metadata: Metadata = _NO_METADATA,
        condition: Condition = _ALWAYS,
        cause: Cause = _NO_CAUSE,
        source: Source | None = None,
    ) -> Object:
        """Store an object. If its key has changed since `source`, the error is OperationAborted."""
        command = commands.Put(key, content, etag, checksum, metadata, condition, cause, source)
        stored = await self.run(shard_of(bucket, key), command, Object)
        return replace(stored, extents=content.extents)

    async def delete(
        self,
        bucket: str,
        key: str,
        version_id: str = "",
        *,
        condition: Condition = _ALWAYS,
        cause: Cause = _NO_CAUSE,
    ) -> Entry | bool:
        """Delete an object or one of its versions, and return whether there was one.

        A bucket with versioning answers with the version that it has removed instead, or, if none
        is named, with the delete marker that it has added.
        """
        command = commands.Delete(key, condition, cause, version_id, self._creator)
        return await self.run(shard_of(bucket, key), command, _DELETED)

    async def delete_many(
        self,
        bucket: str,
        keys: Iterable[tuple[str, str, Condition]],
        *,
        cause: Cause = _NO_CAUSE,
    ) -> list[Entry | bool | AnelError]:
        """Delete keys or their versions independently, and return the outcome of each."""

        async def delete(
            key: str, version_id: str, when: Condition
        ) -> Entry | bool | AnelError:
            try:
                return await self.delete(bucket, key, version_id, condition=when, cause=cause)
            except AnelError as error:
                return error

        await self.get_bucket(bucket)
        deletions = [partial(delete, *each) for each in keys]
        return await gather(self.backend, deletions, at_most=OBJECT_DELETIONS_AT_ONCE)

    async def set_tags(
        self,
        bucket: str,
        key: str,
        tags: dict[str, str],
        version_id: str = "",
        *,
        cause: Cause = _NO_CAUSE,
    ) -> str:
        return await self._amend(bucket, commands.SetTags(key, tags, cause, version_id))

    async def set_acl(
        self,
        bucket: str,
        key: str,
        version_id: str = "",
        *,
        is_public: bool,
        cause: Cause = _NO_CAUSE,
    ) -> str:
        return await self._amend(bucket, commands.SetAcl(key, is_public, cause, version_id))

    async def _amend(self, bucket: str, command: commands.SetTags | commands.SetAcl) -> str:
        """Change a version, and return its id if the bucket has versioning."""
        return await self.run(shard_of(bucket, command.key), command, _AMENDED) or ""

    # Multipart uploads.

    async def create_upload(
        self, bucket: str, key: str, metadata: Metadata, initiator: str = ""
    ) -> Upload:
        # The uploads of a key are listed by id, and so in the order in which they began.
        upload_id = f"{self.backend.now():016x}{self.parts.draw(8).hex()}"
        upload = Upload(key, upload_id, self.backend.now_ms(), metadata, initiator)
        await self.run(shard_of(bucket, key), commands.BeginUpload(upload), NoneType)
        return upload

    async def get_upload(self, bucket: str, key: str, upload_id: str) -> Upload:
        upload, _, _ = await self.list_parts(bucket, key, upload_id, limit=0)
        return upload

    async def put_part(
        self,
        bucket: str,
        key: str,
        upload_id: str,
        number: int,
        content: Content,
        etag: str,
        checksum: str = "",
    ) -> UploadedPart:
        assert 1 <= number <= S3_PARTS_MAX
        if content.is_inline:  # One row, and one reply, may list thousands of parts.
            content = await self._duplicate(content)
        command = commands.PutPart(key, _clipped(upload_id), number, content, etag, checksum)
        return await self.run(shard_of(bucket, key), command, UploadedPart)

    async def list_parts(
        self,
        bucket: str,
        key: str,
        upload_id: str,
        *,
        after: int = 0,
        limit: int = S3_PARTS_MAX,
    ) -> tuple[Upload, list[UploadedPart], bool]:
        """Return an upload, its parts with numbers above `after`, and whether more follow."""
        after, limit = min(after, S3_PARTS_MAX), min(limit, S3_PARTS_MAX)
        command = commands.ListParts(key, _clipped(upload_id), after, limit + 1)
        upload, parts = await self.run(
            shard_of(bucket, key), command, tuple[Upload, list[UploadedPart]]
        )
        return upload, parts[:limit], len(parts) > limit

    async def complete_upload(
        self,
        bucket: str,
        key: str,
        upload_id: str,
        parts: Sequence[UploadedPart],
        etag: str,
        *,
        checksum: str = "",
        condition: Condition = _ALWAYS,
        cause: Cause = _NO_CAUSE,
    ) -> Object:
        """Make an object of some parts from `list_parts`, unless one was replaced since."""
        named = [(part.number, part.etag, part.checksum) for part in parts]
        command = commands.Complete(
            key, _clipped(upload_id), named, etag, checksum, condition, cause
        )
        return await self.run(shard_of(bucket, key), command, Object)

    async def abort_upload(self, bucket: str, key: str, upload_id: str) -> None:
        await self.run(
            shard_of(bucket, key), commands.Abort(key, _clipped(upload_id)), NoneType
        )

    # Events.

    async def end_event(self, event: Event) -> None:
        await self.postpone_event(event, None)

    async def postpone_event(self, event: Event, until_ms: int | None) -> None:
        command = commands.SettleEvent(event, until_ms)
        await self.run(shard_of(event.bucket, event.key), command, NoneType)

    # Listings.

    async def list_objects(
        self,
        bucket: str,
        *,
        prefix: str = "",
        delimiter: str = "",
        after: str = "",
        limit: int = 1000,
    ) -> Listing[Entry]:
        """Return the keys and common prefixes that sort after `after`."""
        start = _start(ENTRY, prefix, delimiter, after, row_of(ENTRY, after) + b"\0")
        scan = commands.Scan(ENTRY, prefix, delimiter, start, limit)
        return await self._list(bucket, scan, Scanned[Entry])

    async def list_versions(
        self,
        bucket: str,
        *,
        prefix: str = "",
        delimiter: str = "",
        after: str = "",
        after_id: str = "",
        limit: int = 1000,
    ) -> Listing[Entry]:
        """Return the versions of keys after `after`, and those of that key older than `after_id`."""
        last = place_of(after, await self._stamp_of(bucket, after, after_id))
        start = _start(HISTORY, prefix, delimiter, after, last + b"\0")
        scan = commands.Scan(HISTORY, prefix, delimiter, start, limit)
        return await self._list(bucket, scan, Scanned[Entry])

    async def _stamp_of(self, bucket: str, key: str, version_id: str) -> int:
        """Return a version's stamp; 0, which no version is below, if it cannot be known."""
        if version_id != NULL:
            return stamp_in(version_id) if version_id else 0
        try:
            return (
                await self.run(shard_of(bucket, key), commands.Get(key, NULL), Object)
            ).stamp
        except ObjectError as error:
            if error.reason not in ("NoSuchKey", "NoSuchVersion"):
                raise
            return 0

    async def list_uploads(
        self,
        bucket: str,
        *,
        prefix: str = "",
        delimiter: str = "",
        after: str = "",
        after_id: str = "",
        limit: int = 1000,
    ) -> Listing[Upload]:
        """Return the uploads of keys after `after`, and those of that key after `after_id`."""
        last = upload_row(after, _clipped(after_id) or "g")  # Ids are hexadecimal.
        start = _start(UPLOAD, prefix, delimiter, after, last + b"\0")
        scan = commands.Scan(UPLOAD, prefix, delimiter, start, limit)
        return await self._list(bucket, scan, Scanned[Upload])

    async def _list[Listed: (Entry, Upload)](
        self, bucket: str, scan: commands.Scan, answer: type[Scanned[Listed]]
    ) -> Listing[Listed]:
        """Merge the shards' listings into one page.

        The shard that is furthest behind is read again until no key can be missing from the
        page.
        """
        limit, is_public = scan.count, True
        found: dict[bytes, Listed | str] = {}
        resumes = dict.fromkeys(shards_of(bucket), scan.start)
        asked, count = list(resumes), 2 * limit // SHARDS + 1  # Twice a shard's fair share.
        while True:
            count = min(count, OBJECT_ROWS_SCANNED_MAX)
            scans = [
                partial(
                    self.run,
                    shard,
                    replace(scan, start=resumes.pop(shard), count=count),
                    answer,
                )
                for shard in asked
            ]
            for shard, scanned in zip(asked, await gather(self.backend, scans), strict=True):
                found |= scanned.found
                is_public &= scanned.is_public
                if scanned.resume is not None:
                    resumes[shard] = scanned.resume
            bound = min(resumes.values(), default=PAST)
            sure = sorted(suffix for suffix in found if suffix < bound)
            if len(sure) > limit or not resumes:
                break
            asked = [shard for shard, resume in resumes.items() if resume == bound]
            count = limit + 1 - len(sure)
        page = [found[suffix] for suffix in sure[:limit]]
        last = page[-1] if page and len(sure) > limit else None
        return Listing(
            [each for each in page if not isinstance(each, str)],
            [each for each in page if isinstance(each, str)],
            last if last is None or isinstance(last, str) else last.key,
            is_public,
        )

    # Programs.

    async def run[T](self, partition: bytes, command: Command, answer: type[T]) -> T:
        """Run a command on one partition, and decode its answer."""
        if not isinstance(command, commands.Removal):
            return read_answer(await self._run(partition, command), answer)
        raw, versions = read_answer(
            await self._run(partition, commands.Reclaiming(command)), tuple[Raw, list[bytes]]
        )
        self._reclaimer.take(versions)
        return msgpack.decode(raw, type=answer)

    async def _run(self, partition: bytes, command: Command) -> bytes:
        table = self._table()
        return await self.ring.run(table, _program(table, partition, command))

    async def _transact(self, *steps: tuple[bytes, Command]) -> None:
        """Run commands on several partitions, all or none."""
        table = self._table()
        home = self.ring.own_table(S3, TRANSACTIONS, TABLES[TRANSACTIONS])
        programs = [_program(table, partition, command) for partition, command in steps]
        run = partial(
            self.backend.transactions.run, home.id, programs, _are_done, has_vetoes=True
        )
        answers: list[bytes] = await call(run)
        for answer in answers:
            read_answer(answer, NoneType)

    def _table(self) -> Table:
        table = self.parts.table(OBJECTS)
        if table is None:
            self.ring.check_not_refilling()
            self.backend.schema.found_tables(S3, TABLES)
            table = self.ring.own_table(S3, OBJECTS, TABLES[OBJECTS])
        return table


def _program(table: Table, partition: bytes, command: Command) -> Program:
    payload, writes = commands.encode(command), not isinstance(command, commands.READS)
    return Program(Language.OBJECTS, prefix_of(table, partition), (HEAD,), payload, writes)


def _are_done(answers: list[bytes]) -> bool:
    return all(answer.startswith(commands.DONE) for answer in answers)


def _clipped(upload_id: str) -> str:
    """Truncate an upload id to fit into a row's key; an invalid id stays invalid."""
    return upload_id[: _UPLOAD_ID_LENGTH + 1]


def _start(kind: bytes, prefix: str, delimiter: str, after: str, next_row: bytes) -> bytes:
    """Return the first suffix of a listing; `next_row` is the one that follows `after`."""
    if folder := common_prefix(after, prefix, delimiter):
        return row_of(kind, folder, PAST)
    return max(row_of(kind, prefix), next_row if after else b"")
