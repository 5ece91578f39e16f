"""Types of a fixed number of components: tuple, user-defined types, vector.

    tuple, user type    size(4) bytes for each component, -1 for null; missing ones are null
    vector              the components' bytes, each after a vint size unless its type fixes it
    sort key            02 and a component's sort key, or 01 for null; then 00. Trailing nulls
                        are left out, so a type that gained fields can read its older keys.
    vector's sort key   the components' sort keys

Source: native protocol v5, section 6; Cassandra's `TupleType`, `UserType` and `VectorType`.
"""

import re
import struct
from collections.abc import Iterator, Sequence

from anel.data.schema.schema import UserType
from anel.data.types import vint
from anel.data.types.cql_type import CqlType, Json
from anel.data.types.json_text import bounded_json, key_of_name, name_of_key, parse_json
from anel.data.types.number import MARSHAL, java_text, wrong_json
from anel.errors import InvalidRequest, Overloaded

_I32 = struct.Struct(">i")
_NULL_SIZE = b"\xff\xff\xff\xff"
_END, _NULL, _PRESENT = b"\0", b"\x01", b"\x02"
_COLON = re.compile(r"(?<!\\):")
_ESCAPED = re.compile(r"\\([:@])")
_BARE_NAME = re.compile(r"[a-z][a-z0-9_]*+")
# The types that Cassandra declares as fixed-size. In a vector, all others are prefixed with
# their size, even if it never varies.
_SIZED = ("boolean", "int", "bigint", "float", "double", "timestamp", "uuid", "timeuuid")


class UnknownFieldError(Overloaded):
    """A stored value has more fields than its type, whose ALTER TYPE is still on its way here."""

    def __init__(self) -> None:
        super().__init__("the schema here is older than the row; retry shortly")


def quoted_name(name: str) -> str:
    """Write a name as CQL takes it: in double quotes unless it is plain and lower case."""
    return name if _BARE_NAME.fullmatch(name) else '"' + name.replace('"', '""') + '"'


class TupleType(CqlType):
    """The CQL type tuple, which is always frozen.

    Args:
        elements: The components' types; none multicell.
    """

    # Constants of any kind are parsed as text.
    constants: tuple[str, ...] = (
        "string",
        "integer",
        "float",
        "boolean",
        "uuid",
        "hex",
        "duration",
    )

    def __init__(self, elements: Sequence[CqlType]) -> None:
        self.element_types = tuple(elements)
        self.name = f"frozen<tuple<{', '.join(element.name for element in elements)}>>"
        java = ",".join(element.java_class for element in elements)
        self.java_class = f"{MARSHAL}TupleType({java})"

    def pack(self, components: Sequence[bytes | None]) -> bytes:
        """Encode the components as a value; trailing ones may be omitted."""
        parts: list[bytes] = []
        for component in components:
            if component is None:
                parts.append(_NULL_SIZE)
            else:
                parts += (_I32.pack(len(component)), component)
        return b"".join(parts)

    def unpack(self, value: bytes) -> list[bytes | None]:
        """Split a validated value into all of the type's components; missing ones are None."""
        components = self._present(value)
        return components + [None] * (len(self.element_types) - len(components))

    def _typed(self, components: list[bytes | None]) -> Iterator[tuple[CqlType, bytes | None]]:
        if len(components) > len(self.element_types):
            raise UnknownFieldError
        return zip(self.element_types, components, strict=False)

    def _present(self, value: bytes) -> list[bytes | None]:
        components: list[bytes | None] = []
        at = 0
        while at < len(value):
            start = at + 4
            size = _I32.unpack_from(value, at)[0]
            at = start + max(size, 0)
            components.append(None if size < 0 else value[start:at])
        return components

    def check(self, value: bytes) -> None:
        """Accept up to as many components as the type has, each null or of its type."""
        at = 0
        for index, element in enumerate(self.element_types):
            if at == len(value):
                return
            end = at + 4
            if end > len(value):
                raise InvalidRequest(f"Not enough bytes to read size of {index}th component")
            size = _I32.unpack_from(value, at)[0]
            if end + max(size, 0) > len(value):
                raise InvalidRequest(f"Not enough bytes to read {index}th component")
            at = end + max(size, 0)
            if size >= 0:
                element.check(value[end:at])
        if at != len(value):
            count = len(self.element_types)
            plural = "value" if count == 1 else "values"
            raise InvalidRequest(
                f"Expected {count} {plural} for {self.name} column, but got more"
            )

    def canonical(self, value: bytes) -> bytes:
        """Make each component canonical; missing components stay missing."""
        components = self._typed(self._present(value))
        return self.pack(
            [None if one is None else element.canonical(one) for element, one in components]
        )

    def trimmed(self, value: bytes) -> bytes:
        components = [
            None if one is None else element.trimmed(one)
            for element, one in self._typed(self.unpack(value))
        ]
        while len(components) > 1 and components[-1] is None:  # A key may not be empty.
            components.pop()
        return self.pack(components)

    def sort_key(self, value: bytes) -> bytes:
        """Order component by component, nulls first."""
        parts = []
        end = 0
        for element, component in self._typed(self.unpack(value)):
            if component is None:
                parts.append(_NULL)
            else:
                parts.append(_PRESENT + element.sort_key(component))
                end = len(parts)
        return b"".join((*parts[:end], _END))

    def from_sort_key(self, data: bytes, at: int) -> tuple[bytes, int]:
        """Decode a sort key up to its end mark; the missing components are null."""
        components: list[bytes | None] = []
        while mark := data[at : at + 1]:
            at += 1
            if mark == _END:
                break
            if len(components) == len(self.element_types):
                raise UnknownFieldError
            component = None
            if mark == _PRESENT:
                element = self.element_types[len(components)]
                component, at = element.from_sort_key(data, at)
            components.append(component)
        missing = len(self.element_types) - len(components)
        return self.pack(components + [None] * missing), at

    def from_text(self, text: str) -> bytes:
        r"""Read 1:a\:b:@, where @ is null; components may be missing at the end."""
        count = text.count(":") - text.count("\\:") + bool(text)
        if count > len(self.element_types):
            raise InvalidRequest(
                f"Invalid tuple literal: too many elements. Type {self.name} expects "
                f"{len(self.element_types)} but got {count}"
            )
        parts = _COLON.split(text) if text else []
        return self.pack(
            [
                None if part == "@" else element.from_text(_ESCAPED.sub(r"\1", part))
                for element, part in zip(self.element_types, parts, strict=False)
            ]
        )

    def literal(self, value: bytes) -> str:
        """Return the value as a CQL literal, such as (1, 'a', null)."""
        return f"({', '.join(self._literals(value))})"

    def to_json(self, value: bytes) -> str:
        """Return the value as a JSON array, such as [1, "a", null]."""
        return f"[{', '.join(self._jsons(value))}]"

    def from_json(self, value: Json) -> bytes:
        """Accept a JSON list, or a string that contains one."""
        if isinstance(value, str):
            value = parse_json(value)
        if not isinstance(value, list):
            raise wrong_json(value, "a list representation of a tuple")
        count = len(self.element_types)
        if len(value) != count:
            what = "contains extra" if len(value) > count else "is missing"
            raise InvalidRequest(f"Tuple {what} items (expected {count}): {java_text(value)}")
        return self._from_jsons(value)

    def _literals(self, value: bytes) -> list[str]:
        return [
            "null" if component is None else element.literal(component)
            for element, component in self._typed(self.unpack(value))
        ]

    def _jsons(self, value: bytes) -> list[str]:
        return bounded_json(
            "null" if component is None else element.to_json(component)
            for element, component in self._typed(self.unpack(value))
        )

    def _from_jsons(self, values: Sequence[Json]) -> bytes:
        return self.pack(
            [
                None if value is None else element.from_json(value)
                for element, value in zip(self.element_types, values, strict=True)
            ]
        )


class UserTypeType(TupleType):
    """The `CqlType` of a user-defined type.

    Args:
        elements: Its fields' types, none multicell.
        is_multicell: Whether the type is not frozen, so that each field has its own cell.

    Attributes:
        field_names: The fields' names, in the same order as their types in `element_types`.
    """

    constants: tuple[str, ...] = ()

    def __init__(
        self, definition: UserType, elements: Sequence[CqlType], *, is_multicell: bool = False
    ) -> None:
        self.keyspace = definition.keyspace
        self.type_name = definition.name
        self.field_names = tuple(name for name, _ in definition.fields)
        self.element_types = tuple(elements)
        self.is_multicell = is_multicell
        name = quoted_name(definition.name)
        self.name = name if is_multicell else f"frozen<{name}>"
        fields = "".join(
            f",{field.encode().hex()}:{element.java_class}"
            for field, element in zip(self.field_names, elements, strict=True)
        )
        hex_name = definition.name.encode().hex()
        java_class = f"{MARSHAL}UserType({self.keyspace},{hex_name}{fields})"
        self.java_class = java_class if is_multicell else f"{MARSHAL}FrozenType({java_class})"

    def __eq__(self, other: object) -> bool:
        """Types are equal when their names and fields are."""
        return isinstance(other, UserTypeType) and self.java_class == other.java_class

    def __hash__(self) -> int:
        return super().__hash__()

    def field_index(self, name: str) -> int | None:
        """Return a field's place; None when there is none of that name."""
        return self.field_names.index(name) if name in self.field_names else None

    def literal(self, value: bytes) -> str:
        """Return the value as a CQL literal, such as {street: 'a', number: null}."""
        texts = zip(self.field_names, self._literals(value), strict=True)
        return f"{{{', '.join(f'{quoted_name(name)}: {text}' for name, text in texts)}}}"

    def to_json(self, value: bytes) -> str:
        """Return the value as a JSON object, such as {"street": "a", "number": null}."""
        texts = zip(self.field_names, self._jsons(value), strict=True)
        return f"{{{', '.join(f'{key_of_name(name)}: {text}' for name, text in texts)}}}"

    def from_json(self, value: Json) -> bytes:
        """Accept a JSON object, or a string that contains one; missing fields are null."""
        if isinstance(value, str):
            value = parse_json(value)
        if not isinstance(value, dict):
            raise wrong_json(value, "a map")
        by_name = {name_of_key(key): one for key, one in value.items()}
        for name in by_name:
            if name not in self.field_names:
                raise InvalidRequest(
                    f"Unknown field '{name}' in value of user defined type {self.type_name}"
                )
        return self._from_jsons([by_name.get(name) for name in self.field_names])


class VectorType(CqlType):
    """The CQL type vector: a fixed number of non-null components of one type.

    Args:
        element: The components' type; not multicell.
        dimension: The number of components, at least 1.
    """

    def __init__(self, element: CqlType, dimension: int) -> None:
        self.element = element
        self.dimension = dimension
        self.element_types = (element,)
        self.name = f"vector<{element.name}, {dimension}>"
        self.java_class = f"{MARSHAL}VectorType({element.java_class} , {dimension})"
        self.size = _vector_size(element)
        # Floats need no check, which matters for long embeddings.
        self._is_of_floats = element.name == "float"

    def pack(self, components: Sequence[bytes]) -> bytes:
        """Encode exactly `dimension` components as a vector value."""
        if self.size:
            return b"".join(components)
        return b"".join(
            part
            for component in components
            for part in (vint.encode(len(component)), component)
        )

    def unpack(self, value: bytes) -> list[bytes]:
        """Read the components of a checked value."""
        if self.size:
            return [value[at : at + self.size] for at in range(0, len(value), self.size)]
        components = []
        at = 0
        while at < len(value):
            size, at = vint.decode(value, at)
            components.append(value[at : at + size])
            at += size
        return components

    def check(self, value: bytes) -> None:
        """Accept exactly `dimension` valid components."""
        if not value:
            raise InvalidRequest("Invalid empty vector value")
        if self._is_of_floats and len(value) == self.size * self.dimension:
            return
        at = 0
        for _ in range(self.dimension):
            try:
                size, at = (self.size, at) if self.size else vint.decode(value, at)
            except IndexError:
                size = len(value)
            if at + size > len(value):
                raise InvalidRequest(f"Not enough bytes to read a {self.name}")
            self.element.check(value[at : at + size])
            at += size
        if at != len(value):
            raise InvalidRequest(
                f"Unexpected {len(value) - at} extraneous bytes after {self.name} value"
            )

    def canonical(self, value: bytes) -> bytes:
        """Make each component canonical."""
        if self._is_of_floats:
            return value
        return self.pack([self.element.canonical(one) for one in self.unpack(value)])

    def trimmed(self, value: bytes) -> bytes:
        return self.pack([self.element.trimmed(one) for one in self.unpack(value)])

    def sort_key(self, value: bytes) -> bytes:
        """Join the components' keys; their number is fixed, so no end mark is needed."""
        return b"".join(map(self.element.sort_key, self.unpack(value)))

    def from_sort_key(self, data: bytes, at: int) -> tuple[bytes, int]:
        components = []
        for _ in range(self.dimension):
            component, at = self.element.from_sort_key(data, at)
            components.append(component)
        return self.pack(components), at

    def literal(self, value: bytes) -> str:
        """Return the vector as a CQL literal, such as [0.5, 1.0]."""
        return f"[{', '.join(map(self.element.literal, self.unpack(value)))}]"

    def to_json(self, value: bytes) -> str:
        """Return the vector as a JSON array, such as [0.5, 1.0]."""
        return f"[{', '.join(bounded_json(map(self.element.to_json, self.unpack(value))))}]"

    def from_json(self, value: Json) -> bytes:
        """Accept a JSON list, or a string that contains one."""
        if isinstance(value, str):
            value = parse_json(value)
        if not isinstance(value, list):
            raise wrong_json(value, "a list")
        if len(value) != self.dimension:
            raise InvalidRequest(
                f"List had incorrect size: expected {self.dimension} but given {len(value)}; "
                f"{java_text(value)}"
            )
        if None in value:
            raise InvalidRequest("Invalid null element in list")
        return self.pack([self.element.from_json(one) for one in value])


def _vector_size(element: CqlType) -> int:
    """Return a component's size where Cassandra declares it, else 0."""
    if isinstance(element, VectorType):
        return element.size * element.dimension
    if element.name == "timeuuid":
        return 16
    return element.fixed_size if element.name in _SIZED else 0
