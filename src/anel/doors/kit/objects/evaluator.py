"""The language OBJECTS: evaluates one command on the catalog or on a shard of a bucket.

This module runs at the leader.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from typing import Any

from msgspec import Raw
from msgspec.structs import replace

from anel.derived.due_index import by_due_cell, time_in
from anel.doors.kit.object_rows import ObjectRows, object_in
from anel.doors.kit.objects import commands
from anel.doors.kit.objects.records import (
    PRIVATE,
    Bucket,
    Cause,
    Condition,
    Content,
    Entry,
    Event,
    Object,
    ObjectError,
    Upload,
    UploadedPart,
)
from anel.doors.kit.objects.rows import (
    BUCKET,
    DOCUMENTS,
    ENTRY,
    EVENT,
    HEAD,
    LIFECYCLE,
    OBJECT,
    PART,
    PAST,
    UPLOAD,
    WATCH,
    kind_of,
    part_row,
    row_of,
    upload_row,
)
from anel.files.rows import Extent
from anel.limits import (
    OBJECT_BUCKETS_MAX,
    OBJECT_EXPIRY_PERIOD_MS,
    OBJECT_EXTENTS_MAX,
    OBJECT_ROWS_SCANNED_MAX,
    OBJECT_UPLOAD_IDLE_MS,
    OBJECT_UPLOAD_ROWS_DROPPED_MAX,
    RANGE_BYTES_MAX,
)
from anel.programs.program import Moment, Outcome, Veto
from anel.programs.rows import ManyDeletedError, Rows

_GROWING = commands.Put, commands.BeginUpload, commands.PutPart
# A smaller object would free no more than its tombstones take, so it is left to the sweeper.
_RECLAIMED_BYTES_MIN = 256
_EXPIRY = Cause(principal="s3.amazonaws.com")
_FIRST_TO_EXPIRE = row_of(UPLOAD, "")  # Objects follow the uploads.


class _EncodedObject(Object, frozen=True):
    """An object whose extents and parts are only passed on: 10,000 would take 20 ms to recode."""

    extents: Raw  # type: ignore[assignment]
    parts: Raw = Raw(commands.encode(()))  # type: ignore[assignment]


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`."""
    assert isinstance(rows, Rows)
    command = commands.decode(payload)
    inner = command.command if isinstance(command, commands.Reclaiming) else command
    needs_room = isinstance(inner, _GROWING)
    shard = Shard(rows, moment)
    try:
        answer = _METHODS[type(command)](shard, command)
    except ObjectError as error:
        return Veto(
            commands.REFUSED + commands.encode((error.reason, error.text)), (), needs_room
        )
    return Outcome(commands.DONE + commands.encode(answer), shard.records(), needs_room)


def common_prefix(key: str, prefix: str, delimiter: str) -> str | None:
    """Return the common prefix under which a listing groups a key, or None if none."""
    at = key.find(delimiter, len(prefix)) if delimiter and key.startswith(prefix) else -1
    return None if at < 0 else key[: at + len(delimiter)]


def not_empty() -> ObjectError:
    return ObjectError("BucketNotEmpty", "The bucket you tried to delete is not empty")


def _no_such_key() -> ObjectError:
    return ObjectError("NoSuchKey", "The specified key does not exist.")


class Shard(ObjectRows):
    """Evaluates commands on one partition: the catalog, or a shard of a bucket."""

    def __init__(self, rows: Rows, moment: Moment) -> None:
        super().__init__(rows, moment)
        self._given_up: dict[bytes, None] = {}

    def reclaiming(self, wrapped: commands.Reclaiming) -> tuple[object, list[bytes]]:
        answer = _METHODS[type(wrapped.command)](self, wrapped.command)
        return answer, list(self._given_up)

    def _give_up(self, former: Object | UploadedPart | None) -> None:
        """Note the versions of an object or a part that this program removes."""
        if former is not None and former.size >= _RECLAIMED_BYTES_MIN:
            self._given_up |= dict.fromkeys(extent.version for extent in former.extents)

    def _retain(self, extents: Iterable[Extent]) -> None:
        for extent in extents:
            self._given_up.pop(extent.version, None)

    # The catalog.

    def register(self, command: commands.Register) -> None:
        suffix = row_of(BUCKET, command.bucket.name)
        if self.get(suffix, Bucket) is not None:
            raise ObjectError("BucketAlreadyOwnedByYou", "The bucket already exists")
        if sum(1 for _ in self._buckets()) >= OBJECT_BUCKETS_MAX:
            raise ObjectError(
                "TooManyBuckets", f"A ring has at most {OBJECT_BUCKETS_MAX} buckets"
            )
        self.put(suffix, command.bucket)

    def unregister(self, command: commands.Unregister) -> None:
        self._remove(row_of(BUCKET, command.name))

    def list_buckets(self, _: commands.ListBuckets) -> list[Bucket | None]:
        return [object_in(raw, Bucket, 0) for _, raw in self._buckets()]

    # Buckets.

    def create(self, command: commands.Create) -> None:
        self.put(HEAD, replace(command.bucket, documents={}))
        self._rows.read(DOCUMENTS)
        self.put(DOCUMENTS, command.bucket.documents)

    def watch(self, _: commands.Watch) -> int:
        self._bucket()
        if (watch := self.get(WATCH, int)) is None:
            self.put(WATCH, watch := self._moment.timestamp)
        return watch

    def drop(self, command: commands.Drop) -> None:
        self._bucket()
        if self.get(WATCH, int) != command.watch:
            raise not_empty()
        count = 0
        for _, upload in self.scan(row_of(UPLOAD, ""), row_of(UPLOAD, "", PAST), Upload):
            count += 1 + len(self._end(upload))
            if count > OBJECT_UPLOAD_ROWS_DROPPED_MAX:
                raise ObjectError(
                    "BucketNotEmpty", "Abort the bucket's multipart uploads first"
                )
        for suffix in (HEAD, DOCUMENTS, LIFECYCLE, WATCH):
            self._remove(suffix)

    def set_rules(self, command: commands.SetRules) -> None:
        bucket = self._bucket()
        if command.notifications is not None:
            bucket = replace(bucket, notifications=command.notifications)
        if command.public is not None:
            bucket = replace(bucket, public=command.public)
        if command.rules is not None:
            bucket = replace(bucket, rules=command.rules)
            self._remove(LIFECYCLE)
            if command.rules:
                self.put(LIFECYCLE, _FIRST_TO_EXPIRE, due_ms=self._moment.now_ms)
        self.put(HEAD, bucket)

    def set_document(self, command: commands.SetDocument) -> None:
        bucket = self.describe(commands.Describe())
        if command.expected not in (None, bucket):
            raise ObjectError(
                "OperationAborted", "Another request has changed the bucket; try again"
            )
        documents = dict(bucket.documents)
        if command.document is None:
            documents.pop(command.kind, None)
        else:
            documents[command.kind] = command.document
        self.put(DOCUMENTS, documents)

    def describe(self, _: commands.Describe) -> Bucket:
        return replace(self._bucket(), documents=self.get(DOCUMENTS, dict[str, bytes]) or {})

    def _bucket(self) -> Bucket:
        if (bucket := self.get(HEAD, Bucket)) is None:
            raise ObjectError("NoSuchBucket", "The specified bucket does not exist")
        return bucket

    # Objects.

    def get_object(self, command: commands.Get) -> Object:
        public = self._bucket().public or PRIVATE
        if (stored := self.get(row_of(OBJECT, command.key), _EncodedObject)) is None:
            raise _no_such_key()
        if public.may_read(stored.key, has_public_acl=stored.metadata.has_public_acl):
            stored = replace(stored, is_public=True)
        return self._with_expiry(stored)

    def put_object(self, command: commands.Put) -> Object:
        key, content, now_ms = command.key, command.content, self._moment.now_ms
        self._give_up(self._check(key, command.condition))
        self._check_lease(content)
        etag, checksum, metadata = command.etag, command.checksum, command.metadata
        stored = Object(key, content.size, etag, now_ms, checksum, metadata, content.extents)
        self._store(stored, "ObjectCreated:Put", command.cause)
        return self._with_expiry(stored)

    def delete_object(self, command: commands.Delete) -> bool:
        if (stored := self._check(command.key, command.condition)) is not None:
            self._delete(stored, "ObjectRemoved:Delete", command.cause)
        return stored is not None

    def set_tags(self, command: commands.SetTags) -> None:
        stored = self._object(command.key)
        stored = replace(stored, metadata=replace(stored.metadata, tags=command.tags))
        self.put(row_of(OBJECT, stored.key), stored)
        name = "ObjectTagging:Put" if command.tags else "ObjectTagging:Delete"
        self._notify(stored, name, command.cause)

    def set_acl(self, command: commands.SetAcl) -> None:
        stored = self._object(command.key)
        if stored.metadata.has_public_acl != command.is_public:
            metadata = replace(stored.metadata, has_public_acl=command.is_public)
            self._store(replace(stored, metadata=metadata), "ObjectAcl:Put", command.cause)

    def set_torrent(self, command: commands.SetTorrent) -> Object:
        stored = self._object(command.key)
        self._check_lease(command.content)
        if stored.torrent is None and stored.extents == command.content.extents:
            stored = replace(stored, torrent=command.torrent)
            self.put(row_of(OBJECT, stored.key), stored)
        return stored

    def _with_expiry(self, stored: Object) -> Object:
        ends = [(rule.expiry_ms(stored), rule.id) for rule in self._bucket().rules]
        due = [(at_ms, rule_id) for at_ms, rule_id in ends if at_ms is not None]
        return replace(stored, expiry=min(due)) if due else stored

    def _object(self, key: str) -> Object:
        stored = self._check(key, Condition(("*",)))
        assert stored is not None
        return stored

    def _check(self, key: str, condition: Condition) -> Object | None:
        """Return the object under a key, if the bucket exists and a condition holds."""
        self._bucket()
        stored = self.get(row_of(OBJECT, key), Object)
        matching = condition.matching
        if stored is None:
            if matching is not None:
                raise _no_such_key()
        elif condition.is_absent or not (
            matching is None or "*" in matching or stored.etag in matching
        ):
            wrong = "At least one of the pre-conditions you specified did not hold"
            raise ObjectError("PreconditionFailed", wrong)
        return stored

    def _check_lease(self, content: Content) -> None:
        if self._moment.now_ms > content.not_after_ms:
            raise ObjectError("RequestTimeout", "The request took too long; nothing was done")

    def _store(self, stored: Object, event: str, cause: Cause) -> None:
        key, size, etag = stored.key, stored.size, stored.etag
        storage_class = stored.metadata.headers.get("x-amz-storage-class", "")
        details = stored.checksum, storage_class, stored.metadata.has_public_acl
        listed = row_of(ENTRY, key)
        self._rows.read(listed)
        self.put(listed, Entry(key, size, etag, stored.modified_ms, *details))
        self.put(row_of(OBJECT, key), stored)
        self._retain(stored.extents)
        self._remove(WATCH)
        self._notify(stored, event, cause)

    def _delete(self, stored: Object, event: str, cause: Cause) -> None:
        self._remove(row_of(ENTRY, stored.key))
        self.delete(row_of(OBJECT, stored.key))
        self._give_up(stored)
        self._notify(stored, event, cause)

    # Multipart uploads.

    def begin_upload(self, command: commands.BeginUpload) -> None:
        self._bucket()
        self._keep(command.upload)

    def put_part(self, command: commands.PutPart) -> UploadedPart:
        upload, content = self._upload(command.key, command.upload_id), command.content
        self._check_lease(content)
        suffix = part_row(upload.id, command.number)
        former = self.get(suffix, UploadedPart)
        count = (
            upload.extent_count + len(content.extents) - len(former.extents if former else ())
        )
        if count > OBJECT_EXTENTS_MAX:
            raise ObjectError(
                "EntityTooLarge",
                f"An upload may be copied together from at most {OBJECT_EXTENTS_MAX} pieces",
            )
        number, etag, now_ms = command.number, command.etag, self._moment.now_ms
        part = UploadedPart(
            number, content.size, etag, command.checksum, now_ms, content.extents
        )
        self.put(suffix, part)
        self._give_up(former)
        self._retain(part.extents)
        self._keep(replace(upload, extent_count=count))
        return part

    def list_parts(self, command: commands.ListParts) -> tuple[Upload, list[UploadedPart]]:
        upload = self._upload(command.key, command.upload_id)
        return upload, list(islice(self._parts(upload, command.after), command.limit))

    def complete(self, command: commands.Complete) -> Object:
        upload = self._upload(command.key, command.upload_id)
        self._give_up(self._check(upload.key, command.condition))
        uploaded = {(each.number, each.etag, each.checksum): each for each in self._end(upload)}
        if not all(each in uploaded for each in command.parts):
            raise ObjectError(
                "InvalidPart", "One or more of the specified parts could not be found"
            )
        parts = [uploaded[each] for each in command.parts]
        stored = Object(
            upload.key,
            sum(part.size for part in parts),
            command.etag,
            self._moment.now_ms,
            command.checksum,
            upload.metadata,
            tuple(extent for part in parts for extent in part.extents),
            tuple((part.number, part.size, part.checksum) for part in parts),
            upload.id,
        )
        self._store(stored, "ObjectCreated:CompleteMultipartUpload", command.cause)
        return self._with_expiry(stored)

    def abort(self, command: commands.Abort) -> None:
        upload = self._upload(command.key, command.upload_id)
        if not command.only_if_due or self._is_due(upload_row(upload.key, upload.id)):
            self._end(upload)

    def _upload(self, key: str, upload_id: str) -> Upload:
        upload = self.get(upload_row(key, upload_id), Upload)
        if upload is None or upload.key != key:
            self._bucket()
            raise ObjectError("NoSuchUpload", "The specified upload does not exist")
        return upload

    def _keep(self, upload: Upload) -> None:
        due_ms = self._moment.now_ms + OBJECT_UPLOAD_IDLE_MS
        self.put(upload_row(upload.key, upload.id), upload, due_ms=due_ms)

    def _parts(self, upload: Upload, after: int = 0) -> Iterator[UploadedPart]:
        end = row_of(PART, upload.id, PAST)
        for _, part in self.scan(part_row(upload.id, after + 1), end, UploadedPart):
            self._rows.step(2)
            yield part

    def _end(self, upload: Upload) -> list[UploadedPart]:
        """Remove an upload, and return the parts that it had."""
        parts = list(self._parts(upload))
        for part in parts:
            self.delete(part_row(upload.id, part.number))
            self._give_up(part)
        self.delete(upload_row(upload.key, upload.id))
        return parts

    # Events.

    def _notify(self, stored: Object, name: str, cause: Cause) -> None:
        """Store an event for each matching notification, atomically with the change."""
        bucket, name, key = self._bucket(), cause.name or name, stored.key
        for number, notification in enumerate(bucket.notifications):
            if notification.matches(name, key):
                sequencer, now_ms = f"{self._moment.timestamp:016X}", self._moment.now_ms
                suffix = row_of(EVENT, f"{sequencer}{number}/{key}")
                change = bucket.name, key, name, now_ms, stored.size, stored.etag, sequencer
                self.put(suffix, Event(*change, cause, notification, 0, suffix), due_ms=now_ms)

    def settle_event(self, command: commands.SettleEvent) -> None:
        suffix = command.event.suffix
        if (event := self.get(suffix, Event)) is None:
            return
        if command.until_ms is None:
            self.delete(suffix)
        else:
            self.put(
                suffix, replace(event, attempts=event.attempts + 1), due_ms=command.until_ms
            )

    # Scans.

    def scan_keys(self, command: commands.Scan) -> commands.Scanned[Entry | Upload]:
        kind, prefix = command.kind, command.prefix
        is_public = (self._bucket().public or PRIVATE).may_list(prefix)
        record: type[Entry | Upload] = Entry if kind == ENTRY else Upload
        start, end = command.start, row_of(kind, prefix, PAST)
        found: dict[bytes, Entry | Upload | str] = {}
        seeks = 0
        try:
            while len(found) < command.count:
                seeks += (
                    1  # Each may skip fewer deleted rows, so that their sum is bounded too.
                )
                for suffix, each in self.scan(
                    start, end, record, deleted_max=OBJECT_ROWS_SCANNED_MAX // seeks
                ):
                    if folder := common_prefix(each.key, prefix, command.delimiter):
                        found[row_of(kind, folder)], start = folder, row_of(kind, folder, PAST)
                        break
                    found[suffix], start = each, suffix + b"\0"
                    if len(found) == command.count:
                        break
                else:
                    return commands.Scanned(found, None, is_public)
        except ManyDeletedError as error:
            start = error.suffix + b"\0"
        return commands.Scanned(found, start, is_public)

    def expire(self, _: commands.Expire) -> None:
        start = self.get(LIFECYCLE, bytes)
        if start is None or not self._is_due(LIFECYCLE):
            return
        resume, due_ms = self._expire_from(start), self._moment.now_ms
        if resume is None:
            due_ms += OBJECT_EXPIRY_PERIOD_MS
        self.put(LIFECYCLE, resume or _FIRST_TO_EXPIRE, due_ms=due_ms)

    def _expire_from(self, start: bytes) -> bytes | None:
        """Apply the lifecycle rules to a batch of rows; return where to resume, or None."""
        rules = self._bucket().rules
        count = size_bytes = 0
        end = row_of(OBJECT, "", PAST)
        try:
            for suffix, raw in self._rows.scan(start, end, deleted_max=OBJECT_ROWS_SCANNED_MAX):
                if kind_of(suffix) == UPLOAD:
                    upload = object_in(raw, Upload, 0)
                    if upload and any(self._has_come(rule.abort_ms(upload)) for rule in rules):
                        count += len(self._end(upload))
                elif (stored := object_in(raw, Object, 0)) and any(
                    self._has_come(rule.expiry_ms(stored)) for rule in rules
                ):
                    self._delete(stored, "LifecycleExpiration:Delete", _EXPIRY)
                    count += 3
                count, size_bytes = count + 1 + len(rules) // 8, size_bytes + len(raw)
                if count >= OBJECT_ROWS_SCANNED_MAX or size_bytes >= RANGE_BYTES_MAX:
                    return suffix + b"\0"
        except ManyDeletedError as error:
            return error.suffix + b"\0"
        return None

    def _buckets(self) -> Iterator[tuple[bytes, bytes]]:
        return self._rows.scan(row_of(BUCKET, ""), row_of(BUCKET, "", PAST), counts_steps=True)

    def _remove(self, suffix: bytes) -> None:
        if self._rows.read(suffix) and self._rows.may_be_live(suffix):
            self.delete(suffix)

    def _is_due(self, suffix: bytes) -> bool:
        due = by_due_cell(suffix, self._rows.read(suffix))
        return due is not None and self._has_come(time_in(due))

    def _has_come(self, time_ms: int | None) -> bool:
        return time_ms is not None and time_ms <= self._moment.now_ms


_METHODS: dict[type, Callable[[Shard, Any], object]] = {
    commands.Register: Shard.register,
    commands.Unregister: Shard.unregister,
    commands.ListBuckets: Shard.list_buckets,
    commands.Create: Shard.create,
    commands.Watch: Shard.watch,
    commands.Drop: Shard.drop,
    commands.SetRules: Shard.set_rules,
    commands.SetDocument: Shard.set_document,
    commands.Describe: Shard.describe,
    commands.Get: Shard.get_object,
    commands.Put: Shard.put_object,
    commands.Delete: Shard.delete_object,
    commands.SetTags: Shard.set_tags,
    commands.SetAcl: Shard.set_acl,
    commands.SetTorrent: Shard.set_torrent,
    commands.BeginUpload: Shard.begin_upload,
    commands.PutPart: Shard.put_part,
    commands.ListParts: Shard.list_parts,
    commands.Complete: Shard.complete,
    commands.Abort: Shard.abort,
    commands.SettleEvent: Shard.settle_event,
    commands.Scan: Shard.scan_keys,
    commands.Expire: Shard.expire,
    commands.Reclaiming: Shard.reclaiming,
}
