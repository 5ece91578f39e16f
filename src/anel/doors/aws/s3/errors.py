"""S3's error codes, each with its HTTP status.

Source: Amazon S3 API Reference, "Error responses".
"""

from email.utils import formatdate

from anel.doors.aws.errors import AwsError
from anel.doors.kit.objects.records import NULL, MarkerError, ObjectError

STATUSES = {
    "AccessDenied": 403,
    "AccessForbidden": 403,
    "RequestTimeTooSkewed": 403,
    "SignatureDoesNotMatch": 403,
    "NoSuchBucket": 404,
    "NoSuchBucketPolicy": 404,
    "NoSuchKey": 404,
    "NoSuchUpload": 404,
    "NoSuchVersion": 404,
    "MethodNotAllowed": 405,
    "BucketAlreadyOwnedByYou": 409,
    "BucketNotEmpty": 409,
    "ConditionalRequestConflict": 409,
    "OperationAborted": 409,
    "MissingContentLength": 411,
    "PreconditionFailed": 412,
    "InvalidPartNumber": 416,
    "InvalidRange": 416,
    "InternalError": 500,
    "NotImplemented": 501,
    "ServiceUnavailable": 503,
    "SlowDown": 503,
}
# What the other services, and the code that S3 shares with them, call these errors.
_OWN_CODES = {
    "AccessDeniedException": "AccessDenied",
    "InternalServerError": "InternalError",
    "ResourceNotFoundException": "NoSuchBucket",
    "ThrottlingException": "SlowDown",
    "ValidationException": "InvalidRequest",
}
_OF_HTTP = {
    413: "EntityTooLarge",
    429: "SlowDown",
    431: "RequestHeaderSectionTooLarge",
    501: "NotImplemented",
    503: "ServiceUnavailable",
}


class S3Error(AwsError):
    """An error whose status follows from its code; `fields` are further XML elements."""

    def __init__(self, code: str, message: str, **fields: object) -> None:
        super().__init__(code, message, STATUSES.get(code, 400))
        self.fields = fields
        self.headers: list[tuple[str, str]] = []


def in_own_terms(error: AwsError) -> tuple[str, int]:
    """Return the code and the status with which S3 reports an error."""
    code = _OWN_CODES.get(error.code, error.code)
    return code, STATUSES.get(code, error.status)


def of_http(status: int, reason: str) -> S3Error:
    """Return S3's error for a request that the HTTP session has refused."""
    return S3Error(_OF_HTTP.get(status, "BadRequest"), reason)


def of_store(error: ObjectError) -> S3Error:
    found = S3Error(error.reason, error.text)
    if isinstance(error, MarkerError):
        marker = error.marker
        found.headers += version_headers(marker.version_id, is_marker=True)
        if error.reason == "MethodNotAllowed":
            date = formatdate(marker.modified_ms // 1000, usegmt=True)
            found.headers += [("Last-Modified", date), ("Allow", "DELETE")]
    return found


def version_headers(version_id: str, *, is_marker: bool = False) -> list[tuple[str, str]]:
    """Return the headers that name a version; a bucket without versioning has no id to give."""
    headers = [("x-amz-version-id", version_id)] if version_id else []
    return headers + [("x-amz-delete-marker", "true")] * is_marker


def new_version_headers(version_id: str) -> list[tuple[str, str]]:
    """Name an upload's version, unless that is "null", which the next upload replaces."""
    return version_headers("" if version_id == NULL else version_id)


def invalid(message: str) -> S3Error:
    return S3Error("InvalidArgument", message)


def malformed(detail: str) -> S3Error:
    return S3Error(
        "MalformedXML",
        "The XML you provided was not well-formed or did not validate against our published "
        f"schema: {detail}",
    )


def not_built(what: str) -> S3Error:
    return S3Error("NotImplemented", f"{what} is not supported by Anel")


def unenforced(message: str) -> S3Error:
    return S3Error("NotImplemented", message)


def unsigned() -> S3Error:
    return S3Error(
        "AccessDenied",
        "This ring has passwords, and this is not public: sign the request with an access key",
    )


def unmet(condition: str) -> S3Error:
    message = "At least one of the pre-conditions you specified did not hold"
    return S3Error("PreconditionFailed", message, Condition=condition)
