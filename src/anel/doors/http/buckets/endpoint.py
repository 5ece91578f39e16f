"""`/kv/BUCKET/KEY`: the HTTP interface of buckets (docs/reference/http.md).

::

    GET      200 the value, 300 the siblings as JSON, 404 nothing; ETag: what was seen
    PUT      204, ETag: what the writer has seen by then; If-Match: what it replaces
    DELETE   204, with If-Match only

A write is never refused because someone else wrote first. An outdated If-Match replaces the values
that its writer saw, and the others stay as siblings. Only `If-Match: *`, and an
`Anel-Write-Id` that is far from the ring's time, can lead to 412.
"""

import re
from base64 import b64encode
from collections.abc import Iterable, Mapping
from urllib.parse import unquote_to_bytes

import msgspec

from anel.data.bucket_rows import OTHERS, Version, merged
from anel.doors.http.buckets.buckets import (
    WRITE_ID_LIFETIME_S,
    Buckets,
    Content,
    Place,
    UntimelyError,
    WriteId,
)
from anel.doors.http.buckets.context import NOTHING, Context, pack, unpack
from anel.doors.http.failure import failure
from anel.doors.http.media_type import media_type_of
from anel.doors.kit.http import Request, Response
from anel.doors.kit.origin import refusal_of_origin
from anel.errors import InvalidRequest, NotSupported

ROOT = "/kv/"

_METHODS = "GET, HEAD, PUT, DELETE"
_TAG = re.compile(r'\s*+(?:W/)?"([A-Za-z0-9_-]*+)"\s*+')
_WRITE_ID = re.compile(r"([0-9]{1,11})-([!-~]{1,128})")
# A value may be a page with scripts, which a browser must not run with this door's origin.
_SANDBOX = ("Content-Security-Policy", "sandbox")


class Sibling(msgspec.Struct, omit_defaults=True):
    """One of several values of a key.

    Attributes:
        type: The value's media type.
        vector: Its version vector, by node id.
        value, base64: The value as text if it is UTF-8, and in Base64 otherwise.
    """

    type: str
    vector: dict[str, int]
    value: str | None = None
    base64: str | None = None


class Siblings(msgspec.Struct):
    """The body of a 300 response: the conflicting values of a key.

    If `is_whole` is false, more values appear once these have been replaced.
    """

    values: list[Sibling]
    is_whole: bool


class BucketEndpoint:
    """Answers the requests under `/kv/`."""

    def __init__(self, buckets: Buckets) -> None:
        self._buckets = buckets

    async def answer(self, request: Request) -> Response:
        place = _place_of(request.path)
        if request.method in {"GET", "HEAD"}:
            return await self._get(request, place)
        if request.method not in {"PUT", "DELETE"}:
            wrong = InvalidRequest(f"{request.method} is not allowed on a key; use {_METHODS}")
            return failure(wrong, 405)._replace(headers=(("Allow", _METHODS),))
        if refusal := refusal_of_origin(request.headers):
            return failure(InvalidRequest(refusal), 403)
        return await self._write(request, place)

    async def _get(self, request: Request, place: Place) -> Response:
        found = await self._buckets.read(place)
        if not found.versions:
            return failure(InvalidRequest("the key has no value"), 404)
        tag = pack(found.context, self._buckets.scope(place))
        headers = (("ETag", f'"{tag}"'), _SANDBOX)
        known = request.headers.get("if-none-match", "")
        if known.strip() == "*" or tag in _TAG.findall(known):
            return Response(b"", status=304, headers=headers)
        values = _distinct(found.versions)
        if len(values) > 1 or not found.is_whole:
            body = Siblings([_sibling(value) for value in values], found.is_whole)
            return Response(msgspec.json.encode(body), status=300, headers=headers)
        [only] = values
        vector = ", ".join(f"{node}={count}" for node, count in _named(only.vector).items())
        return Response(
            only.value, only.media_type, headers=(*headers, ("Anel-Vector", vector))
        )

    async def _write(self, request: Request, place: Place) -> Response:
        headers = request.headers
        if "if-none-match" in headers:
            raise NotSupported(
                "If-None-Match is not supported for writes to buckets; nothing was done: to "
                "write only if the key is absent, use anel.Client.put "
                "(docs/reference/python.md)"
            )
        is_put = request.method == "PUT"
        content = (
            Content(request.body, media_type_of(headers), _write_id(headers))
            if is_put
            else None
        )
        scope, match = self._buckets.scope(place), headers.get("if-match")
        if match is None and not is_put:
            reason = (
                "DELETE needs If-Match; nothing was done: send the ETag of a GET, or * to "
                "delete any value"
            )
            return failure(InvalidRequest(reason), 428)
        if match is not None and match.strip() == "*":
            found = await self._buckets.read(place)
            if not found.versions:
                return failure(InvalidRequest("the key has no value; nothing was done"), 412)
            seen = found.context
        else:
            seen = NOTHING if match is None else _seen(match, scope)
        try:
            known = await self._buckets.write(place, content, seen)
        except UntimelyError as error:
            reason = (
                f"Anel-Write-Id is {WRITE_ID_LIFETIME_S} seconds or more from the ring's time; this "
                "request did nothing: for a new write, take the time from the header Anel-Time"
            )
            time = (("Anel-Time", str(error.now_s)),)
            return failure(InvalidRequest(reason), 412)._replace(headers=time)
        tag = (("ETag", f'"{pack(known, scope)}"'),) if known.dots else ()
        return Response(b"", status=204, headers=tag)


def _place_of(path: str) -> Place:
    """Parse the bucket and the key from a path; the key may contain slashes."""
    bucket, _, key = path.removeprefix(ROOT).partition("/")
    if not bucket or not key:
        raise InvalidRequest("no key given: use /kv/BUCKET/KEY")
    try:
        return Place(_text(bucket), _text(key))
    except UnicodeDecodeError as error:
        raise InvalidRequest(
            "names of buckets and keys must be percent-encoded UTF-8; nothing was done"
        ) from error


def _text(part: str) -> str:
    return unquote_to_bytes(part.encode("latin-1")).decode()


def _write_id(headers: Mapping[str, str]) -> WriteId | None:
    text = headers.get("anel-write-id")
    if text is None:
        return None
    parts = _WRITE_ID.fullmatch(text)
    if parts is None:
        raise InvalidRequest(
            f"invalid Anel-Write-Id {text[:40]!r}; nothing was done: send the seconds since 1970, "
            "a hyphen, and a random text of at most 128 characters"
        )
    if headers.get("if-match", "").strip() == "*":  # A repetition would replace later values.
        raise InvalidRequest(
            "a write with If-Match: * cannot be repeated safely; nothing was done: send the ETag "
            "of a GET, or omit Anel-Write-Id"
        )
    return WriteId(int(parts[1]), parts[2])


def _seen(match: str, scope: bytes) -> Context:
    """Parse If-Match, and merge the contexts of its ETags."""
    tags = [_TAG.fullmatch(part) for part in match.split(",")]
    contexts = []
    for tag, part in zip(tags, match.split(","), strict=True):
        if tag is None:
            raise InvalidRequest(
                f"invalid ETag {part[:40]!r} in If-Match; nothing was done: send the ETag of "
                "a GET unchanged, including its quotes"
            )
        contexts.append(unpack(tag[1], scope))
    dots = dict.fromkeys(dot for context in contexts for dot in context.dots)
    return Context(list(dots), merged(context.vector for context in contexts))


def _distinct(versions: Iterable[Version]) -> list[Version]:
    """Merge equal values, so that a retried write does not show up as a conflict."""
    alike: dict[tuple[str, bytes], Version] = {}
    for version in versions:
        what = (version.media_type, version.value)
        other = alike.get(what, version)
        alike[what] = other._replace(vector=merged([other.vector, version.vector]))
    return list(alike.values())


def _sibling(version: Version) -> Sibling:
    vector = _named(version.vector)
    try:
        return Sibling(version.media_type, vector, value=version.value.decode())
    except UnicodeDecodeError:
        return Sibling(version.media_type, vector, base64=b64encode(version.value).decode())


def _named(vector: Mapping[bytes, int]) -> dict[str, int]:
    return {"others" if node == OTHERS else node.hex(): count for node, count in vector.items()}
