"""The assignments of UPDATE, INSERT and DELETE, each of which changes one column of a row.

    scalar, frozen    one cell
    set, map          a cell for each element, its path the element's or the key's sort key
    list              a cell for each element, its path the time and place of its adding
    user type         a cell for each field, its path the field's index, two bytes

Assigning a whole collection first deletes the old elements, with a timestamp one microsecond
earlier. So two assignments with the same timestamp leave the elements of both, as in Cassandra.

Source: Cassandra's `Constants`, `Sets`, `Maps`, `Lists` and `UserTypes`; CORRECTNESS 3.
"""

from abc import ABC, abstractmethod

from anel.data import spelling, undeclared
from anel.data.schema.table_shape import ShapeColumn
from anel.data.types.composite import UserTypeType
from anel.data.types.containers import ListType, MapType, SetType
from anel.doors.cql.call import UNSET, Value
from anel.doors.cql.statements.modify.writing import Writing
from anel.doors.cql.statements.terms import Bound
from anel.errors import InvalidRequest

_COUNTER_MIN = -(1 << 63)


class Assignment(ABC):
    """One change of one column.

    Attributes:
        needs_read: Whether the row must be read first.
    """

    needs_read = False

    def __init__(self, column: ShapeColumn) -> None:
        self.column = column

    @abstractmethod
    def apply(self, writing: Writing) -> None:
        """Add this assignment's entries to a row.

        Raises:
            InvalidRequest: A value is invalid.
        """


class ValueAssignment(Assignment):
    """An assignment that has a right-hand side, the bound term `bound`."""

    def __init__(self, column: ShapeColumn, bound: Bound) -> None:
        super().__init__(column)
        self.bound = bound


def _value(bound: Bound, writing: Writing) -> Value:
    return bound.value(writing.call, writing.run.catalog.context)


class SetColumn(ValueAssignment):
    """The assignment c = value."""

    def apply(self, writing: Writing) -> None:
        """Write the value; delete it for null, and do nothing for unset."""
        set_column(self.column, _value(self.bound, writing), writing)


def set_column(column: ShapeColumn, value: Value, writing: Writing) -> None:
    """Write a whole column's value; delete it for null, and do nothing for unset."""
    if value is UNSET:
        return
    if column.type.is_multicell:
        writing.clear(column.cell, is_overwrite=True)
        if value is not None:
            _add_elements(column, value, writing)
    elif value is None:
        writing.tombstone(column.cell)
    else:
        writing.cell(column.cell, value)


def _add_elements(column: ShapeColumn, value: bytes, writing: Writing) -> None:
    name = column.cell
    match column.type:
        case SetType() as type_ if not spelling.has_spelling(type_.element):
            for element in type_.unpack(value):
                writing.cell(name, b"", type_.element.sort_key(element))
        case SetType() as type_:
            for element in type_.unpack(value):
                path = type_.element.sort_key(element)
                writing.cell(name, spelling.element_value(type_.element, element, path), path)
        case ListType() as type_:
            writing.append(name, type_.unpack(value))
        case MapType() as type_ if not spelling.has_spelling(type_.key):
            for key, element in type_.unpack(value):
                writing.cell(name, element, type_.key.sort_key(key))
        case MapType() as type_:
            for key, element in type_.unpack(value):
                path = type_.key.sort_key(key)
                writing.cell(name, spelling.entry_value(type_.key, key, path, element), path)
        case UserTypeType() as type_:
            for index, field in enumerate(type_.unpack(value)):
                if field is not None:
                    writing.cell(name, field, index.to_bytes(2, "big"))
        case _:
            raise AssertionError(column.type)


class AddElements(ValueAssignment):
    """Adds elements to a set or map, or appends them to a list: c = c + value."""

    def apply(self, writing: Writing) -> None:
        """Write the elements; do nothing if the value is null or unset."""
        value = _value(self.bound, writing)
        if isinstance(value, bytes):
            _add_elements(self.column, value, writing)


class PrependElements(ValueAssignment):
    """Prepends elements to a list: c = value + c."""

    def apply(self, writing: Writing) -> None:
        """Write the new elements at the front of the list, keeping their order."""
        value = _value(self.bound, writing)
        type_ = self.column.type
        assert isinstance(type_, ListType)
        if isinstance(value, bytes):
            writing.prepend(self.column.cell, type_.unpack(value))


class RemoveElements(ValueAssignment):
    """Removes elements from a set, or keys from a map: c = c - {...}."""

    def apply(self, writing: Writing) -> None:
        """Delete the elements' cells; do nothing if the value is null or unset."""
        value = _value(self.bound, writing)
        type_ = self.bound.type
        assert isinstance(type_, ListType)
        if isinstance(value, bytes):
            for element in type_.unpack(value):
                writing.tombstone(self.column.cell, type_.element.sort_key(element))


class RemoveValues(ValueAssignment):
    """Removes all list elements that equal one of the values: c = c - [...]."""

    needs_read = True

    def apply(self, writing: Writing) -> None:
        """Delete the cells that hold the values."""
        value = _value(self.bound, writing)
        type_ = self.column.type
        assert isinstance(type_, ListType)
        if isinstance(value, bytes):
            writing.remove_values(self.column, frozenset(type_.unpack(type_.trimmed(value))))


class SetEntry(ValueAssignment):
    """Sets an entry of a map: c[key] = value."""

    def __init__(self, column: ShapeColumn, key: Bound, bound: Bound) -> None:
        super().__init__(column, bound)
        self._key = key

    def apply(self, writing: Writing) -> None:
        """Write the entry's cell, or delete it for null."""
        key = _present(_value(self._key, writing), "map key")
        path, value = self._key.type.sort_key(key), _value(self.bound, writing)
        if isinstance(value, bytes):
            value = spelling.entry_value(self._key.type, key, path, value)
        _set_cell(self.column, path, value, writing)


class SetByIndex(ValueAssignment):
    """Sets an element of a list: c[index] = value."""

    needs_read = True

    def __init__(self, column: ShapeColumn, index: Bound, bound: Bound) -> None:
        super().__init__(column, bound)
        self._index = index

    def apply(self, writing: Writing) -> None:
        """Write the element at the index, or delete it for null."""
        index = _value(self._index, writing)
        value = _value(self.bound, writing)
        if index is None or index is UNSET:
            what = "null" if index is None else "unset"
            raise InvalidRequest(f"Invalid {what} value for list index")
        if value is not UNSET:
            missing = "Attempted to set an element on a list which is null"
            writing.put_at(self.column, _index_of(index), value, missing)


class SetField(ValueAssignment):
    """Sets a field of a user type: c.field = value."""

    def __init__(self, column: ShapeColumn, index: int, bound: Bound) -> None:
        super().__init__(column, bound)
        self._path = index.to_bytes(2, "big")

    def apply(self, writing: Writing) -> None:
        """Write the field's cell, or delete it for null."""
        _set_cell(self.column, self._path, _value(self.bound, writing), writing)


class AddToCounter(ValueAssignment):
    """Increments or decrements a counter: c = c + number, or c = c - number."""

    def __init__(self, column: ShapeColumn, bound: Bound, *, is_negative: bool) -> None:
        super().__init__(column, bound)
        self._is_negative = is_negative

    def apply(self, writing: Writing) -> None:
        """Add to the counter; do nothing for unset."""
        value = _value(self.bound, writing)
        if value is UNSET:
            return
        if not value:
            raise InvalidRequest("Invalid null value for counter increment")
        number = int.from_bytes(value, "big", signed=True)
        if self._is_negative:
            if number == _COUNTER_MIN:
                raise InvalidRequest(
                    f"The negation of {number} overflows supported counter precision (signed 8 "
                    "bytes integer)"
                )
            number = -number
        writing.count(self.column, number)


class AddToValue(ValueAssignment):
    """Adds to a number or a text in a conditional statement: c = c + value."""

    def apply(self, writing: Writing) -> None:
        """Add to the value; do nothing for unset."""
        value = _value(self.bound, writing)
        if value is None:
            raise InvalidRequest(f"Invalid null value to add to {self.column.name}")
        if value is not UNSET:
            writing.add_to(self.column, value)


class DeleteColumn(Assignment):
    """Deletes a whole column: DELETE c."""

    def apply(self, writing: Writing) -> None:
        if self.column.type.is_multicell:
            writing.clear(self.column.cell, is_overwrite=False)
        else:
            writing.tombstone(self.column.cell)


class DeleteElement(Assignment):
    """Deletes an element of a set or map: DELETE c[key]."""

    def __init__(self, column: ShapeColumn, key: Bound) -> None:
        super().__init__(column)
        self._key = key

    def apply(self, writing: Writing) -> None:
        is_set = isinstance(self.column.type, SetType)
        key = _present(_value(self._key, writing), "set element" if is_set else "map key")
        writing.tombstone(self.column.cell, self._key.type.sort_key(key))


class DeleteByIndex(Assignment):
    """Deletes an element of a list: DELETE c[index]."""

    needs_read = True

    def __init__(self, column: ShapeColumn, index: Bound) -> None:
        super().__init__(column)
        self._index = index

    def apply(self, writing: Writing) -> None:
        """Delete the element at the index."""
        index = _value(self._index, writing)
        if index is UNSET:
            return
        if index is None:
            raise InvalidRequest("Invalid null value for list index")
        missing = "Attempted to delete an element from a list which is null"
        writing.put_at(self.column, _index_of(index), None, missing)


class DeleteField(Assignment):
    """Deletes a field of a user type: DELETE c.field."""

    def __init__(self, column: ShapeColumn, index: int) -> None:
        super().__init__(column)
        self._path = index.to_bytes(2, "big")

    def apply(self, writing: Writing) -> None:
        writing.tombstone(self.column.cell, self._path)


class SetUndeclared(ValueAssignment):
    """Sets an undeclared column: c = value."""

    def __init__(self, column: ShapeColumn, bound: Bound) -> None:
        super().__init__(column, bound)
        self._path = undeclared.path_of(column.name)

    def apply(self, writing: Writing) -> None:
        """Write the value with its type, or delete it for null."""
        value = _value(self.bound, writing)
        if isinstance(value, bytes):
            value = undeclared.pack(self.bound.type, value)
        _set_cell(self.column, self._path, value, writing)


class DeleteUndeclared(Assignment):
    """Deletes an undeclared column: DELETE c."""

    def apply(self, writing: Writing) -> None:
        writing.tombstone(self.column.cell, undeclared.path_of(self.column.name))


def _set_cell(column: ShapeColumn, path: bytes, value: Value, writing: Writing) -> None:
    if value is None:
        writing.tombstone(column.cell, path)
    elif value is not UNSET:
        writing.cell(column.cell, value, path)


def _present(value: Value, what: str) -> bytes:
    if value is None:
        raise InvalidRequest(f"Invalid null {what}")
    if value is UNSET:
        raise InvalidRequest(f"Invalid unset {what}")
    return value


def _index_of(value: bytes) -> int:
    return int.from_bytes(value, "big", signed=True)
