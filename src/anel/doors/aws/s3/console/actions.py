"""The console's requests to S3: downloads, uploads and actions (`doors.kit.console.actions`)."""

import re
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import quote, unquote_plus

import msgspec

from anel.doors.aws.console.calls import call_service, caller_of
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.errors import AwsError
from anel.doors.aws.s3.body import Payload, Reader
from anel.doors.aws.s3.errors import in_own_terms
from anel.doors.aws.s3.exchange import API
from anel.doors.aws.shapes import Json
from anel.doors.kit.console.actions import Action, Done, Field, Submission, changed
from anel.doors.kit.http import Request, Response
from anel.doors.kit.objects.records import ENABLED, NULL, SUSPENDED, Bucket, Object
from anel.doors.kit.views import as_file, cell
from anel.errors import (
    AlreadyExists,
    AnelError,
    InvalidRequest,
    NotAuthorised,
    UnknownTable,
    partly_done,
)
from anel.limits import VIEW_ROWS
from anel.security.permissions import Kind, Permission
from anel.security.roles import Principal

CREATE_BUCKET = Action(
    "create",
    "Create bucket",
    fields=[Field("bucket", "Name")],
    needs=(Permission.CREATE, Kind.S3_BUCKET),
)
_OPERATIONS = {"GET": "GetObject", "HEAD": "HeadObject", "PUT": "PutObject"}
_REQUEST_HEADERS = (
    *("content-length", "content-md5", "content-type", "x-amz-content-sha256"),
    *("if-match", "if-none-match", "if-range", "range"),
)
_RESPONSE_HEADERS = ("Accept-Ranges", "Content-Range", "ETag", "Last-Modified")
_LOSSES = {  # What a deletion or an overwrite destroys, by the state of the bucket's versioning.
    "": "The bucket has no versioning, so this cannot be undone.",
    ENABLED: "All versions stay in the history.",
    SUSPENDED: "Versioning is suspended, so any version “null”, even an older one, is lost for good.",
}


async def transfer(door: AwsDoor, who: Principal, request: Request) -> Response:
    """Answer /object?bucket=NAME&key=KEY; a download is always a file to save, never a page."""
    bucket_name, key, version_id = (
        request.query.get(name, [""])[-1] for name in ("bucket", "key", "version")
    )
    if not (bucket_name and key):
        raise InvalidRequest("no object is named; use /object?bucket=NAME&key=KEY")
    headers = {
        name: request.headers[name] for name in _REQUEST_HEADERS if name in request.headers
    }
    try:
        parameters = _parameters(door, request._replace(headers=headers), bucket_name, key)
        parameters["Query"] = {"versionId": version_id} if version_id else {}
        result = await door.services[API].handle(
            _OPERATIONS[request.method], parameters, caller_of(who, request.client)
        )
    except AwsError as error:
        code, status = in_own_terms(error)
        body = {"code": code, "message": error.message, "next": ""}
        return Response(msgspec.json.encode(body), status=status)
    response: Response = result["Response"]
    kept = tuple(each for each in response.headers if each[0] in _RESPONSE_HEADERS)
    return as_file(response._replace(headers=kept), key.rstrip("/").rpartition("/")[2])


def of_empty_bucket(bucket: Bucket, *, has_versions: bool) -> list[Action]:
    warning = f"The bucket “{bucket.name}” will be deleted, with any unfinished uploads."
    obstacle = "The bucket can be deleted once its old versions are gone." * has_versions
    target = {"bucket": bucket.name}
    drop = Action(
        "drop", "Delete bucket", target, [], warning, obstacle, needs=_destroy(bucket)
    )
    return [*of_versions(bucket, ""), drop] if has_versions else [drop]


def of_versions(bucket: Bucket, folder: str) -> list[Action]:
    place = f"under “{cell(folder)}” in" if folder else "of"
    warning = (
        f"All old versions and delete markers {place} “{bucket.name}” will be deleted for good, "
        "so that deleted objects cannot be restored. Current objects stay."
    )
    if bucket.versioning == SUSPENDED:  # A new object takes the id of the old version `null`.
        warning += " Versioning is suspended, so one that is written meanwhile may be lost."
    target = {"bucket": bucket.name, "folder": folder}
    return [
        Action("prune", "Delete old versions", target, warning=warning, needs=_destroy(bucket))
    ]


def of_folder(bucket: Bucket) -> list[Action]:
    target = {"bucket": bucket.name}
    warning = (
        f"{_LOSSES[bucket.versioning]} "
        f"These objects of “{bucket.name}” will be deleted, and folders with all that they hold:"
    )
    return [
        Action(
            "delete",
            "Delete objects",
            target,
            warning=warning,
            is_for_rows=True,
            needs=_modify(bucket),
        )
    ]


def of_object(bucket: Bucket, stored: Object) -> list[Action]:
    target = {"bucket": bucket.name, "key": stored.key, "etag": stored.etag}
    warning = (
        f"The object “{cell(stored.key)}” of “{bucket.name}” will be deleted. "
        + _LOSSES[bucket.versioning]
    )
    return [Action("delete", "Delete object", target, warning=warning, needs=_modify(bucket))]


def of_version(bucket: Bucket, stored: Object) -> list[Action]:
    target = {"bucket": bucket.name, "key": stored.key, "version": stored.version_id or NULL}
    warning = (
        f"A copy of this version, without its ACL, will replace the current “{cell(stored.key)}”. "
        + _LOSSES[bucket.versioning]
    )
    return [
        Action("restore", "Restore version", target, warning=warning, needs=_modify(bucket))
    ]


def _destroy(bucket: Bucket) -> tuple[Permission, str]:
    return Permission.DROP, Kind.S3_BUCKET.path(bucket.name)


def _modify(bucket: Bucket) -> tuple[Permission, str]:
    return Permission.MODIFY, Kind.S3_BUCKET.path(bucket.name)


async def _create(door: AwsDoor, form: Submission) -> Done:
    # Creating a bucket again would succeed, and reset its ACL.
    with suppress(UnknownTable, NotAuthorised, InvalidRequest):
        await _call(door, form, "HeadBucket")
        raise AlreadyExists("this bucket exists already; nothing was done")
    await _call(door, form, "CreateBucket")
    return Done("The bucket was created.", [form.text("bucket")])


async def _drop(door: AwsDoor, form: Submission) -> Done:
    await _call(door, form, "DeleteBucket")
    return Done("The bucket was deleted.")


async def _delete(door: AwsDoor, form: Submission) -> Done:
    if form.optional("folder"):
        return await _delete_folder(door, form)
    await _call(door, form, "DeleteObject", _key(form), {"if-match": form.text("etag")})
    return Done("The object was deleted.")


async def _delete_folder(door: AwsDoor, form: Submission) -> Done:
    """Delete the next page of a folder's objects."""
    query = {
        "prefix": form.text("folder"),
        "max-keys": str(VIEW_ROWS),
        "encoding-type": "url",
        "list-type": "2",
    }
    query |= {"continuation-token": form.text("cursor")} if form.optional("cursor") else {}
    listing = (await _call(door, form, "ListObjectsV2", query=query)).body.decode()
    keys = [unquote_plus(each) for each in re.findall("<Key>([^<]*+)</Key>", listing)]
    following = re.search("<NextContinuationToken>([^<]++)", listing)
    for count, key in enumerate(keys):
        try:
            await _call(door, form, "DeleteObject", key)
        except AnelError as error:
            if count or form.optional("cursor"):
                raise partly_done("a part of the folder was deleted", error) from None
            raise
    return Done("The folder was deleted.", cursor=following[1] if following else "")


class _Version(NamedTuple):
    """One entry of ListObjectVersions; `key` is encoded as in a URL."""

    key: str
    id: str
    is_marker: bool
    is_latest: bool


async def _prune(door: AwsDoor, form: Submission) -> Done:
    """Delete the next page of old versions. The cursor is `>` and the last key that is done."""
    cursor = form.optional("cursor") or ">"
    query = {
        "prefix": form.optional("folder"),
        "key-marker": unquote_plus(cursor[1:]),
        "max-keys": str(VIEW_ROWS),
        "encoding-type": "url",
    }
    listing = (await _call(door, form, "ListObjectVersions", query=query)).body.decode()
    versions = _versions_in(listing)
    has_more = _member(listing, "IsTruncated") == "true"
    unfinished = versions[-1].key if has_more else None  # It may have more on the next page.
    # A key's latest marker goes last, or else an old version would become the current one.
    doomed = [
        each
        for each in reversed(versions)
        if not (each.is_latest and (not each.is_marker or each.key == unfinished))
    ]
    for count, each in enumerate(doomed):
        try:
            key = unquote_plus(each.key)
            await _call(door, form, "DeleteObject", key, query={"versionId": each.id})
        except AnelError as error:
            if count or form.optional("cursor"):
                raise partly_done("some old versions were deleted", error) from None
            raise
    finished = [f">{each.key}" for each in versions if each.key != unfinished]
    following = [cursor, *finished][-1] if has_more else ""
    return Done("The old versions were deleted.", cursor=following)


def _versions_in(listing: str) -> list[_Version]:
    return [
        _Version(
            _member(entry, "Key"),
            _member(entry, "VersionId"),
            kind == "DeleteMarker",
            _member(entry, "IsLatest") == "true",
        )
        for kind, entry in re.findall(r"<(Version|DeleteMarker)>(.*?)</\1>", listing, re.DOTALL)
    ]


def _member(xml: str, name: str) -> str:
    found = re.search(f"<{name}>([^<]*+)", xml)
    return found[1] if found else ""


async def _restore(door: AwsDoor, form: Submission) -> Done:
    source = quote(f"{form.text('bucket')}/{_key(form)}") + f"?versionId={form.text('version')}"
    await _call(door, form, "CopyObject", _key(form), {"x-amz-copy-source": source})
    return Done("A copy of this version is now the current one.")


def _key(form: Submission) -> str:
    if not form.text("key"):
        raise InvalidRequest("an object's key cannot be empty")
    return form.text("key")


async def _call(
    door: AwsDoor,
    form: Submission,
    operation: str,
    key: str = "",
    headers: dict[str, str] | None = None,
    query: dict[str, str] | None = None,
) -> Response:
    request = Request("POST", "/data", {}, headers or {}, b"", keep_alive=False)
    parameters = _parameters(door, request, form.text("bucket"), key) | {"Query": query or {}}
    caller = caller_of(form.principal, form.address)
    result = await call_service(API, door, caller, operation, parameters, changed("the object"))
    response: Response = result["Response"]
    return response


def _parameters(door: AwsDoor, request: Request, bucket_name: str, key: str) -> Json:
    return {
        "Path": request.path,
        "Bucket": bucket_name,
        "Key": key,
        "QueryLists": {},
        "Headers": request.headers,
        "Payload": Payload(Reader(request, door.backend), request.headers, None),
        "RequestId": door.objects.parts.draw(16).hex(),
    }


ACTIONS = {
    "create": _create,
    "drop": _drop,
    "delete": _delete,
    "prune": _prune,
    "restore": _restore,
}
