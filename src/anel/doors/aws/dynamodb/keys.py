"""Key schemas of tables and indexes: which values they accept, and how those sort as bytes.

Code that runs at the leader uses this module.
"""

from base64 import b64decode, b64encode
from collections.abc import Iterable
from decimal import Decimal

import msgspec

from anel.data.clustering import encode_bytes
from anel.data.types.real import DecimalType
from anel.doors.aws.dynamodb.numbers import canonical
from anel.doors.aws.dynamodb.values import Item, Value, type_of, value_size
from anel.doors.aws.errors import InvalidParameterError, ValidationError
from anel.limits import DYNAMODB_PARTITION_KEY_BYTES_MAX, DYNAMODB_SORT_KEY_BYTES_MAX

CQL_TYPES = {"S": "text", "N": "decimal", "B": "blob"}
KEY_MISMATCH = "The provided key element does not match the schema"

_DECIMAL = DecimalType()
_EMPTY = "The AttributeValue for a key attribute cannot contain an empty {} value."
_EMPTY_VALUES = {"S": _EMPTY.format("string"), "B": _EMPTY.format("binary")}


class EmptyKeyError(ValidationError):
    """A key attribute is empty.

    This fails a transaction's validation, whereas other invalid keys cancel the transaction.
    """


class KeyAttribute(msgspec.Struct, frozen=True, array_like=True):
    """An attribute of a key, of type S, N or B."""

    name: str
    type: str

    def cql_bytes(self, value: Value) -> bytes:
        """Return the value as CQL serializes it, so that both doors find the same partition."""
        if self.type == "S":
            return str(value["S"]).encode()
        if self.type == "B":
            return b64decode(value["B"])
        return _DECIMAL.from_number(Decimal(value["N"]))

    def from_cql_bytes(self, data: bytes) -> Value:
        if self.type == "N":
            return {"N": canonical(str(_DECIMAL.to_number(data)))}
        return {self.type: (b64encode(data) if self.type == "B" else data).decode()}

    def sort_key(self, value: Value) -> bytes:
        """Return bytes that sort as the value does, and are no prefix of another value's."""
        data = self.cql_bytes(value)
        return _DECIMAL.sort_key(data) if self.type == "N" else encode_bytes(data)

    def accepts(self, value: Value | None) -> bool:
        return value is not None and bool(value.get(self.type))

    def check_not_empty(self, value: Value) -> None:
        if not value[self.type]:
            raise EmptyKeyError(
                "One or more parameter values are not valid. "
                f"{_EMPTY_VALUES[self.type]} Key: {self.name}"
            )


class KeySchema(msgspec.Struct, frozen=True, array_like=True):
    """The partition and sort attributes of a table's or an index's key.

    A table has one partition attribute and at most one sort attribute. An index may have more.
    """

    partition: tuple[KeyAttribute, ...]
    sort: tuple[KeyAttribute, ...] = ()

    @property
    def attributes(self) -> tuple[KeyAttribute, ...]:
        return self.partition + self.sort

    def key_of(self, item: Item) -> Item:
        return {attribute.name: item[attribute.name] for attribute in self.attributes}

    def check_key(self, key: Item) -> None:
        """Refuse a `Key` parameter unless it has exactly the key attributes."""
        attributes = self.attributes
        if len(key) != len(attributes) or any(
            attribute.type not in key.get(attribute.name, ()) for attribute in attributes
        ):
            raise ValidationError(KEY_MISMATCH)
        self._check_values(key)

    def check_item(self, item: Item) -> None:
        """Refuse an item that lacks a valid primary key."""
        for attribute in self.attributes:
            if attribute.name not in item:
                raise InvalidParameterError(f"Missing the key {attribute.name} in the item")
            actual = type_of(item[attribute.name])
            if actual != attribute.type:
                raise InvalidParameterError(
                    f"Type mismatch for key {attribute.name} expected: {attribute.type} "
                    f"actual: {actual}"
                )
        self._check_values(item)

    def check_index_keys(self, index_name: str, item: Item) -> None:
        """Refuse attributes that do not fit this key of an index; missing ones are fine."""
        for attribute in self.attributes:
            value = item.get(attribute.name)
            if value is None:
                continue
            if attribute.type not in value:
                raise InvalidParameterError(
                    f"Type mismatch for Index Key {attribute.name} Expected: {attribute.type} "
                    f"Actual: {type_of(value)} IndexName: {index_name}"
                )
            if not value[attribute.type]:
                raise EmptyKeyError(
                    "One or more parameter values are not valid. A value specified for a "
                    f"secondary index key is not supported. {_EMPTY_VALUES[attribute.type]} "
                    f"IndexName: {index_name}, IndexKey: {attribute.name}"
                )
        if problem := self._size_problem(item):
            raise InvalidParameterError(f"{problem} IndexName: {index_name}")

    def covers(self, item: Item) -> bool:
        """Return whether an item has valid values for the whole key, and so is in the index."""
        has_all = all(each.accepts(item.get(each.name)) for each in self.attributes)
        return has_all and not self._size_problem(item)

    def _check_values(self, item: Item) -> None:
        for attribute in self.attributes:
            attribute.check_not_empty(item[attribute.name])
        self.check_size(item)

    def check_size(self, item: Item) -> None:
        """Refuse key attributes that are too large; missing ones are fine."""
        if problem := self._size_problem(item):
            raise InvalidParameterError(problem)

    def _size_problem(self, item: Item) -> str:
        if _size(self.partition, item) > DYNAMODB_PARTITION_KEY_BYTES_MAX:
            return "Size of hashkey has exceeded the maximum size limit of2048 bytes"  # Sic.
        if _size(self.sort, item) > DYNAMODB_SORT_KEY_BYTES_MAX:
            return "Aggregated size of all range keys has exceeded the size limit of 1024 bytes"
        return ""


def sort_keys(attributes: Iterable[KeyAttribute], item: Item) -> bytes:
    """Return bytes that sort as the item's values of these attributes do, one after another."""
    return b"".join([attribute.sort_key(item[attribute.name]) for attribute in attributes])


def _size(attributes: Iterable[KeyAttribute], item: Item) -> int:
    return sum([value_size(item[each.name]) for each in attributes if each.name in item])
