"""BatchGetItem and BatchWriteItem: independent programs, validated together and run concurrently.

Entries that fail come back as unprocessed, for the client to send again. If all of them fail, the
request fails, as at AWS. A write whose outcome is unknown fails the request too: "unprocessed"
would promise that it did not happen.
"""

from collections.abc import Sequence
from typing import NamedTuple

from anel.doors.aws.dynamodb import programs
from anel.doors.aws.dynamodb.capacity import Capacity, wants_capacity
from anel.doors.aws.dynamodb.context import Context, Operation
from anel.doors.aws.dynamodb.evaluator import Delete, ItemResult, Put, decode_result
from anel.doors.aws.dynamodb.expressions.documents import Projection
from anel.doors.aws.dynamodb.expressions.request import (
    PROJECTION,
    check_style,
    read_expressions,
)
from anel.doors.aws.dynamodb.operations import members
from anel.doors.aws.dynamodb.operations.items import collection_metrics, render
from anel.doors.aws.dynamodb.table import ItemTable
from anel.doors.aws.dynamodb.values import Item, parse_item, without_members
from anel.doors.aws.errors import NOT_APPLIED, ValidationError
from anel.doors.aws.shapes import Json, ListOf, MapOf, Structure
from anel.errors import AnelError, UnknownTable
from anel.limits import (
    AWS_BODY_BYTES_MAX,
    DYNAMODB_BATCH_READS_MAX,
    DYNAMODB_BATCH_WRITES_MAX,
)
from anel.programs.program import Program
from anel.security.permissions import Permission

# The table may have been made anew, and the batch cannot be run again if a part of it is done.
_UNPROCESSED = (*NOT_APPLIED, UnknownTable)


class _Entry(NamedTuple):
    """One read or write of a batch; `table_name` and `document` are as the client sent them."""

    table_name: str
    document: Json
    table: ItemTable
    program: Program


async def batch_get_item(context: Context, request: Json) -> Json:
    requested: dict[str, Json] = request["RequestItems"]
    _check_count(
        "BatchGetItem", [r["Keys"] for r in requested.values()], DYNAMODB_BATCH_READS_MAX
    )
    projections: dict[str, Projection | None] = {}
    for name, reads in requested.items():
        check_style(reads, [PROJECTION])
        projections[name] = read_expressions(reads).projection
    keys = [
        (name, key, parse_item(key)) for name in requested for key in requested[name]["Keys"]
    ]
    tables = {name: context.table(name, Permission.SELECT) for name in requested}
    entries = []
    for name, document, key in keys:
        table = tables[name]
        table.key.check_key(key)
        entries.append(_Entry(name, document, table, programs.read_program(table, key)))

    found: Json = {name: [] for name in requested}
    unprocessed: Json = {}
    capacities = {name: Capacity(table) for name, table in tables.items()}
    room_bytes = AWS_BODY_BYTES_MAX
    for entry, result in zip(entries, await _run(context, entries), strict=True):
        name = entry.table_name
        size_bytes = result.old.size_bytes if result and result.old else 0
        if result is None or size_bytes > room_bytes:
            again = unprocessed.setdefault(name, {**requested[name], "Keys": []})
            again["Keys"].append(entry.document)
            continue
        room_bytes -= size_bytes
        is_consistent = requested[name].get("ConsistentRead", False)
        capacities[name].add_read(size_bytes, is_consistent=is_consistent)
        if result.old is not None:
            found[name].append(render(result.old, projections[name]))
    return {
        "Responses": found,
        "UnprocessedKeys": unprocessed,
        **_consumed(request, capacities),
    }


async def batch_write_item(context: Context, request: Json) -> Json:
    requested: dict[str, list[Json]] = request["RequestItems"]
    _check_count("BatchWriteItem", list(requested.values()), DYNAMODB_BATCH_WRITES_MAX)
    writes = []
    for name, documents in requested.items():
        for document in documents:
            item, change = _parse_write(document)
            writes.append((name, document, item, change))
            await context.pause_after(change.item.size_bytes if isinstance(change, Put) else 0)
    tables = {name: context.table(name, Permission.MODIFY) for name in requested}
    counts_capacity = wants_capacity(request)
    entries = []
    for name, document, item, change in writes:
        table = tables[name]
        if isinstance(change, Put):
            table.key.check_key(
                {a.name: item[a.name] for a in table.key.attributes if a.name in item}
            )
            table.check_item(item)
        else:
            table.key.check_key(item)
        program = programs.write_program(table, item, change, returns_items=counts_capacity)
        entries.append(_Entry(name, document, table, program))

    unprocessed: Json = {}
    capacities = {name: Capacity(table) for name, table in tables.items()}
    for entry, result in zip(entries, await _run(context, entries), strict=True):
        if result is None:
            unprocessed.setdefault(entry.table_name, []).append(entry.document)
        elif counts_capacity:
            capacities[entry.table_name].add_write(result)
    metrics = collection_metrics(
        context, request, [(tables[name], item) for name, _, item, _ in writes]
    )
    return {"UnprocessedItems": unprocessed, **metrics, **_consumed(request, capacities)}


def _check_count(operation: str, lists: Sequence[Sequence[Json]], most: int) -> None:
    if sum(map(len, lists)) > most:
        raise ValidationError(f"Too many items requested for the {operation} call")


def _parse_write(write: Json) -> tuple[Item, Put | Delete]:
    if len(write) != 1:
        raise ValidationError(
            "Supplied AttributeValue has more than one datatypes set, must contain exactly one "
            "of the supported datatypes"  # AWS's message, although this is no attribute value.
        )
    if "DeleteRequest" in write:
        return parse_item(write["DeleteRequest"]["Key"]), Delete()
    item = parse_item(write["PutRequest"]["Item"])
    # Only keys are checked from here on, and a batch's lists and maps can take hundreds of MB.
    outline = {name: without_members(value) for name, value in item.items()}
    return outline, programs.put_of(item)


async def _run(context: Context, entries: Sequence[_Entry]) -> list[ItemResult | None]:
    """Return each entry's result, or None if it is unprocessed."""
    rows = {(entry.program.prefix, entry.program.suffixes): None for entry in entries}
    if len(rows) < len(entries):
        raise ValidationError("Provided list of item keys contains duplicates")
    answers = await context.ring.run_all(
        (entry.table.stored, entry.program) for entry in entries
    )
    errors = [answer for answer in answers if isinstance(answer, AnelError)]
    for error in errors:  # First, since another entry's error may say that nothing was done.
        if entries[0].program.writes and not isinstance(error, _UNPROCESSED):
            raise error
    if len(errors) == len(answers):
        raise errors[0]
    results = [
        decode_result(answer) if isinstance(answer, bytes) else None for answer in answers
    ]
    await context.relay.publish(
        (entry.program, result)
        for entry, result in zip(entries, results, strict=True)
        if result
    )
    return [None if result is None or result.is_throttled else result for result in results]


def _consumed(request: Json, capacities: dict[str, Capacity]) -> Json:
    if not wants_capacity(request):
        return {}
    return {
        "ConsumedCapacity": [each.report(request, name) for name, each in capacities.items()]
    }


_READS = Structure(
    {"Keys": ListOf(members.ITEM, 1, DYNAMODB_BATCH_READS_MAX), **members.READ_MEMBERS},
    required=("Keys",),
)
_WRITE = Structure(
    {
        "PutRequest": Structure({"Item": members.ITEM}, required=("Item",)),
        "DeleteRequest": Structure({"Key": members.ITEM}, required=("Key",)),
    }
)
_BATCH_GET = Structure(
    {
        "ReturnConsumedCapacity": members.RETURN_CAPACITY,
        "RequestItems": MapOf(members.TABLE, _READS, 1, DYNAMODB_BATCH_READS_MAX),
    },
    if_missing={"RequestItems": "The requestItems parameter is required for BatchGetItem"},
)
_BATCH_WRITE = Structure(
    {
        "ReturnConsumedCapacity": members.RETURN_CAPACITY,
        "ReturnItemCollectionMetrics": members.RETURN_METRICS,
        "RequestItems": MapOf(
            members.TABLE,
            ListOf(_WRITE, 1, DYNAMODB_BATCH_WRITES_MAX),
            1,
            DYNAMODB_BATCH_WRITES_MAX,
        ),
    },
    if_missing={"RequestItems": "The requestItems parameter is required for BatchWriteItem"},
)

OPERATIONS = {
    "BatchGetItem": Operation(_BATCH_GET, batch_get_item),
    "BatchWriteItem": Operation(_BATCH_WRITE, batch_write_item),
}
