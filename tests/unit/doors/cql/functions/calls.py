"""Calls of functions with arguments written as text, for the tests of this folder."""

from collections.abc import Sequence

from anel.data.types.cql_type import CqlType
from anel.data.types.json_text import parse_json
from anel.data.types.parse import parse_type
from anel.doors.cql.functions.catalog import find_function
from anel.doors.cql.functions.context import Context
from anel.doors.cql.functions.function import Argument, Function, Literal
from anel.env import NodeId

KINDS = ("string", "integer", "fraction", "hex")
NOW_US = 1_709_208_000_123_456  # 2024-02-29T12:00:00.123456Z


class Node:
    """A node whose clock stands unless it is asked for a timestamp."""

    def __init__(self) -> None:
        self.last_us = NOW_US

    def now(self) -> int:
        self.last_us += 1
        return self.last_us

    def now_ms(self) -> int:
        return self.last_us // 1000


def context(node_id: bytes = b"n" * 16) -> Context:
    return Context(Node(), NodeId(node_id))


def argument(name: str, text: str | None) -> Argument:
    """Make an argument: a constant where `name` is a kind, unknown for ?, else of a type."""
    if name in KINDS:
        assert text is not None
        return Literal("float" if name == "fraction" else name, text)
    return None if name == "?" else parse_type(name)


def value(type_: CqlType, text: str | None) -> bytes | None:
    if text is None:
        return None
    return type_.from_json(parse_json(text)) if type_.element_types else type_.from_text(text)


def run(function: Function, texts: Sequence[str | None]) -> str | None:
    types = function.argument_types
    values = [value(type_, text) for type_, text in zip(types, texts, strict=True)]
    result = function.call(values, context())
    if result is None:
        return None
    function.return_type.check(result)
    return function.return_type.to_text(result)


def find(
    name: str, arguments: Sequence[Argument] = (), receiver: CqlType | None = None
) -> Function:
    """Find a function; messages call its arguments a, b, c."""
    return find_function(name, arguments, "abcdef"[: len(arguments)], receiver)


def call(
    name: str, *arguments: tuple[str, str | None], receiver: str | None = None
) -> tuple[str, str | None]:
    """Call a function; give its result's type and text."""
    known = [argument(*one) for one in arguments]
    texts = ["?" if text is None else text for _, text in arguments]
    wanted = None if receiver is None else parse_type(receiver)
    function = find_function(name, known, texts, wanted)
    return function.return_type.name, run(function, [text for _, text in arguments])
