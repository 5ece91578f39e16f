"""DynamoDB's tables, PartiQL, queues and SNS topics in the console (`doors.kit.views`)."""

from collections.abc import Sequence
from functools import partial
from typing import TypeVar

import msgspec

from anel.data.consistency import ConsistencyLevel
from anel.data.dynamodb_rows import KEYSPACE, plain_json, read_item, stored_name
from anel.data.schema.schema import AWS
from anel.doors.aws.documents import Collection, Document
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.dynamodb.catalog import Catalog
from anel.doors.aws.dynamodb.partiql import parser
from anel.doors.aws.dynamodb.table import ItemTable
from anel.doors.aws.dynamodb.values import Value, item_size
from anel.doors.aws.errors import AwsError
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
from anel.doors.aws.sns.topics import decode_topic
from anel.doors.aws.sqs import commands, context, follow_ups, rows
from anel.doors.aws.sqs.backlog import Depth, depth_of, queue_names
from anel.doors.aws.sqs.broker import TOPICS
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.ring import Ring, call
from anel.doors.kit.table_sizes import sizes_of
from anel.doors.kit.views import (
    UNKNOWN,
    Browse,
    Query,
    Row,
    Sheet,
    Statement,
    cell,
    document,
    link_to,
    name_bytes,
    name_text,
    page_of,
    scan,
    size_text,
    time_text,
)
from anel.errors import AnelError, InvalidRequest, NotAuthorised, UnknownTable
from anel.limits import VIEW_COLUMNS_MAX, VIEW_PREVIEW_CHARS, VIEW_READS_MAX, VIEW_ROWS
from anel.printable import duration_text
from anel.security.permissions import Kind, table_path
from anel.security.roles import Principal

T = TypeVar("T")

_STATE_ROWS = rows.state_row(0).partition(b"0")[
    0
]  # What the suffixes of all states start with.
_DYNAMODB = "DynamoDB_20120810"
_ERRORS: dict[str, type[AnelError]] = {
    "AccessDeniedException": NotAuthorised,
    "ResourceNotFoundException": UnknownTable,
}
_DEPTH = ("Waiting", "In flight", "Delayed", "Oldest message")
_STATE = ("State", "Receives", "Sent")


async def _call(
    door: AwsDoor, who: Principal, api: str, operation: str, **request: object
) -> Json:
    try:
        return await door.services[api].handle(operation, request, Caller(who, "us-east-1", ""))
    except AwsError as error:
        raise _converted(error) from None


def _converted(error: AwsError) -> AnelError:
    return _ERRORS.get(error.code, InvalidRequest)(f"{error.code}: {error.message}")


# DynamoDB.


async def run_query(
    door: AwsDoor, query: Query, values: Sequence[Value] = (), *, has_links: bool = False
) -> Sheet:
    """Run a PartiQL statement; set `has_links` to link each whole item to its own page."""
    request: Json = {"Statement": query.text} | ({"Parameters": list(values)} if values else {})
    try:
        statement = parser.parse(request)
    except AwsError as error:
        raise _converted(error) from None
    if statement.verb == "SELECT":
        request |= {"Limit": VIEW_ROWS} | ({"NextToken": query.cursor} if query.cursor else {})
    else:
        query.check_write()
    response = await _call(door, query.principal, _DYNAMODB, "ExecuteStatement", **request)
    items = msgspec.json.decode(msgspec.json.encode(response["Items"]))  # Some are raw JSON.
    if statement.verb != "SELECT" and not items:
        return Sheet(note="Done.")
    table = Catalog(Ring(door.backend)).find(statement.table)
    keys = [each.name for each in table.key.attributes] if table else []
    present = {name: None for item in items for name in item}
    names = [name for name in keys if name in present or not items]
    names += sorted(name for name in present if name not in keys)
    note = ""
    if len(names) > VIEW_COLUMNS_MAX:
        note = f"Only {VIEW_COLUMNS_MAX} of {len(names):,} attributes are shown; select others by name."
        del names[VIEW_COLUMNS_MAX:]
    found = [
        Row(
            [_text(item[name]) if name in item else None for name in names],
            _item_path(table, item) if table and has_links else None,
        )
        for item in items
    ]
    return Sheet(list(map(cell, names)), found, cursor=response.get("NextToken", ""), note=note)


def _item_path(table: ItemTable, item: Json) -> list[str] | None:
    """Return the console path of an item: its table, and its key values joined by " | "."""
    values = (item[each.name][each.type].encode() for each in table.key.attributes)
    return link_to(table.name, " | ".join(name_text(each, special="|") for each in values))


def _text(value: Value) -> str:
    """Write a string as it is, and anything else as PartiQL would."""
    return cell(value["S"] if "S" in value else _literal(value))


def _literal(value: Value) -> str:
    ((kind, content),) = value.items()
    match kind:
        case "S":
            return "'{}'".format(content.replace("'", "''"))
        case "B":
            return f"base64 {content}"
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
        return Sheet(
            ["Table", "Key", "Indexes", "Stream", "Items", "Size"],
            rows,
            filter="Name contains",
            cursor=cursor,
            note="" if tables else "There are no tables yet. Create one with an AWS SDK.",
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
        values.append({key.type: request.filter})
    query = Query(request.principal, text, request.cursor)
    sheet = await run_query(door, query, values, has_links=True)
    sheet.facts = list(zip(("Key", "Indexes", "Stream"), _description(table), strict=True))
    sheet.filter = f"Partition key ({cell(key.name)})"
    sheet.query = Statement("partiql", select)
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
    response = await _call(
        door,
        request.principal,
        _DYNAMODB,
        "GetItem",
        TableName=table.name,
        Key=key,
        ConsistentRead=True,
    )
    if "Item" not in response:
        raise request.not_found()
    stored = msgspec.json.decode(msgspec.json.encode(response["Item"]))  # It may be raw JSON.
    item = {name: stored[name] for name in (*key, *sorted(stored))}
    page, cursor = page_of(list(item.items()), request.cursor)
    return Sheet(
        ["Attribute", "Type", "Value"],
        [Row([cell(name), *value, _text(value)]) for name, value in page],
        [("Size", size_text(item_size(item))), ("Attributes", f"{len(item):,}")],
        cursor=cursor,
        total=len(item),
        documents=[document("Item", msgspec.json.encode(plain_json({"M": item})))],
    )


def _description(table: ItemTable) -> tuple[str, str, str]:
    key = ", ".join(f"{each.name} ({each.type})" for each in table.key.attributes)
    return cell(key), cell(", ".join(table.indexes) or "none"), "on" if table.stream else "off"


# SQS and SNS.


async def browse_queues(_: AwsDoor, request: Browse) -> Sheet:
    request.require_some(Kind.QUEUE)
    if request.path:
        request.require(Kind.QUEUE.path(request.path[0]))
        name, has_queues = request.path[0], request.ring.backend.table(AWS, follow_ups.QUEUES)
        can_exist = has_queues and context.is_queue_name(name) and not request.path[2:]
        depth = await _depth(request.ring, name) if can_exist else None
        if depth is None:
            raise request.not_found()
        return await (
            _message(request, name) if request.path[1:] else _messages(request, name, depth)
        )
    names = [
        each
        for each in await queue_names(request.ring)
        if each.startswith(request.filter) and request.may_read(Kind.QUEUE.path(each))
    ]
    page, cursor = page_of(names, request.cursor)
    depths = await for_each(request.ring, page, partial(_depth, request.ring))
    return Sheet(
        ["Queue", *_DEPTH],
        [
            Row([name, *_depth_cells(depth)], [name])
            for name, depth in zip(page, depths, strict=True)
            if depth is not None  # Or else it has just been deleted.
        ],
        filter="Name prefix",
        cursor=cursor,
        note=""
        if names or request.filter
        else "There are no queues yet. Create one with an AWS SDK.",
        total=len(names),
    )


async def _depth(ring: Ring, name: str) -> Depth | None:
    return await depth_of(ring, name, VIEW_READS_MAX)


def _depth_cells(depth: Depth | AnelError) -> list[str]:
    if isinstance(depth, AnelError):
        return [UNKNOWN] * len(_DEPTH)
    described, oldest_s = depth
    counts = (described.waiting, described.in_flight, described.delayed)
    oldest = UNKNOWN if oldest_s is None else duration_text(oldest_s) if any(counts) else "none"
    return [*(f"{count:,}" for count in counts), oldest]


class _StoredQueue:
    """Reads a queue's rows. Unlike a receive, this hides and counts nothing."""

    def __init__(self, ring: Ring, name: str) -> None:
        self._ring = ring
        self._table, program = follow_ups.queue_program(ring, name, [])
        self._prefix = program.prefix

    async def read(self, suffix: bytes, kind: type[T]) -> T | None:
        backend, key = self._ring.backend, self._prefix + suffix
        raw = await call(partial(backend.read_row, self._table, key, ConsistencyLevel.QUORUM))
        return object_in(raw, kind, backend.now_ms())

    async def states(self, cursor: str) -> tuple[list[rows.State], str]:
        """Return a page of the messages' states, newest first, and the next cursor."""
        head, now_ms = await self.read(rows.HEAD, rows.Head), self._ring.backend.now_ms()

        def take(_: bytes, raw: bytes) -> rows.State | None:
            state = object_in(raw, rows.State, now_ms)
            return state if state and head and state.generation == head.generation else None

        prefix = self._prefix + _STATE_ROWS
        return await scan(self._ring, self._table, cursor, take, prefix=prefix, backward=True)

    async def message(self, state: rows.State) -> commands.Message | None:
        return await self.read(rows.body_row(state.number), commands.Message)


async def _messages(request: Browse, name: str, depth: Depth) -> Sheet:
    queue = _StoredQueue(request.ring, name)
    states, cursor = await queue.states(request.cursor)
    found = []
    for state in states:
        if message := await queue.message(state):
            cells = [
                cell(message.body, VIEW_PREVIEW_CHARS),
                *_state_cells(state),
                cell(message.group) or None,
            ]
            found.append(Row(cells, [name, f"message {state.number}"]))
    attributes = depth.description.settings.attributes
    facts = list(zip(_DEPTH, _depth_cells(depth), strict=True))
    facts.append(("Visibility timeout", f"{attributes['VisibilityTimeout']} s"))
    if "RedrivePolicy" in attributes:
        facts.append(("Redrive policy", attributes["RedrivePolicy"]))
    return Sheet(["Body", *_STATE, "Group"], found, facts, cursor=cursor)


def _state_cells(state: rows.State) -> tuple[str, str, str]:
    phase = state.phase.name.replace("_", " ").lower()
    return phase, str(state.receives), time_text(state.sent_ms)


async def _message(request: Browse, name: str) -> Sheet:
    queue, number = _StoredQueue(request.ring, name), request.path[1].removeprefix("message ")
    if not (number.isascii() and number.isdecimal() and len(number) < 20):
        raise request.not_found()
    head = await queue.read(rows.HEAD, rows.Head)
    state = await queue.read(rows.state_row(int(number)), rows.State)
    message = state and await queue.message(state)
    if not (head and state and message) or state.generation != head.generation:
        raise UnknownTable("this message has been deleted, or has moved to another queue")
    facts = {
        "Message id": message.id,
        **dict(zip(_STATE, _state_cells(state), strict=True)),
        "First received": time_text(state.first_received_ms) if state.first_received_ms else "",
        "Hidden until": time_text(state.until_ms)
        if state.phase is not rows.Phase.WAITING
        else "",
        "Size": size_text(message.size_bytes),
        "Sender": message.sender,
        "Group": message.group,
        "Deduplication id": message.deduplication_id,
        "Dead letter of": message.source,
        "Trace header": message.trace_header,
    }
    return Sheet(
        ["Attribute", "Type", "Value"],
        [
            Row([cell(key), cell(data_type), cell(value)])
            for key, (data_type, value) in message.attributes.items()
        ],
        [(label, cell(text)) for label, text in facts.items() if text],
        note="" if message.attributes else "The message has no attributes.",
        total=len(message.attributes),
        documents=[document("Body", message.body.encode())],
    )


async def browse_topics(_: AwsDoor, request: Browse) -> Sheet:
    request.require_some(Kind.SNS_TOPIC)
    if request.path:
        raise request.not_found()
    if request.ring.backend.table(AWS, TOPICS) is None:
        return Sheet(note="There are no topics yet. Create one with an AWS SDK.")
    documents, cursor = await _readable_topics(request)
    found = []
    for topic in documents:
        subscriptions = decode_topic(topic.content).subscriptions.values()
        queues = [each.endpoint.rpartition(":")[2] for each in subscriptions]
        found.append(Row([topic.name, str(len(queues)), cell(", ".join(queues))]))
    return Sheet(["Topic", "Subscriptions", "Queues"], found, cursor=cursor)


async def _readable_topics(request: Browse) -> tuple[list[Document], str]:
    """Return a page of the topics that the caller may read, and the next cursor.

    The cursor is a topic's name, so it too must be one that the caller may read.
    """
    found: list[Document] = []
    cursor: str | None = request.cursor[:300]
    while cursor is not None and len(found) <= VIEW_ROWS:
        page, cursor = await Collection(request.ring, TOPICS).page(cursor)
        found += (each for each in page if request.may_read(Kind.SNS_TOPIC.path(each.name)))
    return found[:VIEW_ROWS], found[VIEW_ROWS].name if found[VIEW_ROWS:] else ""
