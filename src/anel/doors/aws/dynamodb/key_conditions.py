"""Turns a Query's key condition into the range of items to read (a `sources.Span`)."""

from collections.abc import Iterator
from typing import NamedTuple

from anel.data.schema.table_shape import after
from anel.doors.aws.dynamodb.expressions.tree import Call, Constant, Path
from anel.doors.aws.dynamodb.keys import KeyAttribute
from anel.doors.aws.dynamodb.sources import Source, Span
from anel.doors.aws.dynamodb.values import Value
from anel.doors.aws.errors import InvalidParameterError, ValidationError
from anel.limits import DYNAMODB_INDEX_KEY_ATTRIBUTES_MAX, DYNAMODB_SORT_KEY_BYTES_MAX

_MIRRORED = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
KEY_OPERATORS = (*_MIRRORED, "BETWEEN", "begins_with")
# Longer than any item's sort key with its escapes, so a bound that is cut selects the same items.
_BOUND_BYTES_MAX = 4 * DYNAMODB_SORT_KEY_BYTES_MAX
_UNSUPPORTED = "Query key condition not supported"
_INVALID = "Invalid condition in KeyConditionExpression: "


class KeyTerm(NamedTuple):
    """The condition on one key attribute, in the form ATTRIBUTE `operator` `values`."""

    operator: str
    values: list[Value]


def key_terms(condition: Call | None, *, is_legacy: bool) -> dict[str, KeyTerm]:
    """Split a key condition by attribute, making the checks that need no table."""
    terms: dict[str, KeyTerm] = {}
    for call in conjuncts(condition):
        if call.name not in KEY_OPERATORS:
            raise ValidationError(
                "Attempted conditional constraint is not an indexable operation"
                if is_legacy
                else f"Invalid operator used in KeyConditionExpression: {call.name}"
            )
        attribute, term = key_term(call)
        if terms.setdefault(attribute, term) is not term:
            raise ValidationError(
                "KeyConditionExpressions must only contain one condition per key"
            )
    if not 1 <= len(terms) <= 2 * DYNAMODB_INDEX_KEY_ATTRIBUTES_MAX:
        raise ValidationError("Conditions can be of length 1 or 2 only")
    return terms


def span_of(source: Source, terms: dict[str, KeyTerm]) -> Span:
    """Return the span that the terms select.

    All partition attributes need an equality. Sort attributes may follow from left to right, and
    only the last of those may have another operator.
    """
    key = source.key
    if len(terms) > 2 >= len(key.attributes):
        raise ValidationError("Conditions can be of length 1 or 2 only")
    if len(terms) > len(key.attributes):
        raise ValidationError(_UNSUPPORTED)
    attributes = key.attributes[: max(len(terms), len(key.partition))]
    for attribute in attributes:
        may_be_range = attribute in key.sort and attribute is attributes[-1]
        _check_term(attribute, terms.get(attribute.name), may_be_range=may_be_range)

    partition = {each.name: terms[each.name].values[0] for each in key.partition}
    key.check_size(partition)
    span = source.collection(partition)
    for attribute in attributes[len(key.partition) :]:
        span = Span(*_bounds(span, attribute, terms[attribute.name]), span.partition)
    return span


def conjuncts(condition: Call | None) -> Iterator[Call]:
    pending = [] if condition is None else [condition]
    while pending:
        call = pending.pop()
        if call.name == "AND":
            pending += [term for term in reversed(call.operands) if isinstance(term, Call)]
        else:
            yield call


def key_term(call: Call) -> tuple[str, KeyTerm]:
    paths = [operand for operand in call.operands if isinstance(operand, Path)]
    values = [operand.value for operand in call.operands if isinstance(operand, Constant)]
    is_path_first = isinstance(call.operands[0], Path)
    if call.name not in _MIRRORED and not is_path_first:
        raise ValidationError(
            f"{_INVALID}{call.name} operator must have the key attribute as its first operand"
        )
    if len(paths) + len(values) < len(call.operands):
        raise ValidationError("KeyConditionExpressions cannot contain nested operations")
    if not paths:
        raise ValidationError(f"{_INVALID}No key attribute specified")
    if paths[0].is_nested:
        raise ValidationError(
            "KeyConditionExpressions cannot have conditions on nested attributes"
        )
    if len(paths) > 1:
        raise ValidationError(f"{_INVALID}Multiple attribute names used in one condition")
    return paths[0].attribute, KeyTerm(
        call.name if is_path_first else _MIRRORED[call.name], values
    )


def _check_term(attribute: KeyAttribute, term: KeyTerm | None, *, may_be_range: bool) -> None:
    if term is None:
        raise ValidationError(f"Query condition missed key schema element: {attribute.name}")
    for value in term.values:
        if attribute.type not in value:
            raise InvalidParameterError("Condition parameter type does not match schema type")
        attribute.check_not_empty(value)
    if term.operator != "=" and not may_be_range:
        raise ValidationError(_UNSUPPORTED)


def _bounds(span: Span, attribute: KeyAttribute, term: KeyTerm) -> tuple[bytes, bytes]:
    """Return the bounds of the part of `span` that a term on the next sort attribute selects.

    `span` must hold exactly the positions that begin with `span.start`.
    """
    low = span.start + attribute.sort_key(term.values[0])[:_BOUND_BYTES_MAX]
    high = span.start + attribute.sort_key(term.values[-1])[:_BOUND_BYTES_MAX]
    match term.operator:
        case "<":
            return span.start, low
        case "<=":
            return span.start, after(low)
        case ">":
            return after(low), span.end
        case ">=":
            return low, span.end
        case "begins_with":
            prefix = low.removesuffix(b"\0\0")  # The terminator of a string's sort key.
            return prefix, after(prefix)
        case _:
            return low, after(high)
