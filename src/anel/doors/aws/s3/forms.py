"""Uploads by HTML form: reads the fields, checks them against the policy, and streams the file.

Source: Amazon S3 API Reference, "Browser-based uploads using POST"; RFC 7578.
"""

import re
from base64 import b64decode
from datetime import datetime
from html import escape
from typing import Any
from urllib.parse import quote

import msgspec

from anel.doors.aws.errors import shown
from anel.doors.aws.json_body import check_policy_syntax
from anel.doors.aws.s3.body import Reader, check_size
from anel.doors.aws.s3.errors import S3Error, invalid
from anel.limits import S3_FORM_FIELDS_BYTES_MAX, S3_WRITE_BYTES_MAX

_BOUNDARY = re.compile(r'multipart/form-data\s*+;.*?boundary="?([^";]{1,70})', re.IGNORECASE)
_PARAMETER = re.compile(rb';\s*+(name|filename)=(?:"([^"]*+)"|([^;]*+))', re.IGNORECASE)
_FILENAME = "${filename}"
_URL_FIELDS = ("success_action_redirect", "redirect", "x-amz-tagging")
_NEED_NO_CONDITION = ("awsaccesskeyid", "policy", "signature", "x-amz-signature")
_TIME_IN_UTC = re.compile(r"[0-9-]{10}T[0-9:.]++Z")


class _Policy(msgspec.Struct, forbid_unknown_fields=True):
    expiration: str
    # No `Meta` for the dictionary's length: in this union it makes msgspec 0.22 crash.
    conditions: list[dict[str, str] | tuple[str, str | int, str | int]]


class Form:
    """Reads an upload in `multipart/form-data`; anything after its file is ignored.

    Attributes:
        fields: The fields that precede the file. Like headers, they have lower-case names, and
            values decoded as Latin-1.
    """

    def __init__(self, reader: Reader, content_type: str) -> None:
        found = _BOUNDARY.match(content_type)
        if found is None:
            message = "Bucket POST must be of the enclosure-type multipart/form-data"
            raise S3Error("PreconditionFailed", message)
        self.reader = reader
        self._delimiter = b"\r\n--" + found[1].encode("latin-1")
        self._head_bytes = self._file_bytes = 0
        self._size_bytes_min, self._size_bytes_max = 0, S3_WRITE_BYTES_MAX
        self.fields: dict[str, str] = {}
        self.trailers: dict[str, str] = {}

    async def read_fields(self) -> None:
        """Read up to the first byte of the file."""
        await self._value(self._delimiter.lstrip())
        while not (await self._line()).startswith(b"--"):
            names: dict[bytes, str] = {}
            while line := await self._line():
                if line.lower().startswith(b"content-disposition:"):
                    for name, quoted, bare in _PARAMETER.findall(line):
                        names[name.lower()] = (quoted or bare).decode("latin-1")
            name = names.get(b"name", "").lower()
            if name == "file":
                if not self.fields.get("key"):
                    raise invalid(
                        "Bucket POST must contain a field named 'key' before the file."
                    )
                self._insert_filename(re.split(r"[/\\]", names.get(b"filename", ""))[-1])
                return
            if name in self.fields or not re.fullmatch(r"[!#-'*+.0-9^-z|~-]++", name):
                raise invalid(f"The field name '{shown(name)}' is invalid or given twice")
            self.fields[name] = (await self._value(self._delimiter)).decode("latin-1")
        raise invalid("POST requires exactly one file upload per request.")

    def _insert_filename(self, filename: str) -> None:
        """Replace `${filename}` in every field, escaped where the field is XML or a URL."""
        in_url = quote(filename, encoding="latin-1")
        escaped = {"tagging": escape(filename)} | dict.fromkeys(_URL_FIELDS, in_url)
        for name, value in self.fields.items():
            text = escaped.get(name, filename)
            self._count(value.count(_FILENAME) * (len(text) - len(_FILENAME)))
            self.fields[name] = value.replace(_FILENAME, text)

    def check_policy(self, bucket: str, now_ms: int) -> None:
        """Refuse fields that the policy does not allow; the file's size is checked as it comes."""
        try:
            text = b64decode(self.fields["policy"])
            check_policy_syntax(text)
            policy = msgspec.json.decode(text, type=_Policy)
            if not _TIME_IN_UTC.fullmatch(policy.expiration):
                raise ValueError("the expiration must have the form 2030-12-31T12:00:00Z")
            expiration = datetime.fromisoformat(policy.expiration)
        except (ValueError, RecursionError) as error:
            raise _bad_policy(error) from None
        if expiration.timestamp() * 1000 <= now_ms:
            raise _denied("Policy expired.")
        values = self.fields | {"bucket": bucket}
        checked = set(_NEED_NO_CONDITION)
        for condition in policy.conditions:
            if isinstance(condition, dict):
                if len(condition) != 1:
                    raise _bad_policy("an object in the conditions must have exactly one key")
                [(name, value)] = condition.items()
                checked.add(_check(values, "eq", f"${name}", value))
            elif condition[0].lower() != "content-length-range":
                checked.add(_check(values, *condition))
            elif all(re.fullmatch("[0-9]{1,19}", str(each)) for each in condition[1:]):
                self._size_bytes_min = max(self._size_bytes_min, int(condition[1]))
                self._size_bytes_max = min(self._size_bytes_max, int(condition[2]))
            else:
                raise _bad_policy("content-length-range takes two sizes")
        for name in values:
            if name not in checked and not name.startswith("x-ignore-"):
                raise _denied(f"Extra input fields: {shown(name)}")

    async def read(self) -> bytes:
        """Return the next bytes of the file."""
        data = await self.reader.before(self._delimiter)
        self._file_bytes += len(data)
        check_size(self._file_bytes, self._size_bytes_max)
        if not data:
            if self._file_bytes < self._size_bytes_min:
                message = "Your proposed upload is smaller than the minimum allowed size"
                raise S3Error("EntityTooSmall", message, MinSizeAllowed=self._size_bytes_min)
            while rest := await self.reader.some():  # So that the connection can be kept.
                self._count(len(rest))
        return data

    async def _line(self) -> bytes:
        line = await self.reader.line()
        if line is None:
            message = "The body of your POST request is not well-formed multipart/form-data."
            raise S3Error("MalformedPOSTRequest", message)
        self._count(len(line + b"\r\n"))
        return line

    async def _value(self, delimiter: bytes) -> bytes:
        value = b""
        while piece := await self.reader.before(delimiter):
            self._count(len(piece))
            value += piece
        return value

    def _count(self, size_bytes: int) -> None:
        self._head_bytes += size_bytes
        if self._head_bytes > S3_FORM_FIELDS_BYTES_MAX:
            message = f"The fields of a form can have at most {S3_FORM_FIELDS_BYTES_MAX} bytes"
            raise S3Error("MaxPostPreDataLengthExceeded", message)


def _check(values: dict[str, str], operator: str, field: Any, operand: Any) -> str:
    """Check one condition, and return the name of its field, which the form must have."""
    name = str(field).removeprefix("$").lower()
    value, wanted = values.get(name, ""), str(operand).encode().decode("latin-1")
    if operator.lower() == "eq":
        holds = value == wanted
    elif operator.lower() == "starts-with":  # A browser may obey any of several types.
        parts = value.split(",") if name == "content-type" else [value]
        holds = all(part.lstrip(" ").startswith(wanted) for part in parts[1:])
        holds = holds and value.startswith(wanted)
    else:
        raise _bad_policy(f"unknown operator '{operator}'")
    if not (holds and name in values and str(field).startswith("$")):
        raise _denied(shown(f'Policy Condition failed: ["{operator}", "{field}", "{operand}"]'))
    return name


def _denied(reason: str) -> S3Error:
    return S3Error("AccessDenied", f"Invalid according to Policy: {reason}")


def _bad_policy(reason: object) -> S3Error:
    return S3Error("InvalidPolicyDocument", f"Invalid Policy: {shown(reason)}")
