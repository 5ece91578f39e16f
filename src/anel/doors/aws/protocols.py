"""AWS's two ways to put an operation into HTTP: JSON, and forms that are answered in XML.

Source: Smithy's specifications of the protocols `awsJson1_0` and `awsQuery`.
"""

import re
from collections.abc import Mapping
from typing import Any, Protocol
from xml.etree.ElementTree import Element, SubElement, tostring
from zlib import crc32

import msgspec

from anel.doors.aws.errors import AwsError
from anel.doors.aws.json_body import decode_request
from anel.doors.aws.lambdas import exchange as lambdas
from anel.doors.aws.shapes import Json
from anel.doors.aws.sqs import query as sqs
from anel.doors.aws.sqs.contents import FORBIDDEN_CHARACTER
from anel.doors.kit.http import Request, Response
from anel.limits import AWS_FORM_BYTES_MAX, AWS_FORM_FIELDS_MAX
from anel.printable import printable

_LONE_PERCENT = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_CORAL = "com.amazon.coral"  # AWS's framework, which reports these errors for every service.
_NAMESPACES = {
    "ValidationException": f"{_CORAL}.validate",
    "ThrottlingException": f"{_CORAL}.availability",
    "AccessDeniedException": f"{_CORAL}.service",
    "InvalidSignatureException": f"{_CORAL}.service",
    "MissingAuthenticationTokenException": f"{_CORAL}.service",
    "SerializationException": f"{_CORAL}.service",
    "UnknownOperationException": f"{_CORAL}.service",
    "UnrecognizedClientException": f"{_CORAL}.service",
}
_SIGNED_FOR = re.compile(r"/([a-z0-9-]{1,64})/aws4_request")
_REST_XML_SERVICES = ("route53", "cloudfront")


class Exchange(Protocol):
    """One request and its response, in one protocol.

    Attributes:
        api, operation: The names of the requested API and operation, which `read` sets.
        namespace: The service's namespace, which the door sets once it has found the service.
    """

    api: str
    operation: str
    namespace: str

    def read(self, request: Request) -> Json:
        """Return the operation's parameters."""

    def success(self, result: Json) -> Response: ...

    def failure(self, error: AwsError) -> Response: ...


def exchange_for(request: Request, request_id: str) -> Exchange:
    if "x-amz-target" not in request.headers:
        if signed_for(request.headers) == lambdas.API:
            return lambdas.LambdaExchange(request_id)
        if signed_for(request.headers) in _REST_XML_SERVICES:
            return RestXmlExchange(request_id)
        if request.headers.get("content-type", "").startswith("application/x-www-form"):
            return QueryExchange(request_id)
    return JsonExchange(request_id)


def signed_for(headers: Mapping[str, str]) -> str:
    """Return the service that a request's signature names, or ""."""
    found = _SIGNED_FOR.search(headers.get("authorization", ""))
    return found[1] if found else ""


class JsonExchange:
    """One request and its response in AWS's JSON protocol.

    The header `X-Amz-Target: DynamoDB_20120810.GetItem` names the API and the operation.
    """

    def __init__(self, request_id: str) -> None:
        self._request_id = request_id
        self.api = self.operation = ""
        self.namespace = f"{_CORAL}.service"

    def read(self, request: Request) -> Json:
        self.api, _, self.operation = request.headers.get("x-amz-target", "").partition(".")
        if not self.api:  # It is for a service with a REST API, and its body may be anything.
            self.api = signed_for(request.headers)
            return {}
        return decode_request(request.body, self.operation)

    def success(self, result: Json) -> Response:
        return self._response(200, result)

    def failure(self, error: AwsError) -> Response:
        name = f"{_NAMESPACES.get(error.code, self.namespace)}#{error.code}"
        document = {"__type": name, "message": error.message, **error.fields}
        response = self._response(error.status, document)
        if error.query_code:
            header = ("x-amzn-query-error", f"{error.query_code};Sender")
            return response._replace(headers=(*response.headers, header))
        return response

    def _response(self, status: int, document: Json) -> Response:
        body = msgspec.json.encode(document)
        headers = (("x-amzn-RequestId", self._request_id), ("x-amz-crc32", str(crc32(body))))
        return Response(body, "application/x-amz-json-1.0", status, headers)


class QueryExchange:
    """One request and its response in AWS's query protocol: a form, answered in XML.

    The form's fields `Version` and `Action` name the API and the operation.
    """

    def __init__(self, request_id: str) -> None:
        self._request_id = request_id
        self.api = self.operation = self.namespace = ""

    def read(self, request: Request) -> Json:
        if len(request.body) > AWS_FORM_BYTES_MAX:
            message = f"A form can have at most {AWS_FORM_BYTES_MAX} bytes"
            raise AwsError("RequestEntityTooLarge", message, 413)
        try:
            form = decode_form(request.body)
        except ValueError as error:
            raise AwsError("MalformedQueryString", f"Invalid form: {error}") from None
        self.api, self.operation = form.pop("Version", ""), form.pop("Action", "")
        if self.api == sqs.VERSION or (not self.api and signed_for(request.headers) == "sqs"):
            self.api = sqs.API
        if self.api == sqs.API:
            return sqs.request_of(self.operation, form, request.path)
        return form

    def success(self, result: Json) -> Response:
        if self.api == sqs.API:
            result = sqs.response_of(self.operation, result)
        document = {
            f"{self.operation}Result": result,
            "ResponseMetadata": {"RequestId": self._request_id},
        }
        return self._response(200, f"{self.operation}Response", document)

    def failure(self, error: AwsError) -> Response:
        details = {
            "Type": "Sender" if error.status < 500 else "Receiver",
            "Code": (self.api == sqs.API and error.query_code) or error.code,
            "Message": printable(error.message),  # XML has no control characters.
        }
        document = {"Error": details, "RequestId": self._request_id}
        return self._response(error.status, "ErrorResponse", document)

    def _response(self, status: int, name: str, document: Json) -> Response:
        namespace = sqs.NAMESPACE if self.api == sqs.API else self.namespace
        root = Element(name, {"xmlns": namespace} if namespace else {})
        _fill(root, document)
        # A parser would turn a bare carriage return into a line feed, and a checksum would fail.
        text = tostring(root, encoding="unicode").replace("\r", "&#13;")
        # Messages cannot have the characters that XML lacks, but tags and quoted values can.
        body = FORBIDDEN_CHARACTER.sub("\ufffd", text).encode()
        return Response(body, "text/xml", status, (("x-amzn-RequestId", self._request_id),))


class RestXmlExchange(QueryExchange):
    """An exchange that refuses Route 53 and CloudFront in XML that their clients can parse."""

    def read(self, request: Request) -> Json:
        self.api = signed_for(request.headers)
        return {}

    def failure(self, error: AwsError) -> Response:
        details = {"Code": error.code, "Message": printable(error.message)}
        return self._response(error.status, "Error", details | {"RequestId": self._request_id})


def _fill(element: Element, content: Any) -> None:
    if isinstance(content, dict):
        for name, member in content.items():
            for each in member if isinstance(member, list) else [member]:
                _fill(SubElement(element, name), each)
    else:
        element.text = str(content)


def decode_form(body: bytes) -> dict[str, str]:
    """Return a form's fields, as `parse_qsl` does with blank values kept and strict errors.

    That takes a step in Python for each escape, and a message that is not in ASCII has one for
    each byte. Python's own escapes are decoded in C, over ten times as fast.

    Raises:
        ValueError: It is not UTF-8, or has too many fields.
    """

    def unescaped(text: bytes) -> str:
        text = text.replace(b"+", b" ")
        if b"%" in text:
            text = text.replace(b"\\", b"\\\\")
            try:
                plain = text.replace(b"%", b"\\x").decode("unicode_escape")
            except (
                UnicodeDecodeError
            ):  # A percent sign that begins no escape stands for itself.
                text = _LONE_PERCENT.sub(b"%25", text)
                plain = text.replace(b"%", b"\\x").decode("unicode_escape")
            text = plain.encode("latin-1")
        return text.decode()

    body.decode()  # An escape must not complete a character that is cut short.
    if body.count(b"&") >= AWS_FORM_FIELDS_MAX:
        raise ValueError("Max number of fields exceeded")
    fields = (field.partition(b"=") for field in body.split(b"&") if field)
    return {unescaped(name): unescaped(value) for name, _, value in fields}
