"""Reads a bucket policy, of which Anel enforces one kind: everyone may read or list.

Source: IAM User Guide, "IAM JSON policy element reference"; docs/design/s3.md#public-buckets.
"""

import re
from typing import Any, Literal

import msgspec

from anel.doors.aws.errors import shown
from anel.doors.aws.s3.errors import S3Error
from anel.doors.kit.objects.records import PublicAccess

ARN = "arn:aws:s3:::"
_READ, _LIST, _LOCATE = "s3:getobject", "s3:listbucket", "s3:getbucketlocation"
_READ_VERSION = "s3:getobjectversion"  # Adds nothing: only current versions can be public.
_EVERYONE = ("*", {"AWS": "*"}, {"AWS": ["*"]})
_PATTERN = re.compile(r"[^*?]*+\*?")


class UnenforcedError(Exception):
    """A valid policy that Anel cannot enforce; the text names the first reason."""


class PublicActionError(UnenforcedError):
    """The policy lets everyone do more than read, as `mc anonymous set public` does."""


class _Statement(msgspec.Struct, rename="pascal", forbid_unknown_fields=True):
    effect: Literal["Allow", "Deny"]
    sid: str = ""
    principal: str | dict[str, str | list[str]] | None = None
    action: str | list[str] = []
    resource: str | list[str] = []
    condition: dict[str, dict[str, Any]] = {}
    not_principal: Any = None
    not_action: Any = None
    not_resource: Any = None


class _Policy(msgspec.Struct, rename="pascal", forbid_unknown_fields=True):
    statement: _Statement | list[_Statement]
    version: Literal["2012-10-17", "2008-10-17"] = "2008-10-17"
    id: str = ""


def grants_in(document: bytes, bucket_name: str) -> PublicAccess:
    """Return what a policy allows everyone.

    Raises:
        S3Error: It is malformed.
        UnenforcedError: Some part of it cannot be enforced. Then no part may be, because that one
            could be an exception to the others.
    """
    try:
        statements = _listed(msgspec.json.decode(document, type=_Policy).statement)
    except (ValueError, RecursionError) as error:
        raise _malformed(shown(error)) from None
    if not statements:
        raise _malformed("it has no statement")
    granted: dict[str, list[str]] = {_READ: [], _LIST: [], _LOCATE: []}
    for statement in statements:
        for action, patterns in _grants_of(statement, bucket_name).items():
            granted[action] += patterns
    keys, listings = (tuple(dict.fromkeys(granted[action])) for action in (_READ, _LIST))
    return PublicAccess(keys, listings, shows_location=bool(granted[_LOCATE]))


def _grants_of(statement: _Statement, bucket_name: str) -> dict[str, list[str]]:
    """Return the patterns on which a statement allows each of its actions."""
    actions = _actions(statement)
    resources, arn = _listed(statement.resource), ARN + bucket_name
    keys = []
    for resource in resources:
        if resource.startswith(f"{arn}/"):
            keys.append(_pattern(resource.removeprefix(f"{arn}/")))
        elif "*" in resource.partition("/")[0]:
            raise UnenforcedError(f"the wildcard in '{shown(resource)}'")
        elif resource != arn:
            raise _malformed(f"the resource '{shown(resource)}' is not in the bucket {arn}")
    on_bucket = ["*"] if arn in resources else []
    patterns = {_READ: keys, _LIST: on_bucket, _LOCATE: on_bucket}
    if statement.condition:
        prefixes = _prefixes(statement.condition, actions)
        patterns[_LIST] = prefixes if on_bucket else []
    grants = {action: patterns[action] for action in actions}
    if not any(grants.values()):
        raise _malformed("no action of a statement applies to any of its resources")
    return grants


def _actions(statement: _Statement) -> list[str]:
    """Return the actions, in lower case, of a statement that allows everyone to read."""
    if statement.effect == "Deny":
        raise UnenforcedError("Deny")
    for name in ("principal", "action", "resource"):
        if getattr(statement, f"not_{name}") is not None:
            raise UnenforcedError(f"Not{name.title()}")
        if not getattr(statement, name):
            raise _malformed(f"a statement has no {name.title()}")
    if statement.principal not in _EVERYONE:
        raise UnenforcedError("a Principal other than *")
    given = {action.lower(): action for action in _listed(statement.action)}
    if _READ in given:
        given.pop(_READ_VERSION, None)
    for action, as_written in given.items():
        if action not in (_READ, _LIST, _LOCATE):
            raise PublicActionError(f"the action {shown(as_written)}")
    return list(given)


def _prefixes(condition: dict[str, dict[str, Any]], actions: list[str]) -> list[str]:
    """Read the only condition that is enforced, which limits ListBucket to some prefixes."""
    (operator, test), *others = condition.items()
    prefixes = _listed(test.get("s3:prefix"))
    if (
        others
        or actions != [_LIST]
        or len(test) != 1
        or operator not in ("StringEquals", "StringLike")
        or not all(isinstance(each, str) for each in prefixes)
    ):
        raise UnenforcedError("a Condition other than s3:prefix for s3:ListBucket")
    if operator == "StringEquals" and any(each.endswith("*") for each in prefixes):
        raise UnenforcedError("a * in StringEquals")
    return [_pattern(each) for each in prefixes]


def _pattern(text: str) -> str:
    if "${" in text or not _PATTERN.fullmatch(text):
        raise UnenforcedError(f"a variable, or a wildcard before the end, in '{shown(text)}'")
    return text


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _malformed(reason: str) -> S3Error:
    return S3Error("MalformedPolicy", f"Invalid policy: {reason}")
