"""Applies the actions of an update expression to an item.

Code that runs at the leader uses this module.

All operands and list positions refer to the item as it was before the update, so the order in
which the actions are written does not matter.

Source: Amazon DynamoDB Developer Guide, "Using update expressions".
"""

from collections.abc import Sequence
from typing import Any

from anel.doors.aws.dynamodb import numbers
from anel.doors.aws.dynamodb.expressions.documents import value_at
from anel.doors.aws.dynamodb.expressions.tree import Action, Constant, Node, Path
from anel.doors.aws.dynamodb.values import (
    Item,
    Value,
    check_depth,
    decode_item,
    depth_of,
    encode_item,
    make_set,
    type_of,
    value_size,
)
from anel.doors.aws.errors import ValidationError
from anel.limits import DYNAMODB_ITEM_BYTES_MAX

WRONG_TYPE = "An operand in the update expression has an incorrect data type"


def apply_update(actions: Sequence[Action], old: Item) -> Item:
    """Return the updated item; `old` is left as it is.

    Raises:
        ValidationError: An action does not fit the item.
    """
    results = _results(actions, old)
    new = decode_item(encode_item(old))
    # Ascending, so that positions past the end of a list are appended in their order.
    results.sort(key=lambda result: result[0].steps)
    for path, value in results:
        container, step = _container(old, new, path), path.steps[-1]
        if value is None:
            continue
        if isinstance(step, int) and step >= len(container):
            container.append(value)
        else:
            container[step] = value
    # Descending, so that a removal does not shift the elements that are still to be removed.
    for path, value in reversed(results):
        if value is None and value_at(old, path.steps) is not None:
            del _container(old, new, path)[path.steps[-1]]
    return new


def check_updated_size(size_bytes: int) -> None:
    if size_bytes > DYNAMODB_ITEM_BYTES_MAX:
        raise ValidationError("Item size to update has exceeded the maximum allowed size")


def _results(actions: Sequence[Action], old: Item) -> list[tuple[Path, Value | None]]:
    """Return each action's path with its new value, which is None if it is removed."""
    results = []
    size_bytes = 0
    for action in actions:
        value = _new_value(action, old)
        if value is not None:
            size_bytes += value_size(value)
            check_updated_size(size_bytes)  # Early: each action may copy a large attribute.
            check_depth(len(action.path.steps) - 1 + depth_of(value))
        results.append((action.path, value))
    return results


def _container(old: Item, new: Item, path: Path) -> Any:
    """Return the map or list of `new` in which a path ends; it must exist in `old` too."""
    kind = "L" if isinstance(path.steps[-1], int) else "M"
    before, after = value_at(old, path.steps[:-1]), value_at(new, path.steps[:-1])
    if before is None or after is None or kind not in before:
        raise ValidationError(
            "The document path provided in the update expression is invalid for update"
        )
    return after[kind]


def _new_value(action: Action, item: Item) -> Value | None:
    if action.operand is None:
        return None
    operand = _evaluate(action.operand, item)
    if action.clause == "SET":
        return operand
    present = value_at(item, action.path.steps)
    if present is None:
        return operand if action.clause == "ADD" else None
    kind = type_of(operand)
    content = _content(present, kind)
    if kind == "N":
        return {kind: numbers.add(content, operand[kind])}
    if action.clause == "ADD":
        return make_set(kind, [*content, *operand[kind]])
    deleted = dict.fromkeys(operand[kind])
    remaining = [member for member in content if member not in deleted]
    return {kind: remaining} if remaining else None


def _evaluate(node: Node, item: Item) -> Value:
    if isinstance(node, Constant):
        return node.value
    if isinstance(node, Path):
        value = value_at(item, node.steps)
        if value is None:
            raise ValidationError(
                "The provided expression refers to an attribute that does not exist in the item"
            )
        return value
    first, second = node.operands
    if node.name == "if_not_exists":
        assert isinstance(first, Path)
        return value_at(item, first.steps) or _evaluate(second, item)
    kind = "L" if node.name == "list_append" else "N"
    left = _content(_evaluate(first, item), kind)
    right = _content(_evaluate(second, item), kind)
    if kind == "L":
        check_updated_size(len(left) + len(right))  # An element takes at least one byte.
        return {kind: left + right}
    return {kind: (numbers.add if node.name == "+" else numbers.subtract)(left, right)}


def _content(value: Value, kind: str) -> Any:
    if kind not in value:
        raise ValidationError(WRONG_TYPE)
    return value[kind]
