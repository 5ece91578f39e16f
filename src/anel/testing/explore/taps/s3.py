"""S3's faults: short listings, keys that are not deleted, cut downloads and conflicts."""

import re
from collections.abc import Iterable
from functools import partial
from typing import Any, cast

from anel.doors.aws.s3.errors import S3Error
from anel.doors.aws.s3.service import S3
from anel.doors.aws.shapes import Json
from anel.doors.kit.body import Source, TakePiece
from anel.doors.kit.http import Response
from anel.doors.kit.objects.records import Entry
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.ring import call as called
from anel.errors import AnelError, Overloaded
from anel.testing.explore.taps.aws_call import AwsCall
from anel.testing.explore.trial import CONNECTION_ERRORS, INJECTED, Effect, Request

_READS = ("GetObject", "HeadObject")
_PAGE_SIZES = {
    "ListObjects": "max-keys",
    "ListObjectsV2": "max-keys",
    "ListObjectVersions": "max-keys",
    "ListMultipartUploads": "max-uploads",
    "ListParts": "max-parts",
}
_IDEMPOTENT = "The request may run twice, and so may the notifications that it causes."
_WRITES = {
    "PutObject": _IDEMPOTENT,
    "CopyObject": _IDEMPOTENT,
    "DeleteObject": _IDEMPOTENT,
    "DeleteObjects": _IDEMPOTENT,
    "UploadPart": _IDEMPOTENT,
    "CreateMultipartUpload": "A retry starts a second upload. Let a lifecycle rule abort "
    "incomplete uploads.",
    "CompleteMultipartUpload": "The upload may be complete although the call fails. Check "
    "whether the object exists.",
}
_OWN_OBJECT = (
    "The request may run twice. If its condition fails, check whether the object is your own."
)
_PAGE_SIZE = re.compile(rb"<Max(?:Keys|Uploads|Parts)>\d+<")
_CURSOR = re.compile(rb"<NextContinuationToken>([^<]*)<")

_SHORT = Effect(
    "short",
    "returns one entry and IsTruncated, as at the end of a page",
    "A page has at most 1,000 entries, and may have fewer. Use a paginator, or go on while "
    "IsTruncated is true.",
)
_KEY_STAYS = Effect(
    "partial",
    "succeeds but reports its last key under Errors",
    "Look at Errors in the answer, and delete those keys again.",
    (INJECTED,),
)
_CUT = Effect(
    "cut",
    "breaks off in the middle of its body",
    "The client does not retry once it has returned the body's stream. Get the object again, or "
    "pass the error on, and discard what was read.",
    (*CONNECTION_ERRORS, "IncompleteRead", "ResponseStreaming", "ClientPayloadError"),
)
_CONFLICT = Effect(
    "conflicted",
    "is refused with 409 ConditionalRequestConflict",
    "Only PreconditionFailed means that the condition has failed. After 409, try again.",
    (INJECTED,),
)


async def serve(call: AwsCall) -> Json:
    if call.operation not in (*_READS, *_PAGE_SIZES, *_WRITES):
        return await call.run()
    request = call.note(
        call.parameters["Bucket"], [call.parameters[n] for n in ("Key", "Query")]
    )
    if call.operation in _WRITES:
        has_condition = not {"if-match", "if-none-match"}.isdisjoint(call.parameters["Headers"])
        advice = _OWN_OBJECT if has_condition else _WRITES[call.operation]
        write = partial(_write, call, request, has_condition=has_condition)
        return await call.write(request, write, advice, is_plain=not has_condition)
    call.admit(request)
    response: Response = (await call.run())["Response"]
    if call.operation in _PAGE_SIZES and not request.is_from_test:
        response = await _page(call, request, response)
    elif call.operation == "GetObject":
        response = await _download(call, request, response)
    return {"Response": response}


async def _write(call: AwsCall, request: Request, *, has_condition: bool) -> Json:
    if has_condition and call.operation != "DeleteObject" and request.meets(_CONFLICT):
        raise S3Error("ConditionalRequestConflict", INJECTED)
    if call.operation == "DeleteObjects" and request.meets(_KEY_STAYS):
        store = cast("ObjectStore", _BusyStore(call.door.objects))
        return await call.run(S3(store))
    return await call.run()


async def _page(call: AwsCall, request: Request, whole: Response) -> Response:
    """Return a listing's page, or only its first entry if that is planned."""
    query, name = call.parameters["Query"], _PAGE_SIZES[call.operation]
    if query.get(name) in ("0", "1"):
        return whole
    first: Response = (await call.run(Query=query | {name: "1"}))["Response"]
    if b"<IsTruncated>true<" not in first.body or not request.meets(_SHORT):
        return whole
    if cursor := _CURSOR.search(first.body):
        request.cursor = cursor[1].decode()
    (asked_for,) = _PAGE_SIZE.findall(whole.body)
    return first._replace(body=_PAGE_SIZE.sub(asked_for, first.body))


async def _download(call: AwsCall, request: Request, whole: Response) -> Response:
    """Return an object, or a response that breaks off if that is planned."""
    size = whole.source.size if whole.source else len(whole.body)
    if not size or not request.meets(_CUT):
        return whole
    start: bytes | None = whole.body
    if whole.source is not None:
        start = await called(whole.source.read)
    cut = _CutBody(call, whole.source, size, (start or b"")[: size // 2])
    return whole._replace(body=b"", source=cut)


class _CutBody:
    """A `Source` that closes its connection after a first piece."""

    def __init__(self, call: AwsCall, whole: Source | None, size: int, start: bytes) -> None:
        self.size = size
        self._call = call
        self._whole = whole
        self._start = start

    def read(self, take: TakePiece) -> None:
        start, self._start = self._start, b""
        self._call.backend.post(partial(take, start) if start else self._call.connection.close)

    def close(self) -> None:
        if self._whole is not None:
            self._whole.close()


class _BusyStore:
    """An `ObjectStore` that does not get to the last key of a deletion."""

    def __init__(self, store: ObjectStore) -> None:
        self._store = store

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)

    async def delete_many(
        self, bucket: str, keys: Iterable[Any], **more: Any
    ) -> list[Entry | bool | AnelError]:
        outcomes = await self._store.delete_many(bucket, list(keys)[:-1], **more)
        return [*outcomes, Overloaded(INJECTED)]
