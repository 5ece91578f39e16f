"""Builds the programs that read and write single items, checking them against their table."""

from collections.abc import Iterable, Sequence

from anel.doors.aws.dynamodb.evaluator import (
    Change,
    Put,
    Read,
    Update,
    Write,
    encode,
    feed_of,
    stored,
)
from anel.doors.aws.dynamodb.expressions.tree import Action, Call, Constant, Path
from anel.doors.aws.dynamodb.table import ItemTable
from anel.doors.aws.dynamodb.values import ITEM_TOO_LARGE, Item
from anel.doors.aws.errors import InvalidParameterError, ValidationError
from anel.limits import DYNAMODB_ITEM_BYTES_MAX
from anel.programs.program import Language, Program


def read_program(table: ItemTable, key: Item) -> Program:
    suffix = table.suffix(key)
    payload = encode(Read(suffix))
    return Program(Language.DYNAMODB, table.prefix(key), (suffix,), payload, writes=False)


def write_program(
    table: ItemTable,
    key: Item,
    change: Change,
    condition: Call | None = None,
    *,
    returns_items: bool = False,
    by_service: bool = False,
) -> Program:
    """Return the program for one write; `key` may be the whole item."""
    suffix = table.suffix(key)
    prefix = table.prefix(key)
    feed = feed_of(table, prefix, key, by_service=by_service)
    payload = encode(Write(suffix, change, condition, returns_items, feed))
    return Program(Language.DYNAMODB, prefix, (suffix,), payload, writes=True)


def put_of(item: Item) -> Put:
    put = Put(stored(item))
    if put.item.size_bytes > DYNAMODB_ITEM_BYTES_MAX:
        raise ValidationError(ITEM_TOO_LARGE)
    return put


def update_of(table: ItemTable, key: Item, actions: Sequence[Action]) -> Update:
    """Return an update, after the checks that need no stored item."""
    for attribute in table.key.attributes:
        if any(action.path.attribute == attribute.name for action in actions):
            raise InvalidParameterError(
                f"Cannot update attribute {attribute.name}. This attribute is part of the key"
            )
    constants = {
        action.path.attribute: action.operand.value
        for action in actions
        if isinstance(action.operand, Constant) and not action.path.is_nested
    }
    for index in table.indexes.values():
        index.key.check_index_keys(index.name, constants)
    check_scalar_keys(table, [action.path for action in actions])
    index_keys = {index.name: index.key for index in table.indexes.values()}
    only_removes = bool(actions) and all(a.clause in ("REMOVE", "DELETE") for a in actions)
    return Update(key, tuple(actions), index_keys, creates=not only_removes)


def check_scalar_keys(table: ItemTable, paths: Iterable[Path]) -> None:
    """Refuse paths that lead into a key attribute of the table or of an index."""
    nested = {path.attribute: None for path in paths if path.is_nested}
    for attribute in table.key_attributes.values() if nested else ():
        if attribute.name in nested:
            kind = "Key" if attribute in table.key.attributes else "IndexKey"
            raise ValidationError(
                "Key attributes must be scalars; list random access '[]' and map lookup '.' "
                f"are not allowed: {kind}: {attribute.name}"
            )
