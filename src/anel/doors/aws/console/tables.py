"""DynamoDB's tables and PartiQL in the console (`doors.kit.views`)."""

from collections.abc import Sequence

import msgspec

from anel.data.dynamodb_rows import KEYSPACE, plain_json, read_item, stored_name
from anel.doors.aws.console import item_actions
from anel.doors.aws.console.calls import call_service, caller_of, converted
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.dynamodb.catalog import Catalog
from anel.doors.aws.dynamodb.partiql import parser
from anel.doors.aws.dynamodb.table import ItemTable
from anel.doors.aws.dynamodb.values import Value, item_size
from anel.doors.aws.errors import AwsError
from anel.doors.aws.shapes import Json
from anel.doors.kit.console.table_sizes import sizes_of
from anel.doors.kit.ring import Ring
from anel.doors.kit.views import (
    Browse,
    Query,
    Row,
    Sheet,
    Statement,
    cell,
    document,
    link_to,
    name_bytes,
    page_of,
    row_of,
    size_text,
)
from anel.limits import VIEW_COLUMNS_MAX, VIEW_READS_MAX, VIEW_ROWS
from anel.security.permissions import table_path, tables_path

_BINARY = "base64 "  # Stands before a binary value.


async def run_query(
    door: AwsDoor, query: Query, values: Sequence[Value] = (), *, has_links: bool = False
) -> Sheet:
    """Run a PartiQL statement; set `has_links` to link each whole item to its own page."""
    request: Json = {"Statement": query.text} | ({"Parameters": list(values)} if values else {})
    try:
        statement = parser.parse(request)
    except AwsError as error:
        raise converted(error) from None
    if statement.verb == "SELECT":
        request |= {"Limit": VIEW_ROWS} | ({"NextToken": query.cursor} if query.cursor else {})
    else:
        query.check_write()
    items, cursor = await _execute(door, query, request)
    if statement.verb != "SELECT" and not items:
        return Sheet(note="Done.")
    table = Catalog(Ring(door.backend)).find(statement.table)
    keys = [each.name for each in table.key.attributes] if table else []
    present = {name: None for item in items for name in item}
    names = [name for name in keys if name in present or not items]
    names += sorted(name for name in present if name not in keys)
    names, others = names[:VIEW_COLUMNS_MAX], set(names[VIEW_COLUMNS_MAX:])
    last_column = [f"({len(others):,} more)"] * bool(others)
    found = []
    for item in items:
        texts = [_text(item[name]) if name in item else None for name in names]
        rest = {name: value for name, value in item.items() if name in others}
        row = row_of(texts + [_literal({"M": rest}) if rest else None] * bool(others))
        if table and has_links:
            row.path = link_to(table.name, item_actions.item_name(table, item))
            row.target = item_actions.item_target(table, item)
        found.append(row)
    return Sheet([*map(cell, names), *last_column], found, cursor=cursor)


async def _execute(door: AwsDoor, query: Query, request: Json) -> tuple[list[Json], str]:
    """Read on until some items match, since `Limit` counts all; also return the next cursor."""
    caller = caller_of(query.principal, query.address)
    items: list[Json] = []
    cursor = ""
    for _ in range(VIEW_READS_MAX):
        response = await call_service(
            item_actions.API, door, caller, "ExecuteStatement", request
        )
        items = msgspec.json.decode(msgspec.json.encode(response["Items"]))  # Some are raw.
        cursor = response.get("NextToken", "")
        if items or not cursor:
            break
        request = request | {"NextToken": cursor}
    return items, cursor


def _text(value: Value) -> str:
    """Write a string as it is, and anything else as PartiQL would."""
    return str(value["S"] if "S" in value else _literal(value))


def _literal(value: Value) -> str:
    ((kind, content),) = value.items()
    match kind:
        case "S":
            return "'{}'".format(content.replace("'", "''"))
        case "B":
            return f"{_BINARY}{content}"
        case "BOOL" | "NULL":
            return "NULL" if kind == "NULL" else str(content).lower()
        case "L":
            return f"[{', '.join(map(_literal, content))}]"
        case "M":
            pairs = (
                f"{_literal({'S': name})}: {_literal(each)}" for name, each in content.items()
            )
            return f"{{{', '.join(pairs)}}}"
        case "SS" | "NS" | "BS":
            return f"<<{', '.join(_literal({kind[0]: each}) for each in content)}>>"
        case _:
            return str(content)


async def browse_tables(door: AwsDoor, request: Browse) -> Sheet:
    catalog = Catalog(request.ring)
    if not request.path:
        tables = [
            t for t in catalog.tables() if request.may_read(table_path(KEYSPACE, t.stored.name))
        ]
        matching = sorted((t for t in tables if request.filter in t.name), key=lambda t: t.name)
        page, cursor = page_of(matching, request.cursor)
        sizes = await sizes_of(request.ring, [table.stored for table in page], _item_bytes)
        rows = [
            Row([table.name, *_description(table), *size], [table.name])
            for table, size in zip(page, sizes, strict=True)
        ]
        none = request.empty_note(
            "tables", tables_path(KEYSPACE), "Create one with an AWS SDK."
        )
        return Sheet(
            ["Table", "Key", "Indexes", "Stream", "Items", "Size"],
            rows,
            filter="Name contains",
            cursor=cursor,
            note="" if tables else none,
            total=len(matching),
        )
    request.require(table_path(KEYSPACE, stored_name(request.path[0])))
    table = catalog.find(request.path[0])
    if table is None or request.path[2:]:
        raise request.not_found()
    if request.path[1:]:
        return await _item(door, request, table)
    select = text = f'SELECT * FROM "{table.name}"'
    (key,), values = table.key.partition, []
    if request.filter:
        text += ' WHERE "{}" = ?'.format(key.name.replace('"', '""'))
        typed = (
            request.filter.strip().removeprefix(_BINARY) if key.type == "B" else request.filter
        )
        values.append({key.type: typed})
    query = Query(request.principal, text, request.cursor)
    sheet = await run_query(door, query, values, has_links=True)
    sheet.facts = list(zip(("Key", "Indexes", "Stream"), _description(table), strict=True))
    sheet.filter = f"Partition key ({cell(key.name)})"
    sheet.query = Statement("partiql", select)
    sheet.actions = item_actions.of_table(table)
    return sheet


def _item_bytes(_: bytes, raw: bytes) -> int | None:
    return item.size_bytes if (item := read_item(raw)) else None


async def _item(door: AwsDoor, request: Browse, table: ItemTable) -> Sheet:
    texts = [name_bytes(each).decode(errors="replace") for each in request.path[1].split(" | ")]
    if len(texts) != len(table.key.attributes):
        raise request.not_found()
    key = {
        each.name: {each.type: text}
        for each, text in zip(table.key.attributes, texts, strict=True)
    }
    asked = {"TableName": table.name, "Key": key, "ConsistentRead": True}
    response = await call_service(
        item_actions.API, door, caller_of(request.principal), "GetItem", asked
    )
    if "Item" not in response:
        raise request.not_found()
    stored = msgspec.json.decode(msgspec.json.encode(response["Item"]))  # It may be raw JSON.
    item = {name: stored[name] for name in (*key, *sorted(stored))}
    page, cursor = page_of(list(item.items()), request.cursor)
    return Sheet(
        ["Attribute", "Type", "Value"],
        [row_of([name, *value, _text(value)]) for name, value in page],
        [("Size", size_text(item_size(item))), ("Attributes", f"{len(item):,}")],
        cursor=cursor,
        total=len(item),
        documents=[document("Item", msgspec.json.encode(plain_json({"M": item})))],
        actions=item_actions.of_item(table, item),
    )


def _description(table: ItemTable) -> tuple[str, str, str]:
    key = ", ".join(f"{each.name} ({each.type})" for each in table.key.attributes)
    return cell(key), cell(", ".join(table.indexes) or "none"), "on" if table.stream else "off"
