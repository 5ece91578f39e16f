"""The language DYNAMODB: reads or conditionally writes one item, at its partition's leader.

The door has validated the request, and the payload carries all that is needed of the table, so the
evaluator knows no schema. Payloads and answers travel between nodes: only append fields.
"""

from collections.abc import Mapping
from typing import TypeAlias

import msgspec

from anel.data.dynamodb_rows import StoredItem, read_item, write_item
from anel.doors.aws.dynamodb.expressions.conditions import holds
from anel.doors.aws.dynamodb.expressions.tree import Action, Call
from anel.doors.aws.dynamodb.expressions.updates import apply_update, check_updated_size
from anel.doors.aws.dynamodb.keys import KeySchema
from anel.doors.aws.dynamodb.values import Item, decode_item, encode_item, item_size
from anel.doors.aws.errors import ValidationError
from anel.errors import CorruptData
from anel.programs.program import Moment, Outcome
from anel.programs.transactions.locks import require_unlocked


class Put(msgspec.Struct, frozen=True, array_like=True, tag=0):
    item: StoredItem


class Delete(msgspec.Struct, frozen=True, array_like=True, tag=1):
    pass


class Update(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Changes some attributes.

    Attributes:
        key: What a missing item starts from.
        index_keys: The key of each secondary index, by name, to check new values against.
        creates: A missing item is created.
    """

    key: Item
    actions: tuple[Action, ...]
    index_keys: dict[str, KeySchema]
    creates: bool = True


class Check(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Changes nothing: a transaction's ConditionCheck."""


Change: TypeAlias = Put | Delete | Update | Check


class Read(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """Asks for the item in the row `suffix`; it is the answer's `old`."""

    suffix: bytes


class Write(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Changes the item in the row `suffix` if `condition` holds.

    Attributes:
        returns_items: The answer is to hold the item before and after the change.
    """

    suffix: bytes
    change: Change
    condition: Call | None = None
    returns_items: bool = False


class ItemResult(msgspec.Struct, frozen=True, array_like=True):
    """The answer to a program. Nothing was written if the condition failed or with a refusal.

    Attributes:
        refusal: The message of a validation error that depends on the stored item.
    """

    old: StoredItem | None = None
    new: StoredItem | None = None
    condition_failed: bool = False
    refusal: str = ""


encode = msgspec.msgpack.Encoder().encode
decode_result = msgspec.msgpack.Decoder(ItemResult).decode
_decode_payload = msgspec.msgpack.Decoder(Read | Write).decode


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`."""
    try:
        request = _decode_payload(payload)
    except msgspec.DecodeError as error:
        raise CorruptData(f"cannot decode a DynamoDB program: {error}") from error
    require_unlocked(rows)
    old = read_item(rows[request.suffix])
    if isinstance(request, Read):
        return Outcome(encode(ItemResult(old)))

    shown = old if request.returns_items else None
    if request.condition is not None and not holds(request.condition, attributes_of(old)):
        return Outcome(encode(ItemResult(shown, condition_failed=True)))
    try:
        new = _changed(request.change, old)
    except ValidationError as error:
        return Outcome(encode(ItemResult(refusal=error.message)))
    result = ItemResult(old, new) if request.returns_items else ItemResult()
    return Outcome(encode(result), replace_item(request, old, new, moment))


def replace_item(
    write: Write, old: StoredItem | None, new: StoredItem | None, moment: Moment
) -> tuple[tuple[bytes, bytes], ...]:
    """Return the records that turn `old` into `new`. Every change of an item is made here."""
    if new == old:
        return ()
    return ((write.suffix, write_item(new, moment.timestamp)),)


def stored(item: Item) -> StoredItem:
    return StoredItem(encode_item(item), item_size(item))


def attributes_of(item: StoredItem | None) -> Item:
    """Decode a stored item; a missing one has no attributes."""
    return {} if item is None else decode_item(item.json)


def _changed(change: Change, old: StoredItem | None) -> StoredItem | None:
    if isinstance(change, Check):
        return old
    if isinstance(change, Put):
        return change.item
    if isinstance(change, Delete) or (old is None and not change.creates):
        return None
    item = apply_update(change.actions, attributes_of(old) or change.key)
    # An index may be younger than a value that does not fit it; only touched keys must fit.
    touched = {action.path.attribute: None for action in change.actions}
    for name, key in change.index_keys.items():
        if any(attribute.name in touched for attribute in key.attributes):
            key.check_index_keys(name, item)
    new = stored(item)
    check_updated_size(new.size_bytes)
    return new
