"""Reads an object: its bytes or some of them, its headers, its tags and its parts."""

import re
from email.utils import formatdate
from urllib.parse import quote, urlencode

from anel.doors.aws.s3 import xml
from anel.doors.aws.s3.call import Call, number_in
from anel.doors.aws.s3.checksums import COMPOSITE, HEADER, Checksum
from anel.doors.aws.s3.conditions import check_unchanged, is_known
from anel.doors.aws.s3.errors import S3Error, invalid, version_headers
from anel.doors.aws.s3.lifecycle import expiration
from anel.doors.aws.s3.metadata import (
    CONTENT_HEADERS,
    STORAGE_CLASS,
    tagging_of,
)
from anel.doors.aws.s3.multipart import part_number
from anel.doors.aws.shapes import Json
from anel.doors.kit.conditions import range_in
from anel.doors.kit.http import Response
from anel.doors.kit.objects.records import Object
from anel.doors.kit.objects.torrents import torrent_of
from anel.doors.kit.ring import call as called
from anel.limits import S3_BUFFERED_BYTES_MAX, S3_PAGE_ENTRIES_MAX

# An object may be a page with scripts, which must not run with the origin of the other services.
_SANDBOX = "sandbox"
# A browser's player fetches its sound or video again, which it may only from the object's own
# origin. It still runs no scripts. Of several types in one header, browsers obey the last.
_PLAYER_SANDBOX = "sandbox allow-same-origin"
_PLAYED = re.compile(
    r"((audio|video)/[a-z0-9.-]++|application/ogg)( *+;[^,]*+)?", re.IGNORECASE
)
# Without SVG, which may have scripts.
_IMAGE = re.compile(r"image/(?!svg)[a-z0-9.-]++( *+;[^,]*+)?", re.IGNORECASE)
# No browser may take these bytes for a script, and no cache may give them to another page.
_FOR_LOCAL_PAGE = (("X-Content-Type-Options", "nosniff"), ("Vary", "Referer"))
EMBEDDING = "Cross-Origin-Resource-Policy"
_CACHING = ("cache-control", "expires")


async def head_object(call: Call) -> Response:
    """Return the response to a GET, with a body that has not been read yet."""
    found = await call.object()
    is_local_media = call.is_from_local_page and _is_media(call, found)
    call.check_public(is_public=found.is_public or is_local_media)
    has_overrides = any(name.startswith("response-") for name in call.query)
    if call.is_outsider and has_overrides and not is_local_media:
        message = "Request specific response headers cannot be used for anonymous GET requests."
        raise S3Error("InvalidRequest", message)
    check_unchanged(call.headers, found)
    stored = {n: v for n, v in found.metadata.headers.items() if not n.startswith(HEADER)}
    for name in CONTENT_HEADERS:
        if f"response-{name}" in call.query:
            stored[name] = call.query[f"response-{name}"].encode().decode("latin-1")
    headers = [("ETag", f'"{found.etag}"'), ("Last-Modified", _date(found))]
    headers += version_headers(found.version_id)
    if found.is_public:
        headers.append((EMBEDDING, "cross-origin"))
    elif is_local_media:
        headers += _FOR_LOCAL_PAGE
    if is_known(call.headers, found):
        headers += [(name, stored[name]) for name in _CACHING if name in stored]
        return Response(b"", status=304, headers=tuple(headers), is_verbatim=True)
    content_type = stored.pop("content-type", "binary/octet-stream")
    sandbox = _PLAYER_SANDBOX if _PLAYED.fullmatch(content_type) else _SANDBOX
    headers += [("Accept-Ranges", "bytes"), ("Content-Security-Policy", sandbox)]
    headers += [*stored.items(), *expiration(found)]
    if found.metadata.tags and not call.is_outsider:
        headers.append(("x-amz-tagging-count", str(len(found.metadata.tags))))
        # MinIO's extension. Without it, `mc mirror --preserve` drops the tags silently.
        if call.headers.get("x-amz-tagging-directive") == "ACCESS":
            headers.append(("x-amz-tagging", urlencode(found.metadata.tags, quote_via=quote)))
    if found.parts and "partNumber" in call.query:
        headers.append(("x-amz-mp-parts-count", str(len(found.parts))))
    span, checksum = _selection(call, found)
    if call.headers.get("x-amz-checksum-mode", "").upper() == "ENABLED":
        headers += checksum.headers()
    status = 206 if span else 200
    if span:
        headers.append(("Content-Range", f"bytes {span[0]}-{span[-1]}/{found.size}"))
    span = span or range(found.size if span is None else 0)
    source = call.store.read(found, span.start, span.stop)
    return Response(b"", content_type, status, tuple(headers), source, is_verbatim=True)


def _is_media(call: Call, found: Object) -> bool:
    """Return whether an object is an image, a sound or a video, both as stored and as served."""
    stored = found.metadata.headers.get("content-type", "")
    served = call.query.get("response-content-type", stored)
    return all(_IMAGE.fullmatch(each) or _PLAYED.fullmatch(each) for each in (stored, served))


async def get_object(call: Call) -> Response:
    """Handle GetObject.

    A small body is read before the headers are sent. That saves a write, and lets a failed read
    be reported with an error code.
    """
    response = await head_object(call)
    source = response.source
    if source is not None and source.size <= S3_BUFFERED_BYTES_MAX:
        pieces = []
        while piece := await called(source.read):
            pieces.append(piece)
        response = response._replace(body=b"".join(pieces), source=None)
    return response


async def get_tags(call: Call) -> Response:
    found = await call.object()
    return xml.response(
        "Tagging", tagging_of(found.metadata.tags), *version_headers(found.version_id)
    )


async def get_torrent(call: Call) -> Response:
    is_secure = call.caller.is_secure
    torrent = await torrent_of(call.store, call.bucket_name, call.key, is_secure=is_secure)
    return Response(torrent, "application/x-bittorrent")


async def get_attributes(call: Call) -> Response:
    found = await call.object()
    check_unchanged(call.headers, found)
    attributes = {
        "ETag": found.etag,
        "Checksum": _without_count(Checksum.parse(found.checksum)) or None,
        "ObjectParts": _parts(call, found) if found.parts else None,
        "StorageClass": found.metadata.headers.get(STORAGE_CLASS, "STANDARD"),
        "ObjectSize": found.size,
    }
    asked = call.headers.get("x-amz-object-attributes", "").replace(",", " ").split()
    if not asked or not attributes.keys() >= set(asked):
        raise invalid(f"x-amz-object-attributes must name some of {', '.join(attributes)}")
    result = {name: value for name, value in attributes.items() if name in asked}
    headers = [("Last-Modified", _date(found)), *version_headers(found.version_id)]
    return xml.response("GetObjectAttributesResponse", result, *headers)


def _without_count(checksum: Checksum) -> Json:
    return {name: text.partition("-")[0] for name, text in checksum.members().items()}


def _parts(call: Call, found: Object) -> Json:
    if Checksum.parse(found.checksum).type != COMPOSITE:
        return {"PartsCount": len(found.parts)}
    after = number_in(call.headers, "x-amz-part-number-marker", 0)
    limit = number_in(call.headers, "x-amz-max-parts", S3_PAGE_ENTRIES_MAX)
    # A part's number is its position, as for GetObject, whatever gaps its upload has left.
    later = list(enumerate(found.parts, 1))[after:]
    page = later[: min(limit, S3_PAGE_ENTRIES_MAX)]
    return {
        "PartsCount": len(found.parts),
        "PartNumberMarker": after,
        "NextPartNumberMarker": page[-1][0] if page else 0,
        "MaxParts": limit,
        "IsTruncated": len(page) < len(later),
        "Part": [
            {"PartNumber": number, "Size": size}
            | Checksum.parse(checksum).members(with_type=False)
            for number, (_, size, checksum) in page
        ],
    }


def _selection(call: Call, found: Object) -> tuple[range | None, Checksum]:
    """Return the bytes that are asked for, None for all, and their checksum if it is known."""
    headers, whole = call.headers, Checksum.parse(found.checksum)
    if "partNumber" in call.query:
        if "range" in headers:
            raise S3Error("InvalidRequest", "Cannot specify both Range header and partNumber")
        index, parts = part_number(call) - 1, found.parts or [(1, found.size, found.checksum)]
        if index >= len(parts):
            raise S3Error("InvalidPartNumber", "The requested partnumber is not satisfiable")
        start = sum(size for _, size, _ in parts[:index])
        return range(start, start + parts[index][1]), Checksum.parse(parts[index][2])
    span = range_in(headers.get("range", ""), found.size)
    if span is None or headers.get("if-range") not in (None, f'"{found.etag}"', _date(found)):
        return None, whole
    if not span:
        # The last bytes of an empty object are the whole of it (RFC 9110, 14.1.1).
        if range_in(headers["range"], 1) and "=-" in headers["range"]:
            return None, whole
        raise S3Error(
            "InvalidRange",
            "The requested range is not satisfiable",
            RangeRequested=headers["range"],
            ActualObjectSize=found.size,
        )
    return span, whole if len(span) == found.size else Checksum()


def _date(found: Object) -> str:
    return formatdate(found.modified_ms // 1000, usegmt=True)
