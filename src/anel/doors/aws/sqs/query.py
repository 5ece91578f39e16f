"""Translates SQS's older query protocol to and from the JSON documents of its handlers.

Lists and maps are flattened under singular names: `AttributeName.1=All`, or
`Attribute.1.Name=DelaySeconds&Attribute.1.Value=5`.

Source: Amazon SQS API Reference; Smithy's specification of `awsQuery`.
"""

import re
from collections.abc import Mapping
from typing import Any

from anel.doors.aws.forms import Form, members
from anel.doors.aws.shapes import Integer, Json, ListOf, MapOf, Shape, Structure
from anel.doors.aws.sqs.errors import invalid_value
from anel.doors.aws.sqs.service import OPERATIONS

API = "AmazonSQS"
VERSION = "2012-11-05"
NAMESPACE = f"http://queue.amazonaws.com/doc/{VERSION}/"

_INTEGER = re.compile(r"-?[0-9]{1,18}")
_IRREGULAR = {
    "Entries": "{}RequestEntry",
    "Successful": "{}ResultEntry",
    "Results": "{}ResultEntry",
    "Failed": "BatchResultErrorEntry",
    "queueUrls": "QueueUrl",
    "tags": "Tag",
}


def request_of(operation: str, form: Form, path: str) -> Json:
    """Return an operation's parameters. Some SDKs post to the queue's URL instead of naming it."""
    if operation not in OPERATIONS:
        return {}
    request = _structure(operation, OPERATIONS[operation].shape, form)
    return {"QueueUrl": path} | request if path.strip("/") else request


def response_of(operation: str, result: Mapping[str, Any]) -> Json:
    """Return the XML elements of a result; a list stands for repeated elements."""

    def content(value: Any) -> Any:
        return response_of(operation, value) if isinstance(value, dict) else value

    elements: Json = {}
    for member, value in result.items():
        name = _singular(operation, member)
        if isinstance(value, list):
            elements[name] = list(map(content, value))
        elif isinstance(value, dict):  # Every structure is inside a list or a map.
            elements[name] = [{_key_of(name): k, "Value": content(v)} for k, v in value.items()]
        else:
            elements[member] = str(value).lower() if isinstance(value, bool) else value
    return elements


def _singular(operation: str, member: str) -> str:
    return _IRREGULAR.get(member, member.removesuffix("s")).format(operation)


def _key_of(map_name: str) -> str:
    return "Key" if map_name == "Tag" else "Name"


def _structure(operation: str, shape: Structure, form: Form) -> Json:
    found = {name: _member(operation, name, it, form) for name, it in shape.members.items()}
    return {name: value for name, value in found.items() if value not in (None, [], {})}


def _member(operation: str, name: str, shape: Shape, form: Form) -> Any:
    """Read one member from the form's fields; an element of a list has the name ""."""
    if isinstance(shape, Structure):
        return _structure(operation, shape, _below(form, name) if name else form)
    if isinstance(shape, ListOf):
        elements = _elements(form, _singular(operation, name))
        return [_member(operation, "", shape.member, each) for each in elements]
    if isinstance(shape, MapOf):
        singular = _singular(operation, name)
        return {
            each.get(_key_of(singular), ""): _member(
                operation, "Value", shape.member, {"Value": "", **each}
            )
            for each in _elements(form, singular)
        }
    text = form.get(name)
    if text is None or not isinstance(shape, Integer):
        return text
    if not _INTEGER.fullmatch(text):
        raise invalid_value(name, text, "Must be an integer")
    return int(text)


def _elements(form: Form, name: str) -> list[dict[str, str]]:
    """Return the fields of each element. A single one needs no number, as in `Attribute.Name`."""
    fields = _below(form, name)
    if any(field[:1].isdigit() for field in fields):
        return members(form, name)
    if form.get(name):
        return [{"": form[name]}]
    return [fields] if fields else []


def _below(form: Form, name: str) -> dict[str, str]:
    prefix = f"{name}."
    return {key[len(prefix) :]: value for key, value in form.items() if key.startswith(prefix)}
