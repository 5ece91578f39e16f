"""Creates, edits and deletes DynamoDB's items from the console (`doors.kit.console.actions`).

Items are written in DynamoDB's own JSON, since plain JSON has neither sets nor binary values.
Conditions and updates use `Expected` and `AttributeUpdates`, since an expression has only 4 KB.
"""

import msgspec

from anel.data.dynamodb_rows import KEYSPACE
from anel.doors.aws.console.calls import call_service, caller_of, converted
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.dynamodb.catalog import Catalog
from anel.doors.aws.dynamodb.table import ItemTable
from anel.doors.aws.dynamodb.values import parse_value
from anel.doors.aws.errors import AwsError
from anel.doors.aws.json_body import decode_request
from anel.doors.aws.shapes import Json
from anel.doors.kit.console.actions import Action, Done, Field, Submission, changed
from anel.doors.kit.ring import Ring
from anel.doors.kit.views import cell, link_to, name_text
from anel.errors import AlreadyExists, AnelError, InvalidRequest
from anel.security.permissions import Permission, table_path

API = "DynamoDB_20120810"
_FORMAT = 'DynamoDB\'s JSON, where each value names its type: {"S": "text"}, {"N": "1.5"}, {"BOOL": true}, {"L": []}, {"M": {}} and so on.'


def of_table(table: ItemTable) -> list[Action]:
    target = {"table": table.name}
    blank = {each.name: {each.type: ""} for each in table.key.attributes}
    warning = f"These items of “{table.name}” will be deleted:"
    return [
        Action("create", "Create item", target, [_item_field(blank)], needs=_modify(table)),
        Action(
            "delete",
            "Delete items",
            target,
            warning=warning,
            is_for_rows=True,
            needs=_modify(table),
        ),
    ]


def of_item(table: ItemTable, item: Json) -> list[Action]:
    target = {"table": table.name} | item_target(table, item)
    warning = f"The item “{item_name(table, item)}” of “{table.name}” will be deleted."
    return [
        Action(
            "edit",
            "Edit",
            target | {"shown": _json(item)},
            [_item_field(item)],
            needs=_modify(table),
        ),
        Action("delete", "Delete item", target, warning=warning, needs=_modify(table)),
    ]


def _modify(table: ItemTable) -> tuple[Permission, str]:
    return Permission.MODIFY, table_path(KEYSPACE, table.stored.name)


def item_target(table: ItemTable, item: Json) -> dict[str, str]:
    return {"key": _json({each.name: item[each.name] for each in table.key.attributes})}


def item_name(table: ItemTable, item: Json) -> str:
    """Return an item's name in a path: its key's values, joined by " | "."""
    values = (item[each.name][each.type].encode() for each in table.key.attributes)
    return " | ".join(name_text(each, special="|") for each in values)


def _item_field(item: Json) -> Field:
    lines = ",\n".join(f"  {_json(name)}: {_json(value)}" for name, value in item.items())
    return Field("item", "Item", "text", f"{{\n{lines}\n}}", f"In {_FORMAT}")


def _json(value: object) -> str:
    return msgspec.json.format(msgspec.json.encode(value), indent=0).decode()


async def _create(door: AwsDoor, form: Submission) -> Done:
    table, item = Catalog(Ring(door.backend)).find(form.text("table")), _object(form, "item")
    names = [each.name for each in table.key.attributes] if table else item
    request = {"Item": item, "Expected": {name: {"Exists": False} for name in names}}
    exists = AlreadyExists("an item with this key exists already; nothing was done")
    await _call(door, form, "PutItem", request, exists)
    return Done(
        "The item was created.", link_to(table.name, item_name(table, item)) if table else None
    )


async def _edit(door: AwsDoor, form: Submission) -> Done:
    """Write the attributes that the person has changed, unless someone else has changed them."""
    key, shown, item = (_object(form, name) for name in ("key", "shown", "item"))
    names = [
        name for name in shown | item if shown.get(name) != item.get(name) or name not in shown
    ]
    if not names:
        return Done("Nothing was changed.")
    if any(name in key for name in names):
        raise InvalidRequest("an item's key cannot change; create a new item instead")
    request = {
        "Key": key,
        "Expected": {  # With the key, so that a deleted item does not return.
            name: {"Value": shown[name]} if name in shown else {"Exists": False}
            for name in (*key, *names)
        },
        "AttributeUpdates": {
            name: {"Action": "PUT", "Value": item[name]}
            if name in item
            else {"Action": "DELETE"}
            for name in names
        },
    }
    await _call(door, form, "UpdateItem", request, changed("the item"))
    return Done("The change was saved.")


async def _delete(door: AwsDoor, form: Submission) -> Done:
    await _call(door, form, "DeleteItem", {"Key": _object(form, "key")})
    return Done("The item was deleted.")


def _object(form: Submission, name: str) -> Json:
    try:
        item = decode_request(form.text(name).encode(), "UpdateItem")
    except AwsError as error:
        raise converted(error) from None
    for attribute, value in item.items():
        try:
            parse_value(value)
        except AwsError as error:  # DynamoDB's own message does not name the attribute.
            raise InvalidRequest(
                f"invalid attribute “{cell(attribute, 40)}” ({error.message}); use {_FORMAT}"
            ) from None
    return item


async def _call(
    door: AwsDoor,
    form: Submission,
    operation: str,
    request: Json,
    if_unmet: AnelError | None = None,
) -> None:
    caller, table = caller_of(form.principal, form.address), {"TableName": form.text("table")}
    await call_service(API, door, caller, operation, table | request, if_unmet)


ACTIONS = {"create": _create, "edit": _edit, "delete": _delete}
