"""The rules that an expression must meet beyond its syntax.

Each function returns AWS's message for the first rule that is broken, or None.
"""

from collections.abc import Iterable

from anel.doors.aws.dynamodb.expressions.tree import (
    Action,
    Call,
    Constant,
    Node,
    Path,
    PathElement,
)
from anel.doors.aws.dynamodb.values import (
    SCALAR_TYPES,
    SET_TYPES,
    TYPES,
    Value,
    comparable,
    type_of,
)
from anel.doors.aws.errors import shown
from anel.limits import DYNAMODB_IN_OPERANDS_MAX

# Functions, each with its number of operands.
CONDITION_FUNCTIONS = {
    "attribute_exists": 1,
    "attribute_not_exists": 1,
    "attribute_type": 2,
    "begins_with": 2,
    "contains": 2,
    "size": 1,
}
UPDATE_FUNCTIONS = {"if_not_exists": 2, "list_append": 2}

_OPERAND_COUNTS = CONDITION_FUNCTIONS | UPDATE_FUNCTIONS
_NEED_A_PATH = ("attribute_exists", "attribute_not_exists", "if_not_exists")
_OPERAND_TYPES = {
    **dict.fromkeys(("<", "<=", ">", ">=", "BETWEEN"), SCALAR_TYPES),
    **dict.fromkeys(("+", "-"), ("N",)),
    "begins_with": ("S", "B"),
    "list_append": ("L",),
    "size": ("S", "B", "L", "M", *SET_TYPES),
}
_CLAUSE_TYPES = {"ADD": ("N", *SET_TYPES), "DELETE": SET_TYPES}
_TYPE_NAMES = {
    "S": "STRING",
    "N": "NUMBER",
    "B": "BINARY",
    "BOOL": "BOOLEAN",
    "NULL": "NULL",
    "L": "LIST",
    "M": "MAP",
}


def call_problem(call: Call) -> str | None:
    """Check the operands of an operator or a function."""
    name, operands = call.name, call.operands
    if len(operands) != _OPERAND_COUNTS.get(name, len(operands)):
        return (
            "Incorrect number of operands for operator or function; "
            f"operator or function: {name}, number of operands: {len(operands)}"
        )
    if name == "IN" and len(operands) - 1 > DYNAMODB_IN_OPERANDS_MAX:
        return (
            "The IN operator is provided with too many operands; "
            f"number of operands: {len(operands) - 1}"
        )
    first = operands[0]
    if name in _NEED_A_PATH and not isinstance(first, Path):
        return f"Operator or function requires a document path; operator or function: {name}"
    is_update = name in UPDATE_FUNCTIONS or name in ("+", "-")
    if not is_update and isinstance(first, Path) and first in operands[1:]:
        return (
            "The first operand must be distinct from the remaining operands for this operator "
            f"or function; operator: {name}, first operand: {shown(first)}"
        )
    if name == "attribute_type":
        return _type_name_problem(operands[1])
    for operand in operands:
        kind = known_type(operand)
        if kind is not None and kind not in _OPERAND_TYPES.get(name, TYPES):
            return _wrong_operand(name, kind)
    return _bounds_problem(*operands[1:]) if name == "BETWEEN" else None


def action_problem(action: Action) -> str | None:
    """Check the operand of ADD or DELETE."""
    kind = known_type(action.operand)
    if kind is None or kind in _CLAUSE_TYPES.get(action.clause, TYPES):
        return None
    return (
        "Incorrect operand type for operator or function; "
        f"operator: {action.clause}, operand type: {_TYPE_NAMES[kind]}"
    )


def paths_problem(paths: Iterable[Path]) -> str | None:
    """Check that no path lies within another, and that none is both a map and a list."""
    ending_at: dict[tuple[PathElement, ...], Path] = {}
    passing: dict[tuple[PathElement, ...], Path] = {}
    for path in paths:
        steps = path.steps
        if earlier := ending_at.get(steps) or passing.get(steps):
            return _clash("overlap", earlier, path)
        for length in range(1, len(steps)):
            if earlier := ending_at.get(steps[:length]):
                return _clash("overlap", earlier, path)
            earlier = passing.setdefault(steps[:length], path)
            if type(earlier.steps[length]) is not type(steps[length]):
                return _clash("conflict", earlier, path)
        ending_at[steps] = path
    return None


def known_type(node: Node | None) -> str | None:
    """Return an operand's type if it does not depend on the item, or else None."""
    if isinstance(node, Constant):
        return type_of(node.value)
    if isinstance(node, Call):
        return {"size": "N", "+": "N", "-": "N", "list_append": "L"}.get(node.name)
    return None


def _type_name_problem(operand: Node) -> str | None:
    kind = known_type(operand)
    if not isinstance(operand, Constant) or kind != "S":
        return _wrong_operand("attribute_type", kind or "{NS,SS,L,BS,N,M,B,BOOL,NULL,S}")
    if operand.value["S"] not in TYPES:
        return (
            f"Invalid attribute type name found; type: {shown(operand.value['S'])}, "
            "valid types: {B,NULL,SS,BOOL,L,BS,N,NS,S,M}"
        )
    return None


def _bounds_problem(*bounds: Node) -> str | None:
    values = [bound.value for bound in bounds if isinstance(bound, Constant)]
    if len(values) < len(bounds):
        return None
    low, high = values
    if type_of(low) != type_of(high):
        requirement = "same data type for lower and upper bounds"
    elif comparable(low) > comparable(high):
        requirement = "upper bound to be greater than or equal to lower bound"
    else:
        return None
    return (
        f"The BETWEEN operator requires {requirement}; "
        f"lower bound operand: {_operand_text(low)}, upper bound operand: {_operand_text(high)}"
    )


def _operand_text(value: Value) -> str:
    ((kind, content),) = value.items()
    return f"AttributeValue: {{{kind}:{shown(content)}}}"


def _wrong_operand(name: str, kind: str) -> str:
    return (
        "Incorrect operand type for operator or function; "
        f"operator or function: {name}, operand type: {kind}"
    )


def _clash(verb: str, one: Path, two: Path) -> str:
    return (
        f"Two document paths {verb} with each other; must remove or rewrite one of these "
        f"paths; path one: {shown(one)}, path two: {shown(two)}"
    )
