"""`/kv/BUCKET/KEY`: buckets in HTTP's own terms (docs/reference/http.md).

::

    GET      200 the value, 300 the siblings as JSON, 404 nothing; ETag: what was seen
    PUT      204, ETag: what the writer has seen by then; If-Match: what it replaces
    DELETE   204, with If-Match only

Nobody's write is refused because somebody else wrote: an If-Match that is no longer current
names what its writer saw, and the rest stays. So 412 comes of `If-Match: *` alone.
"""

import re
from base64 import b64encode
from collections.abc import Iterable, Mapping
from functools import partial
from urllib.parse import unquote_to_bytes

import msgspec

from anel.coordinator.fault import fault
from anel.data.bucket_rows import OTHERS, Version, merged
from anel.doors.http.buckets.buckets import Buckets, Content, Found, Place
from anel.doors.http.buckets.context import NOTHING, Context, pack, unpack
from anel.doors.http.failure import failure
from anel.doors.http.media_type import media_type_of
from anel.doors.kit.http import Request, Respond, Response
from anel.doors.kit.origin import refusal_of_origin
from anel.errors import AnelError, InvalidRequest, NotSupported

ROOT = "/kv/"

_METHODS = "GET, HEAD, PUT, DELETE"
_TAG = re.compile(r'\s*+(?:W/)?"([A-Za-z0-9_-]*+)"\s*+')
# A value may be a page with scripts: opened in a browser they must not act as this door's own.
_SANDBOX = ("Content-Security-Policy", "sandbox")


class Sibling(msgspec.Struct, omit_defaults=True):
    """One of several values.

    Attributes:
        type: Its media type.
        vector: For each node, by id, how many of its writes the value follows or is.
        value: It, where it is text in UTF-8.
        base64: It, where it is not.
    """

    type: str
    vector: dict[str, int]
    value: str | None = None
    base64: str | None = None


class Siblings(msgspec.Struct):
    """The body of a 300.

    Attributes:
        values: Those that nobody has replaced.
        is_whole: False: there are more; the next read has them, once these were united.
    """

    values: list[Sibling]
    is_whole: bool


class BucketEndpoint:
    """Answers what is asked under `/kv/`.

    Args:
        buckets: The node's.
    """

    def __init__(self, buckets: Buckets) -> None:
        self._buckets = buckets

    def answer(self, request: Request, respond: Respond) -> None:
        """Answer one request, whose Host was checked."""
        try:
            place = _place_of(request.path)
            if request.method in {"GET", "HEAD"}:
                self._buckets.read(place, partial(self._show, request, place, respond))
            elif request.method in {"PUT", "DELETE"}:
                refusal = refusal_of_origin(request.headers)
                if refusal:
                    respond(failure(InvalidRequest(refusal), 403))
                else:
                    self._write(request, place, respond)
            else:
                wrong = InvalidRequest(
                    f"{request.method} is not allowed on a key; use {_METHODS}"
                )
                respond(failure(wrong, 405)._replace(headers=(("Allow", _METHODS),)))
        except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
            respond(failure(fault(error)))

    # ------------------------------------------------------------------ reading

    def _show(
        self, request: Request, place: Place, respond: Respond, found: Found | AnelError
    ) -> None:
        if isinstance(found, AnelError):
            respond(failure(found))
            return
        if not found.versions:
            respond(failure(InvalidRequest("the key has no value"), 404))
            return
        tag = pack(found.context, self._buckets.scope(place))
        headers = (("ETag", f'"{tag}"'), _SANDBOX)
        known = request.headers.get("if-none-match", "")
        if known.strip() == "*" or tag in _TAG.findall(known):
            respond(Response(b"", status=304, headers=headers))
            return
        values = _distinct(found.versions)
        if len(values) > 1 or not found.is_whole:
            body = Siblings([_sibling(value) for value in values], found.is_whole)
            respond(Response(msgspec.json.encode(body), status=300, headers=headers))
            return
        vector = ", ".join(
            f"{node}={count}" for node, count in _named(values[0].vector).items()
        )
        respond(
            Response(
                values[0].value,
                values[0].media_type,
                headers=(*headers, ("Anel-Vector", vector)),
            )
        )

    # ------------------------------------------------------------------ writing

    def _write(self, request: Request, place: Place, respond: Respond) -> None:
        headers = request.headers
        if "if-none-match" in headers:
            raise NotSupported(
                "If-None-Match is not supported for writes to buckets; nothing was done: to "
                "write only if the key is absent, use anel.Client.put "
                "(docs/reference/python.md)"
            )
        content = None
        if request.method == "PUT":
            content = Content(request.body, media_type_of(headers))
        scope = self._buckets.scope(place)

        def written(outcome: Context | AnelError) -> None:
            if isinstance(outcome, AnelError):
                respond(failure(outcome))
                return
            tag = (("ETag", f'"{pack(outcome, scope)}"'),) if outcome.dots else ()
            respond(Response(b"", status=204, headers=tag))

        def replace(found: Found | AnelError) -> None:
            if isinstance(found, AnelError):
                respond(failure(found))
            elif not found.versions:
                respond(failure(InvalidRequest("the key has no value; nothing was done"), 412))
            else:
                self._buckets.write(place, content, found.context, written)

        match = headers.get("if-match")
        if match is None and content is None:
            reason = (
                "DELETE needs If-Match; nothing was done: send the ETag of a GET, or * to "
                "delete any value"
            )
            respond(failure(InvalidRequest(reason), 428))
        elif match is not None and match.strip() == "*":
            self._buckets.read(place, replace)
        else:
            seen = NOTHING if match is None else _seen(match, scope)
            self._buckets.write(place, content, seen, written)


def _place_of(path: str) -> Place:
    """Read the bucket and the key in a path; the key may have slashes."""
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


def _seen(match: str, scope: bytes) -> Context:
    """Read If-Match: the contexts of one or more reads."""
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
    """Show equal values once: a client that sent its write again has written one value."""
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
