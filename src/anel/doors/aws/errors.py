"""Errors in AWS's form: the code that SDKs raise and retry by, and a message.

Code that runs at the leader uses this module.
"""

from itertools import islice
from typing import Any

from anel.errors import (
    AnelError,
    DoorError,
    NoSpace,
    NotAuthorised,
    NotReady,
    OutcomeUnknown,
    OverLimit,
    Overloaded,
    RequestRefused,
    Unavailable,
    UnknownTable,
)

_SHOWN_CHARS_MAX = 1_024  # Of a client's own text in a message.
# These promise that nothing was done.
NOT_APPLIED = (Overloaded, Unavailable, NotReady, NoSpace)


class AwsError(DoorError):
    """A request is refused, or has failed.

    Attributes:
        fields: Further members of the error's JSON document.
        query_code: Its code in the query protocol, for a service that has moved on to JSON.
    """

    query_code = ""

    def __init__(self, code: str, message: str, status: int = 400, **fields: Any) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.status = status
        self.fields = fields


class ValidationError(AwsError):
    """The request breaks a rule of the service; nothing was changed."""

    def __init__(self, message: str) -> None:
        super().__init__("ValidationException", message)


class InvalidParameterError(ValidationError):
    """A validation error that starts with AWS's usual prefix about invalid parameter values."""

    def __init__(self, message: str) -> None:
        super().__init__(f"One or more parameter values were invalid: {message}")


class NotBuiltError(ValidationError):
    """The request uses something that AWS offers and Anel does not."""

    def __init__(self, what: str) -> None:
        super().__init__(f"{what} is not supported by Anel")


class SerializationError(AwsError):
    """The body is not JSON, or a member has the wrong JSON type."""

    def __init__(self, message: str) -> None:
        super().__init__("SerializationException", message)


def from_ring_error(error: AnelError) -> AwsError:
    """Translate an error of the ring. SDKs retry throttling, and the statuses 500 to 504."""
    if isinstance(error, Overloaded):
        return AwsError("ThrottlingException", str(error))
    if isinstance(error, UnknownTable):
        return AwsError("ResourceNotFoundException", "Requested resource not found")
    if isinstance(error, NotAuthorised):
        return AwsError("AccessDeniedException", error.text)
    if isinstance(error, OverLimit):  # As in Ceph, since Amazon's buckets have no quota.
        return AwsError("QuotaExceeded", str(error), status=403)
    if isinstance(error, NoSpace):  # SDKs do not retry this status.
        return AwsError("InsufficientStorage", str(error), status=507)
    if isinstance(error, RequestRefused):
        return ValidationError(error.text)
    if isinstance(error, OutcomeUnknown):  # Its own advice is in CQL's terms.
        return AwsError(
            "InternalServerError",
            f"{error.code}: a majority of the replicas did not answer in time (anel status); the "
            "request may have taken effect, or may still",
            status=500,
        )
    return AwsError("InternalServerError", str(error), status=500)


def shown(value: object) -> str:
    """Write a client's value as AWS's messages do, shortened if it is long."""
    if isinstance(value, dict):
        value = dict(islice(value.items(), _SHOWN_CHARS_MAX))
    elif isinstance(value, list | tuple):
        value = f"[{', '.join(map(str, value[:_SHOWN_CHARS_MAX]))}]"
    text = str(value)
    return text if len(text) <= _SHOWN_CHARS_MAX else f"{text[:_SHOWN_CHARS_MAX]}..."
