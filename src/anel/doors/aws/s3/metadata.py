"""What the headers of a write say about its object."""

from base64 import b64encode
from collections.abc import Iterable, Mapping
from unicodedata import category
from urllib.parse import parse_qsl

from anel.doors.aws.s3 import encryption, xml
from anel.doors.aws.s3.call import Call
from anel.doors.aws.s3.errors import S3Error, invalid, malformed
from anel.doors.aws.s3.public.acls import admit_object_acl
from anel.doors.aws.shapes import Json
from anel.doors.kit.objects.records import Metadata
from anel.limits import S3_HEADERS_BYTES_MAX, S3_METADATA_BYTES_MAX

CONTENT_HEADERS = (
    *("cache-control", "content-disposition", "content-encoding", "content-language"),
    *("content-type", "expires"),
)
USER = "x-amz-meta-"
STORAGE_CLASS = "x-amz-storage-class"
OBJECT_TAGS_MAX = 10  # As at AWS, like the next two.
_TAG_NAME_CHARS_MAX, _TAG_VALUE_CHARS_MAX = 128, 256
_PLACEMENT = (STORAGE_CLASS, "x-amz-website-redirect-location", encryption.HEADER)
_STORAGE_CLASSES = (
    *("STANDARD", "REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING"),
    *("GLACIER", "GLACIER_IR", "DEEP_ARCHIVE"),
)
_TAG_PUNCTUATION = "+-=._:/@"
_TAG_RULE = (
    f": a tag has letters, digits, spaces and {_TAG_PUNCTUATION}, at most {_TAG_NAME_CHARS_MAX} "
    f"in its key and {_TAG_VALUE_CHARS_MAX} in its value, and its key does not start with aws:"
)


async def metadata_of(call: Call) -> Metadata:
    headers = {
        name: value.strip(" \t")
        for name, value in call.headers.items()
        if name in CONTENT_HEADERS or name.startswith((USER, *_PLACEMENT))
    }
    if "aws-chunked" in (codings := headers.get("content-encoding", "")):
        others = [each.strip() for each in codings.split(",") if each.strip() != "aws-chunked"]
        headers["content-encoding"] = ",".join(others)
        if not others:
            del headers["content-encoding"]
    if headers.get(STORAGE_CLASS, "STANDARD") not in _STORAGE_CLASSES:
        raise S3Error("InvalidStorageClass", "The storage class you specified is not valid")
    if headers.get(STORAGE_CLASS) == "STANDARD":
        del headers[STORAGE_CLASS]
    sizes = {name: len(name.removeprefix(USER)) + len(value) for name, value in headers.items()}
    user_bytes = sum(size for name, size in sizes.items() if name.startswith(USER))
    if user_bytes > S3_METADATA_BYTES_MAX or sum(sizes.values()) > S3_HEADERS_BYTES_MAX:
        message = "Your metadata headers exceed the maximum allowed metadata size"
        raise S3Error("MetadataTooLarge", message, MaxSizeAllowed=S3_METADATA_BYTES_MAX)
    headers |= {
        name: _in_ascii(value) for name, value in headers.items() if name.startswith(USER)
    }
    try:
        text = call.headers.get("x-amz-tagging", "").encode("latin-1").decode()
        pairs = parse_qsl(text, keep_blank_values=True, errors="strict")
    except ValueError:
        raise invalid("x-amz-tagging must be encoded like the query of a URL") from None
    return Metadata(
        headers, _checked_tags(pairs, OBJECT_TAGS_MAX), await admit_object_acl(call)
    )


def _in_ascii(value: str) -> str:
    """Encode a non-ASCII header value as S3 does (RFC 2047).

    `value` holds the header's bytes, decoded as Latin-1.
    """
    if value.isascii():
        return value
    try:
        text = value.encode("latin-1").decode()
    except UnicodeError:
        text = value
    return f"=?UTF-8?B?{b64encode(text.encode()).decode()}?="


def is_placement(header_name: str) -> bool:
    """Return whether a header sets storage class, encryption or redirect; copies drop these."""
    return header_name.startswith(_PLACEMENT)


def encryption_of(metadata: Metadata) -> list[tuple[str, str]]:
    """Return the headers with which the answer to a write repeats its encryption."""
    return [each for each in metadata.headers.items() if each[0].startswith(encryption.HEADER)]


def tags_in(tagging: Json, count_max: int = OBJECT_TAGS_MAX) -> dict[str, str]:
    """Read the members of a `Tagging` document."""
    if "TagSet" not in tagging:
        raise malformed("TagSet is missing")
    return tags_among(xml.members(tagging["TagSet"]), count_max)


def tags_among(members: Json, count_max: int = OBJECT_TAGS_MAX) -> dict[str, str]:
    tags = map(xml.members, members.get("Tag", ()))
    return _checked_tags([(xml.text(t, "Key"), xml.text(t, "Value")) for t in tags], count_max)


def tagging_of(tags: Mapping[str, str]) -> Json:
    return {"TagSet": {"Tag": [{"Key": name, "Value": value} for name, value in tags.items()]}}


def _checked_tags(pairs: Iterable[tuple[str, str]], count_max: int) -> dict[str, str]:
    tags: dict[str, str] = {}
    for name, value in pairs:
        if name in tags:
            raise S3Error("InvalidTag", "Cannot provide multiple Tags with the same key")
        if (
            not 1 <= len(name) <= _TAG_NAME_CHARS_MAX
            or name.startswith("aws:")
            or not _is_tag_text(name)
        ):
            raise S3Error("InvalidTag", f"The TagKey you have provided is invalid{_TAG_RULE}")
        if len(value) > _TAG_VALUE_CHARS_MAX or not _is_tag_text(value):
            raise S3Error("InvalidTag", f"The TagValue you have provided is invalid{_TAG_RULE}")
        tags[name] = value
    check_tag_count(tags, count_max)
    return tags


def check_tag_count(tags: Mapping[str, str], count_max: int) -> None:
    if len(tags) > count_max:
        raise S3Error("BadRequest", f"There can be at most {count_max} tags")


def _is_tag_text(text: str) -> bool:
    """Allow the letters, marks, numbers and spaces of any script."""
    return all(each in _TAG_PUNCTUATION or category(each)[0] in "LMNZ" for each in text)
