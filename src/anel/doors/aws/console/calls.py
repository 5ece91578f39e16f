"""Runs an operation of an AWS service for the console, as the role that has logged in."""

from anel.doors.aws.door import AwsDoor
from anel.doors.aws.errors import AwsError
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
from anel.errors import AnelError, InvalidRequest, NotAuthorised, RequestFailed, UnknownTable
from anel.security.roles import Principal

_ERRORS: dict[str, type[AnelError]] = {
    "AccessDenied": NotAuthorised,
    "AccessDeniedException": NotAuthorised,
    "NoSuchBucket": UnknownTable,
    "ResourceNotFoundException": UnknownTable,
}


def caller_of(who: Principal, address: str = "") -> Caller:
    return Caller(who, "us-east-1", "", address=address)


async def call_service(
    api: str,
    door: AwsDoor,
    caller: Caller,
    operation: str,
    request: Json,
    if_unmet: AnelError | None = None,
) -> Json:
    """Return the operation's response; `if_unmet` is raised if its condition does not hold."""
    try:
        return await door.services[api].handle(operation, request, caller)
    except AwsError as error:
        is_unmet = error.code in ("ConditionalCheckFailedException", "PreconditionFailed")
        raise (if_unmet if if_unmet and is_unmet else converted(error)) from None


def converted(error: AwsError) -> AnelError:
    other = RequestFailed if error.status in (500, 503) else InvalidRequest
    return _ERRORS.get(error.code, other)(f"{error.code}: {error.message}")
