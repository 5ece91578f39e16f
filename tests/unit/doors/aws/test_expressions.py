"""DynamoDB's expressions, from their text to their effect on an item."""

import re
from functools import reduce

import pytest
from boto3.dynamodb.types import TypeDeserializer, TypeSerializer

from anel.doors.aws.dynamodb.evaluator import Delete, Write, decode_result, encode, evaluate
from anel.doors.aws.dynamodb.expressions.conditions import holds
from anel.doors.aws.dynamodb.expressions.request import read_expressions
from anel.doors.aws.dynamodb.expressions.updates import apply_update
from anel.doors.aws.dynamodb.values import parse_item
from anel.doors.aws.errors import ValidationError
from anel.programs.program import Moment

VALUES = {
    ":one": 1,
    ":two": 2,
    ":a": "a",
    ":S": "S",
    ":set": {"a", "z"},
    ":list": [9],
    ":no": False,
}
PLAIN = {"n": 1, "t": "ab", "u": {"a", "b"}, "l": [0, 1, 2], "m": {"n": 1}, "f": False}


def wire(plain):
    return TypeSerializer().serialize(plain)["M"]


def plain(item):
    return TypeDeserializer().deserialize({"M": item})


ITEM = parse_item(wire(PLAIN))


def parsed(parameter, text):
    used = {key: VALUES[key] for key in re.findall(r":\w+", text) if key in VALUES}
    values = {"ExpressionAttributeValues": wire(used)} if used else {}
    return read_expressions({parameter: text, **values})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("x <> :one", True),
        ("x = :one", False),
        ("x < :one", False),
        ("x <> y", True),
        ("x = y", False),
        ("t > :one OR t <= :one", False),
        ("n = m.n AND l[2] BETWEEN :one AND :two", True),
        ("n = :one OR n = :two AND n = :two", True),
        ("(n = :one OR n = :two) AND n = :two", False),
        ("NOT n = :one AND n = :two", False),
        ("not not (n) in (:two, (:one))", True),
        ("f = :no AND f IN (:no) AND attribute_exists(f)", True),
        ("contains(t, :a) AND contains(u, :a) AND contains(l, :two)", True),
        ("begins_with(t, :a) AND attribute_type(t, :S)", True),
        ("size(t) = :two AND size(l) > size(m)", True),
        ("size(n) >= :one OR attribute_exists(l[3]) OR attribute_exists(l.n)", False),
    ],
)
def test_a_condition_is_evaluated(text, expected):
    assert holds(parsed("ConditionExpression", text).condition, ITEM) is expected


@pytest.mark.parametrize(
    ("text", "changed"),
    [
        ("SET n = t, t = n", {"n": "ab", "t": 1}),
        ("SET m.a = :one, m.b = :two", {"m": {"n": 1, "a": 1, "b": 2}}),
        ("SET c = m, m.n = :two", {"c": {"n": 1}, "m": {"n": 2}}),
        ("SET n = (if_not_exists(x, :one) - :two)", {"n": -1}),
        ("SET l = list_append(:list, l)", {"l": [9, 0, 1, 2]}),
        ("SET l[9] = :two, l[7] = :a REMOVE l[3]", {"l": [0, 1, 2, "a", 2]}),
        ("REMOVE l[0] SET l[2] = :a", {"l": [1, "a"]}),
        ("REMOVE l[0], l[2], x, m.x SET l[1] = :a", {"l": ["a"]}),
        ("ADD n :two, x :two, u :set", {"n": 3, "x": 2, "u": {"a", "b", "z"}}),
        ("DELETE u :set, x :set", {"u": {"b"}}),
    ],
)
def test_an_update_works_on_the_item_as_it_was(text, changed):
    assert plain(apply_update(parsed("UpdateExpression", text).update, ITEM)) == PLAIN | changed
    assert plain(ITEM) == PLAIN


def test_a_set_that_loses_its_last_member_is_removed():
    actions = parsed("UpdateExpression", "DELETE u :set").update
    assert apply_update(actions, {"u": {"SS": ["a"]}}) == {}


def test_a_projection_keeps_the_surrounding_maps_and_closes_up_lists():
    projection = parsed("ProjectionExpression", "l[2], l[0], l[7], m.x, t.x, n").projection
    assert plain(projection.apply(ITEM)) == {"l": [0, 2], "n": 1}


@pytest.mark.parametrize(
    ("kind", "text", "message"),
    [
        ("Condition", "", "The expression can not be empty;"),
        ("Condition", "a = = :one", 'Syntax error; token: "=", near: "= = :one"'),
        ("Condition", "a", 'Syntax error; token: "<EOF>", near: "a"'),
        ("Condition", "((a = :one))", "The expression has redundant parentheses;"),
        ("Condition", "size(a)", "The function is not allowed to be used this way"),
        ("Condition", "#x = :y AND name = nope(a)", "Invalid function name; function: nope"),
        ("Condition", "#x = :y AND name = a", "Attribute name is a reserved keyword"),
        (
            "Condition",
            "a = :y",
            "An expression attribute value used in expression is not defined",
        ),
        ("Condition", "a BETWEEN :two AND :one", "The BETWEEN operator requires upper bound"),
        ("Condition", "a < :set", "Incorrect operand type for operator or function"),
        ("Condition", "a = a", "The first operand must be distinct"),
        ("Condition", "(" * 4000, "The expression has too many nesting levels"),
        ("Condition", "NOT " * 1000, "The expression has too many nesting levels"),
        ("Condition", "a=b" + " OR a=b" * 150, "The expression contains too many operators"),
        ("Filter", "a" * 4097, "Expression size has exceeded the maximum allowed size"),
        ("Update", "SET a = :one + :one + :one", 'Syntax error; token: "+"'),
        ("Update", "SET a = size(b)", "The function is not allowed in an update expression"),
        ("Update", "SET a = b + :a", "Incorrect operand type for operator or function"),
        (
            "Update",
            "ADD a :a",
            "Incorrect operand type for operator or function; operator: ADD",
        ),
        ("Update", "SET a.b = :a REMOVE a", "Two document paths overlap with each other"),
        ("Projection", "a.b, a[0]", "Two document paths conflict with each other"),
        ("Projection", "a" + ".a" * 32, "The document path has too many nesting levels"),
    ],
    ids=lambda text: text[:30],
)
def test_an_invalid_expression_is_refused(kind, text, message):
    with pytest.raises(ValidationError) as caught:
        parsed(f"{kind}Expression", text)
    assert caught.value.message.startswith(f"Invalid {kind}Expression: {message}")


@pytest.mark.parametrize(
    "text",
    [
        "NOT " * 299 + "a = b",
        reduce(lambda inner, _: f"(a=b OR {inner})", range(149), "a=b"),
        reduce(lambda inner, _: f"({inner} AND a=b)", range(149), "a<>b").replace(
            "a<>b", "a=b"
        ),
    ],
    ids=["not", "right", "left"],
)
def test_the_deepest_conditions_travel_to_the_evaluator(text):
    write = Write(b"row", Delete(), parsed("ConditionExpression", text).condition)
    outcome = evaluate(encode(write), {b"row": b""}, Moment(1, 0, 0))
    assert decode_result(outcome.answer).condition_failed == (not text.startswith("NOT"))


def test_an_update_cannot_multiply_a_large_attribute():
    actions = parsed(
        "UpdateExpression", "SET " + ",".join(f"a{n}=l" for n in range(400))
    ).update
    with pytest.raises(ValidationError, match="Item size to update has exceeded"):
        apply_update(actions, {"l": {"L": [{"NULL": True}] * 100_000}})
