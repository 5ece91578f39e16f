"""The operations of Lambda's API.

Source: AWS Lambda API Reference.
"""

import re
from base64 import b64decode
from contextlib import suppress
from math import ceil

import msgspec

from anel.data.token import murmur3_token
from anel.doors.aws.errors import AwsError, NotBuiltError, ValidationError, shown
from anel.doors.aws.json_body import decode_content
from anel.doors.aws.lambdas.directory import Directory, Summary
from anel.doors.aws.lambdas.events import enqueue
from anel.doors.aws.lambdas.exchange import LATEST
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
from anel.doors.aws.sqs.broker import Broker
from anel.env import NodeId
from anel.limits import FUNCTION_EVENT_BYTES_MAX, FUNCTION_PAYLOAD_BYTES_MAX
from anel.security.permissions import Kind, Permission

_NAME = re.compile(
    r"(?:(?:arn:aws[a-z-]*+:lambda:[a-z0-9-]*+:)?[0-9]{12}:function:)?"
    r"([A-Za-z0-9_-]{1,64})(?::([A-Za-z0-9$_.-]{1,128}))?"
)
_INVOCATION_TYPES = ("RequestResponse", "Event", "DryRun")
_NOT_BUILT = ("DurableExecutionName", "MasterRegion", "TenantId")
_CLIENT_CONTEXT_CHARS_MAX = 3_583  # In Base64, as at AWS.
_LISTED_MAX = 50  # As at AWS, whatever MaxItems says.


class Lambda:
    namespace = ""

    def __init__(self, broker: Broker, directory: Directory) -> None:
        self._broker = broker
        self._directory = directory

    async def handle(self, operation: str, request: Json, caller: Caller) -> Json:
        if not isinstance(request.get("Payload"), bytes):  # It came in another protocol.
            raise AwsError("UnknownOperationException", "Lambda takes REST requests")
        for member in _NOT_BUILT:
            if request.get(member):
                raise NotBuiltError(member)
        if operation == "ListFunctions":
            return await self._list(request, caller)
        name, qualifier = parse_function(request["FunctionName"])
        permission = Permission.EXECUTE if operation == "Invoke" else Permission.DESCRIBE
        caller.require(permission, Kind.FUNCTION.path(name))
        qualifier = qualifier or request.get("Qualifier", "")
        found = await self._directory.find(name) if qualifier in ("", LATEST) else {}
        if not found:
            arn = caller.arn("lambda", f"function:{name}:{shown(qualifier)}").rstrip(":")
            raise AwsError("ResourceNotFoundException", f"Function not found: {arn}")
        if operation == "Invoke":
            return await self._invoke(name, list(found), request)
        configuration = _configuration(name, next(iter(found.values())), caller)
        return {"Configuration": configuration} if operation == "GetFunction" else configuration

    async def _list(self, request: Json, caller: Caller) -> Json:
        caller.require_some(Permission.DESCRIBE, Kind.FUNCTION)
        given = request.get("MaxItems", str(_LISTED_MAX))
        if not re.fullmatch("[1-9][0-9]{0,3}|10000", given):
            raise ValidationError(f"MaxItems must be from 1 to 10000, not {shown(given)}")
        count = min(int(given), _LISTED_MAX)
        found = [
            _configuration(name, summary, caller)
            for name, summary in (await self._directory.all()).items()
            if name > request.get("Marker", "")
            and caller.principal.may(Permission.DESCRIBE, Kind.FUNCTION.path(name))
        ]
        more = {"NextMarker": found[count - 1]["FunctionName"]} if found[count:] else {}
        return {"Functions": found[:count], **more}

    async def _invoke(self, name: str, nodes: list[NodeId], request: Json) -> Json:
        kind, request_id = request["InvocationType"] or "RequestResponse", request["RequestId"]
        if kind not in _INVOCATION_TYPES:
            raise ValidationError(f"InvocationType must be one of {shown(_INVOCATION_TYPES)}")
        if request["LogType"] not in (None, "None", "Tail"):
            raise ValidationError("LogType must be one of [None, Tail]")
        client_context = _checked_client_context(request["ClientContext"] or "")
        event = _checked_event(request["Payload"] or b"{}", kind)
        if kind == "DryRun":
            return {"StatusCode": 204}
        if kind == "Event":  # As at AWS, it has no client context.
            self._broker.check_ready()
            await enqueue(self._broker.ring, self._broker.run, name, request_id, event)
            return {"StatusCode": 202}
        node = nodes[murmur3_token(request_id.encode()) % len(nodes)]
        returned = await self._directory.invoke(
            node, name, request_id, event.encode(), client_context
        )
        return {
            "StatusCode": 200,
            "Payload": returned.payload,
            "FunctionError": "Unhandled" if returned.has_failed else "",
            "LogResult": returned.log if request["LogType"] == "Tail" else b"",
        }


def parse_function(text: str) -> tuple[str, str]:
    """Return the name and the qualifier, if any, in a function's name or ARN."""
    found = _NAME.fullmatch(text)
    if found is None:
        raise ValidationError(f"'{shown(text)}' is neither the name nor the ARN of a function")
    return found[1], found[2] or ""


def _checked_client_context(encoded: str) -> str:
    """Return the JSON in a ClientContext."""
    if len(encoded) <= _CLIENT_CONTEXT_CHARS_MAX:
        with suppress(ValueError):
            text = b64decode(encoded, validate=True).decode()
            if not text or isinstance(decode_content(text), dict):
                return text
    raise AwsError(
        "InvalidRequestContentException",
        "Client context must be a valid Base64-encoded JSON object of at most "
        f"{_CLIENT_CONTEXT_CHARS_MAX} characters",
    )


def _checked_event(payload: bytes, kind: str) -> str:
    size_max = FUNCTION_EVENT_BYTES_MAX if kind == "Event" else FUNCTION_PAYLOAD_BYTES_MAX
    if len(payload) > size_max:
        message = (
            f"Request must be smaller than {size_max} bytes for the InvokeFunction operation"
        )
        raise AwsError("RequestTooLargeException", message)
    # JSON allows the escape of half a surrogate pair, but msgspec does not, so it sees others.
    masked = payload.replace(b"\\ud", b"\\u0").replace(b"\\uD", b"\\u0")
    try:
        msgspec.json.decode(masked, type=msgspec.Raw)  # Checks it without building its values.
        return payload.decode()
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        message = f"Could not parse request body into json: {error}"
        raise AwsError("InvalidRequestContentException", message) from None


def _configuration(name: str, summary: Summary, caller: Caller) -> Json:
    return {
        "FunctionName": name,
        "FunctionArn": caller.arn("lambda", f"function:{name}"),
        "Handler": summary.handler,
        "Timeout": ceil(summary.timeout_s),
        "MemorySize": summary.memory_mb,
        "Version": LATEST,
        "PackageType": "Zip",
        "State": "Active",
        "LastUpdateStatus": "Successful",
    }
