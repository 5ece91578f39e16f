"""Filter policies: which messages a subscription wants, by their attributes or their body.

All keys of a policy must match, and any one condition of a key.

Source: Amazon SNS Developer Guide, "Subscription filter policies".
"""

import operator
from collections.abc import Callable
from functools import lru_cache, partial
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Any, NamedTuple, TypeAlias

import msgspec

from anel.doors.aws.errors import AwsError, shown
from anel.doors.aws.forms import invalid
from anel.limits import SNS_FILTER_CONDITIONS_MAX, SNS_FILTER_STEPS_MAX

Test: TypeAlias = Callable[[Any], bool]

_MISSING = object()  # The value of a key that a message lacks.
_NESTING_MAX = 16
_COMPARISONS = {
    "=": operator.eq,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


class Policy(NamedTuple):
    """One level of a policy: its keys with conditions, its nested keys, and its `$or`."""

    conditions: dict[str, list[Test]]
    nested: dict[str, "Policy"]
    alternatives: list["Policy"]

    @property
    def size(self) -> int:
        parts = (*self.nested.values(), *self.alternatives)
        return sum(map(len, self.conditions.values())) + sum(part.size for part in parts)


class _Rules(NamedTuple):
    is_for_body: bool
    is_for_topic: bool


@lru_cache(maxsize=1_024)
def parse(text: str, *, is_for_body: bool, is_for_topic: bool = False) -> Policy:
    """Parse a policy. For a topic, but not for a function, null and "" fail `exists: true`."""
    rules = _Rules(is_for_body, is_for_topic)
    try:
        document = msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError):
        raise _refusal("failed to parse JSON.") from None
    policy = Policy({}, {}, []) if document == {} else _policy(document, rules, 0)
    if policy.size > SNS_FILTER_CONDITIONS_MAX:
        raise _refusal(f"Filter policy has more than {SNS_FILTER_CONDITIONS_MAX} conditions")
    return policy


def matches(policy: Policy, document: object) -> bool:
    """Return whether a message's attributes, or its parsed body, satisfy a policy."""
    steps = 0

    def values(parent: object, key: str, cost: int) -> list[Any]:
        nonlocal steps
        value = parent.get(key, _MISSING) if isinstance(parent, dict) else _MISSING
        found = (value or [_MISSING]) if isinstance(value, list) else [value]
        steps += cost * len(found)
        if steps > SNS_FILTER_STEPS_MAX:
            raise invalid(
                "Message Reason: its arrays are too long for a subscription's filter policy, "
                f"which may make {SNS_FILTER_STEPS_MAX} comparisons"
            )
        return found

    def holds(level: Policy, parent: object) -> bool:
        for key, tests in level.conditions.items():
            found = values(parent, key, len(tests))
            if not any(test(value) for value in found for test in tests):
                return False
        for key, nested in level.nested.items():
            if not any(holds(nested, child) for child in values(parent, key, 1)):
                return False
        return not level.alternatives or any(holds(each, parent) for each in level.alternatives)

    return holds(policy, document)


def _policy(document: object, rules: _Rules, depth: int) -> Policy:
    if not isinstance(document, dict) or not document or depth > _NESTING_MAX:
        raise _refusal(f"Each of at most {_NESTING_MAX} levels must be an object with keys")
    policy = Policy({}, {}, [])
    for key, value in document.items():
        if isinstance(value, dict):
            if not rules.is_for_body:
                raise _refusal("Filter policy scope MessageAttributes does not support nesting")
            policy.nested[key] = _policy(value, rules, depth + 1)
        elif not isinstance(value, list) or not value:
            raise _refusal(f'"{shown(key)}" must be an object or an array that is not empty')
        elif key == "$or":
            policy.alternatives.extend(_policy(each, rules, depth + 1) for each in value)
        else:
            policy.conditions[key] = [_test(each, rules) for each in value]
    return policy


def _test(condition: object, rules: _Rules) -> Test:
    if not isinstance(condition, dict | list):
        return lambda value: _identity(value) == _identity(condition)
    if not isinstance(condition, dict) or len(condition) != 1:
        raise _refusal("A condition must be a plain value or an object with one operator")
    ((name, operand),) = condition.items()
    if name == "exists" and isinstance(operand, bool):
        absent = (_MISSING, None, "") if operand and rules.is_for_topic else (_MISSING,)
        return lambda value: (value not in absent and not isinstance(value, dict)) == operand
    if name == "numeric":
        return _numeric(operand)
    if name == "anything-but":
        excluded = _excluded(operand)
        return lambda value: _identity(value) is not None and not excluded(value)
    return _text_test(name, operand)


def _excluded(operand: object) -> Test:
    if isinstance(operand, dict) and len(operand) == 1:
        return _text_test(*next(iter(operand.items())))
    identities = set(map(_identity, operand if isinstance(operand, list) else [operand]))
    if not identities or None in identities:
        raise _refusal("anything-but takes plain values, or one operator on strings")
    return lambda value: _identity(value) in identities


def _text_test(name: str, operand: object) -> Test:
    test: Callable[[str], bool]
    match name, operand:
        case "prefix", str(text):
            test = operator.methodcaller("startswith", text)
        case "suffix", str(text):
            test = operator.methodcaller("endswith", text)
        case "equals-ignore-case", str(text):
            test = partial(_equals_folded, text.casefold())
        case "wildcard", str(text):
            test = partial(_fits, text.split("*"))
        case "cidr", str(text):
            try:
                test = partial(_is_in, ip_network(text, strict=False))
            except ValueError:
                raise _refusal(f"Malformed CIDR {shown(text)}") from None
        case _:
            raise _refusal(f"Unrecognized match type or operand: {shown(name)}")
    return lambda value: isinstance(value, str) and test(value)


def _numeric(operand: object) -> Test:
    if not isinstance(operand, list) or len(operand) not in (2, 4):
        raise _refusal("numeric takes one or two comparisons, each with a number")
    bounds = list(zip(map(str, operand[::2]), operand[1::2], strict=True))
    if not all(sign in _COMPARISONS and _is_number(bound) for sign, bound in bounds):
        raise _refusal("numeric takes one of =, <, <=, > and >=, and then a number")
    return lambda value: (
        _is_number(value) and all(_COMPARISONS[sign](value, bound) for sign, bound in bounds)
    )


def _identity(value: object) -> tuple[bool, object] | None:
    """Return a comparison key for a scalar, in which true differs from 1; else None."""
    if value is _MISSING or isinstance(value, dict | list):
        return None
    return isinstance(value, bool), value


def _is_number(value: object) -> bool:
    return type(value) in (int, float)


def _equals_folded(folded: str, text: str) -> bool:
    return len(text) <= len(folded) and text.casefold() == folded


def _fits(pieces: list[str], text: str) -> bool:
    """Return whether a text consists of these pieces in order, with anything between them."""
    if len(pieces) == 1:
        return text == pieces[0]
    first, *middle, last = pieces
    at = len(first)
    for piece in middle:
        if (at := text.find(piece, at)) < 0:
            return False
        at += len(piece)
    return text.startswith(first) and text.endswith(last, at)


def _is_in(network: IPv4Network | IPv6Network, text: str) -> bool:
    try:
        return ip_address(text) in network
    except ValueError:
        return False


def _refusal(reason: str) -> AwsError:
    return invalid(f"FilterPolicy: {reason}")
