"""Reads and writes Kafka's messages, as dictionaries, from layouts that are written as text.

Code that runs at the leader uses this module.

A layout has one field on each line, and indents the fields of an array's elements::

    group_id string
    instance_id string? 3+          "?" allows null; the field exists from version 3 on
    retention_ms int64 2-4 = -1     the default is used where a version or a message lacks it
    topics []                       an array of structures; "[]?" allows null
        name string
        partitions [int32]          an array of plain values
    cursor {}?                      one structure
        name string

A field may be listed twice with disjoint versions. Tagged fields are skipped when reading; see
`Layout.encode` for writing them. The reader and the writer of a version are compiled when it is first used.

Source: Apache Kafka's protocol guide; KIP-482 for the flexible versions.
"""

import re
import struct
from ast import literal_eval
from collections.abc import Callable, Iterator
from functools import cached_property
from itertools import count, groupby
from typing import Any, NamedTuple

from anel.limits import KAFKA_REQUEST_ITEMS_MAX, KAFKA_REQUEST_NAMES_MAX

Message = dict[str, Any]

_NUMBERS = {
    "bool": "?",
    "int8": "b",
    "int16": "h",
    "int32": "i",
    "int64": "q",
    "float64": "d",
    "uuid": "16s",
}
_DEFAULTS: dict[str, object] = {
    "bool": False,
    "uuid": bytes(16),
    "string": "",
    "bytes": b"",
    "": {},
}
_STRING_BYTES_MAX = 32_767
_LINE = re.compile(
    r"( *+)(\w++) (\[\w*+\]|\{\}|\w++)(\??+)(?: (\d++)(\+|-\d++)?)?(?: = (.++))?"
)


class MalformedError(Exception):
    """The bytes are not a message of the layout, or have too many elements."""


class Repeated(Message):
    """An array's element that is sent many times unchanged, and so keeps its encoding."""

    version = -1
    encoded = b""


class Field(NamedTuple):
    """One line of a layout.

    Attributes:
        kind: The type of the value, or of the array's elements; "" for structures.
        members: The fields of those structures.
    """

    name: str
    kind: str
    is_array: bool
    is_nullable: bool
    versions: range
    default: object
    members: list[Field]

    @property
    def has_fixed_size(self) -> bool:
        return self.kind in _NUMBERS and not self.is_array


class Layout:
    """Encodes and decodes one message type in all its versions.

    Versions from `flexible` on use compact lengths and tagged fields (KIP-482).
    """

    def __init__(self, text: str, flexible: int) -> None:
        self._text = text
        self._flexible = flexible
        self._readers: dict[int, Callable[[bytes, int], tuple[Message, int]]] = {}
        self._writers: dict[int, Callable[[Message], list[bytes]]] = {}

    @cached_property
    def fields(self) -> list[Field]:
        return _parse(self._text)

    def decode(self, version: int, data: bytes, start: int = 0) -> Message:
        """Read the message at `start`. Like Kafka, ignore any bytes behind it.

        Raises:
            MalformedError: The bytes are no such message.
        """
        read = self._readers.get(version)
        if read is None:
            source = _ReaderSource(version, version >= self._flexible)
            read = self._readers[version] = source.compile(self.fields)
        try:
            message, end = read(data, start)
        except (IndexError, struct.error, UnicodeDecodeError) as error:
            raise MalformedError(str(error)) from None
        if end > len(data):
            raise MalformedError("the message ends too early")
        return message

    def encode(self, version: int, message: Message) -> list[bytes]:
        """Write a message as pieces to be joined. Keys that the version lacks are ignored.

        A value of the type `bytes` may be given as a list of pieces, which saves a copy.
        The key "tags" may hold the message's tagged fields, already encoded, by ascending tag.
        """
        write = self._writers.get(version)
        if write is None:
            source = _WriterSource(version, version >= self._flexible)
            write = self._writers[version] = source.compile(self.fields)
        pieces = write(message)
        if version >= self._flexible and (tags := message.get("tags")):
            pieces[-1] = varint(len(tags))
            pieces += [varint(tag) + varint(len(value)) + value for tag, value in tags.items()]
        return pieces


class Api:
    """One Kafka API: its key, its versions, and the layouts of its request and response.

    Args:
        versions: The first and the last version that the door offers.
        flexible: The first flexible version, even if it is not offered.
        usual: The version that Anel's own clients send, if that is not the last one. It names
            topics by name.
    """

    def __init__(
        self,
        key: int,
        name: str,
        versions: tuple[int, int],
        *,
        flexible: int,
        request: str,
        response: str,
        usual: int | None = None,
    ) -> None:
        self.key = key
        self.name = name
        self.versions = range(versions[0], versions[1] + 1)
        self.usual_version = versions[1] if usual is None else usual
        self.flexible = flexible
        self.request = Layout(request, flexible)
        self.response = Layout(response, flexible)

    def refusal(self, request: Message, code: int, message: str | None = None) -> Message:
        """Return the response that gives one error to the request and to everything it names.

        Each `error_code` and `error_message` is set, and each other field that has a namesake in
        the request is copied from there. An array of plain values, such as names, is answered by
        structures whose first field, errors aside, holds that value.
        """
        return _mirror(self.response.fields, request, code, message)


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Read an unsigned varint of at most 64 bits; return it and the position behind it."""
    value = 0
    for shift in range(0, 70, 7):
        byte = data[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, at
    raise MalformedError("a varint is too long")


def varint(value: int) -> bytes:
    """Write an unsigned varint."""
    written = bytearray()
    while value >= 0x80:
        written.append(value & 0x7F | 0x80)
        value >>= 7
    written.append(value)
    return bytes(written)


def skip_tags(data: bytes, at: int, budget: int = KAFKA_REQUEST_ITEMS_MAX) -> tuple[int, int]:
    """Skip tagged fields; return the position behind them and the remaining budget of items."""
    tags, at = read_varint(data, at)
    if tags > budget:
        raise MalformedError("too many tagged fields")
    for _ in range(tags):
        size, at = read_varint(data, read_varint(data, at)[1])
        at += size
    return at, budget - tags


def _parse(text: str) -> list[Field]:
    fields: list[Field] = []
    open_lists: list[tuple[int, list[Field]]] = [(-1, fields)]
    for line in filter(str.strip, text.splitlines()):
        match = _LINE.fullmatch(line)
        assert match, f"invalid line in a layout: {line!r}"
        indent, name, written_type, null, first, last, default = match.groups()
        kind, is_array = written_type.strip("[]{}"), written_type.startswith("[")
        end = 1 << 15 if first is None or last == "+" else abs(int(last or first)) + 1
        if default:
            value = literal_eval(default)
        else:
            value = None if null else () if is_array else _DEFAULTS.get(kind, 0)
        field = Field(name, kind, is_array, bool(null), range(int(first or 0), end), value, [])
        while open_lists[-1][0] >= len(indent):
            open_lists.pop()
        open_lists[-1][1].append(field)
        open_lists.append((len(indent), field.members))
    return fields


def _mirror(fields: list[Field], asked: Any, code: int, message: str | None) -> Message:
    errors = {"error_code": code, "error_message": message}
    if not isinstance(asked, dict):
        asked = {next(field.name for field in fields if field.name not in errors): asked}
    answer: Message = {}
    for field in fields:
        value: Any = errors.get(field.name, asked.get(field.name))
        if value is not None and field.members and field.is_array:
            answer[field.name] = [_mirror(field.members, each, code, message) for each in value]
        elif value is not None:
            answer[field.name] = value
    return answer


class _Source:
    """Generates and compiles the Python source that reads or writes one layout version.

    The source never contains data from a client.
    """

    def __init__(self, version: int, is_flexible: bool) -> None:
        self._version = version
        self._is_flexible = is_flexible
        self._numbers = count()
        self._scope: dict[str, Any] = {
            "MalformedError": MalformedError,
            "Repeated": Repeated,
            "read_varint": read_varint,
            "skip_tags": skip_tags,
            "varint": varint,
            "SHORT": [varint(number) for number in range(0x80)],
        }

    def compile(self, fields: list[Field]) -> Any:
        exec("\n".join(self._function(fields)), self._scope)
        return self._scope["function"]

    def _runs(self, fields: list[Field]) -> Iterator[list[Field]]:
        """Yield the version's fields: adjacent numbers together, since one call codes them all."""
        present = (field for field in fields if self._version in field.versions)
        for are_numbers, adjacent in groupby(present, lambda field: field.has_fixed_size):
            run = list(adjacent)
            yield from [run] if are_numbers else ([field] for field in run)

    def _struct(self, *kinds: str) -> str:
        """Return the name of a `struct.Struct` for some numbers."""
        name = "_".join(kinds)
        self._scope[name] = struct.Struct(">" + "".join(_NUMBERS[kind] for kind in kinds))
        return name

    def _function(self, fields: list[Field]) -> Iterator[str]:
        raise NotImplementedError

    def _variable(self) -> str:
        return f"v{next(self._numbers)}"


def _indented(lines: Iterator[str]) -> Iterator[str]:
    return ("    " + line for line in lines)


class _ReaderSource(_Source):
    def _function(self, fields: list[Field]) -> Iterator[str]:
        yield "def function(data, at):"
        yield f"    budget = {KAFKA_REQUEST_ITEMS_MAX}"
        yield from _indented(self._structure(fields, "message"))
        yield "    return message, at"

    def _structure(self, fields: list[Field], target: str) -> Iterator[str]:
        values = {field.name: repr(field.default) for field in fields}
        for run in self._runs(fields):
            values |= {each.name: self._variable() for each in run}
            field, variable = run[0], values[run[0].name]
            if field.has_fixed_size:
                yield from self._unpack({values[each.name]: each.kind for each in run})
            elif field.is_array:
                yield from self._array(field, variable, is_outermost=target == "message")
            elif field.members:
                yield from self._single(field, variable)
            else:
                yield from self._value(field.kind, field.is_nullable, variable)
        if self._is_flexible:
            yield "at, budget = skip_tags(data, at, budget) if data[at] else (at + 1, budget)"
        entries = ", ".join(f"{name!r}: {value}" for name, value in values.items())
        yield f"{target} = {{{entries}}}"

    def _single(self, field: Field, target: str) -> Iterator[str]:
        if field.is_nullable:
            yield from self._value("int8", False, "marker")
            yield f"if marker < 0: {target} = None"
            yield "else:"
            yield from _indented(self._structure(field.members, target))
        else:
            yield from self._structure(field.members, target)

    def _array(self, field: Field, target: str, *, is_outermost: bool) -> Iterator[str]:
        element = self._variable()
        yield from self._length("int32", field.is_nullable)
        if is_outermost:  # Topics, groups and the like, each of which may cost a program.
            yield f"if size > {KAFKA_REQUEST_NAMES_MAX}: raise MalformedError('too many names')"
        yield "budget -= max(size, 0)"
        yield "if budget < 0: raise MalformedError('too many elements')"
        yield f"{target} = None if size < 0 else []"
        yield "for _ in range(size):"
        if field.members:
            yield from _indented(self._structure(field.members, element))
        else:
            yield from _indented(self._value(field.kind, False, element))
        yield f"    {target}.append({element})"

    def _unpack(self, kinds_by_target: dict[str, str]) -> Iterator[str]:
        numbers = self._struct(*kinds_by_target.values())
        yield f"{', '.join(kinds_by_target)}, = {numbers}.unpack_from(data, at)"
        yield f"at += {self._scope[numbers].size}"

    def _value(self, kind: str, is_nullable: bool, target: str) -> Iterator[str]:
        if kind in _NUMBERS:
            yield from self._unpack({target: kind})
            return
        yield from self._length("int16" if kind == "string" else "int32", is_nullable)
        decode = ""
        if kind == "string":
            decode = ".decode()"
            yield f"if size > {_STRING_BYTES_MAX}: raise MalformedError('a string is too long')"
        yield f"{target} = None if size < 0 else data[at : (at := at + size)]{decode}"

    def _length(self, classic_kind: str, is_nullable: bool) -> Iterator[str]:
        if self._is_flexible:
            yield "size, at = (data[at], at + 1) if data[at] < 128 else read_varint(data, at)"
            yield "size -= 1"
        else:
            yield from self._value(classic_kind, False, "size")
        least = -1 if is_nullable else 0
        yield f"if not {least} <= size <= len(data) - at: raise MalformedError('wrong length')"


class _WriterSource(_Source):
    def _function(self, fields: list[Field]) -> Iterator[str]:
        yield "def function(message):"
        yield "    pieces = []"
        yield "    add = pieces.append"
        yield from _indented(self._structure(fields, "message"))
        yield "    return pieces"

    def _structure(self, fields: list[Field], source: str) -> Iterator[str]:
        for run in self._runs(fields):
            values = ", ".join(f"{source}.get({each.name!r}, {each.default!r})" for each in run)
            if (field := run[0]).has_fixed_size:
                yield f"add({self._struct(*(each.kind for each in run))}.pack({values}))"
            else:
                yield f"value = {values}"
                if not field.is_nullable:
                    yield f"if value is None: value = {field.default!r}"
                if field.is_array:
                    yield from self._array(field)
                else:
                    yield from self._single(field) if field.members else self._value(field.kind)
        if self._is_flexible:
            yield r"add(b'\0')"

    def _single(self, field: Field) -> Iterator[str]:
        structure = self._variable()
        if field.is_nullable:
            yield f"add({self._struct('int8')}.pack(-1 if value is None else 1))"
        yield f"if ({structure} := value) is not None:"
        yield from _indented(self._structure(field.members, structure))

    def _array(self, field: Field) -> Iterator[str]:
        element = self._variable() if field.members else "value"
        yield from self._length("int32")
        yield f"for {element} in value or ():"
        if field.members:
            yield from _indented(self._element(field.members, element))
        else:
            yield from _indented(self._value(field.kind))

    def _element(self, fields: list[Field], source: str) -> Iterator[str]:
        start = self._variable()
        yield f"if type({source}) is Repeated:"
        yield f"    if {source}.version == {self._version}: add({source}.encoded); continue"
        yield f"    {start} = len(pieces)"
        yield from self._structure(fields, source)
        yield f"if type({source}) is Repeated:"
        yield f"    {source}.version = {self._version}"
        yield f"    {source}.encoded = b''.join(pieces[{start}:])"

    def _value(self, kind: str) -> Iterator[str]:
        if kind in _NUMBERS:
            yield f"add({self._struct(kind)}.pack(value))"
            return
        if kind == "string":
            yield "if value is not None: value = value.encode()"
            yield from self._length("int16")
            yield "if value: add(value)"
            return
        yield "some = value if type(value) is list else [value] if value else []"
        yield from self._length("int32", "sum(map(len, some))")
        yield "pieces += some"

    def _length(self, classic_kind: str, size: str = "len(value)") -> Iterator[str]:
        if self._is_flexible:
            yield f"size = 0 if value is None else {size} + 1"
            yield "add(SHORT[size] if size < 128 else varint(size))"
        else:
            yield f"add({self._struct(classic_kind)}.pack(-1 if value is None else {size}))"
