"""Lambda's protocol: the method and the path name the operation, and the rest is JSON.

Source: Smithy's specification of `restJson1`, and the AWS Lambda API Reference.
"""

import re
from base64 import b64encode
from urllib.parse import unquote
from uuid import UUID

import msgspec

from anel.doors.aws.errors import AwsError, shown
from anel.doors.aws.shapes import Json
from anel.doors.kit.http import Request, Response

API = "lambda"
LATEST = "$LATEST"

_FUNCTIONS = r"/2015-03-31/functions"
_ROUTES = {
    "ListFunctions": re.compile(rf"GET {_FUNCTIONS}/?"),
    "GetFunction": re.compile(rf"GET {_FUNCTIONS}/([^/]+)"),
    "GetFunctionConfiguration": re.compile(rf"GET {_FUNCTIONS}/([^/]+)/configuration"),
    "Invoke": re.compile(rf"POST {_FUNCTIONS}/([^/]+)/invocations"),
}
OPERATIONS = tuple(_ROUTES)
_HEADERS = {
    "InvocationType": "x-amz-invocation-type",
    "LogType": "x-amz-log-type",
    "ClientContext": "x-amz-client-context",
    "DurableExecutionName": "x-amz-durable-execution-name",
    "TenantId": "x-amz-tenant-id",
}
# The port's common errors have other names and statuses here.
_CODES = {
    "ThrottlingException": "TooManyRequestsException",
    "InternalServerError": "ServiceException",
}
_STATUSES = {
    "AccessDeniedException": 403,
    "InvalidSignatureException": 403,
    "UnrecognizedClientException": 403,
    "ResourceNotFoundException": 404,
    "RequestTooLargeException": 413,
    "TooManyRequestsException": 429,
    "ServiceException": 500,
}


class LambdaExchange:
    """One request and its response in Lambda's REST protocol; implements `Exchange`."""

    def __init__(self, request_id: str) -> None:
        self._request_id = str(UUID(request_id))
        self.api = API
        self.operation = self.namespace = ""

    def read(self, request: Request) -> Json:
        line = f"{request.method} {request.path}"
        for operation, route in _ROUTES.items():
            if found := route.fullmatch(line):
                self.operation = operation
                return {
                    **{name: values[-1] for name, values in request.query.items()},
                    **{name: request.headers.get(header) for name, header in _HEADERS.items()},
                    "FunctionName": unquote(found[1]) if found.groups() else "",
                    "Payload": request.body,
                    "RequestId": self._request_id,
                }
        raise AwsError(
            "UnknownOperationException",
            f"Lambda's operation {shown(line)} is not supported by Anel. Functions come from the "
            f"nodes' settings, and this port offers {', '.join(_ROUTES)}",
        )

    def success(self, result: Json) -> Response:
        if self.operation != "Invoke":
            return self._response(200, msgspec.json.encode(result), {})
        headers = {
            "X-Amz-Executed-Version": LATEST if result["StatusCode"] == 200 else "",
            "X-Amz-Function-Error": result.get("FunctionError", ""),
            "X-Amz-Log-Result": b64encode(result.get("LogResult", b"")).decode(),
        }
        return self._response(result["StatusCode"], result.get("Payload", b""), headers)

    def failure(self, error: AwsError) -> Response:
        code = _CODES.get(error.code, error.code)
        status = _STATUSES.get(code, error.status)
        document = {"Type": "User" if status < 500 else "Service", "message": error.message}
        body = msgspec.json.encode(document | error.fields)
        return self._response(status, body, {"x-amzn-ErrorType": code})

    def _response(self, status: int, body: bytes, headers: dict[str, str]) -> Response:
        headers["x-amzn-RequestId"] = self._request_id
        given = tuple((name, value) for name, value in headers.items() if value)
        return Response(body, status=status, headers=given)
