"""DynamoDB's faults: unprocessed entries, short pages, stale reads and conflicts."""

import re
from collections import deque
from functools import partial
from typing import NamedTuple

from anel.doors.aws.dynamodb.service import DynamoDb
from anel.doors.aws.errors import AwsError
from anel.doors.aws.shapes import Json
from anel.doors.kit.ring import Ring
from anel.testing.explore.taps.aws_call import AwsCall
from anel.testing.explore.trial import INJECTED, Effect, Request, Trial
from anel.testing.faults.dynamodb import (
    Snapshot,
    may_be_stale,
    run_in_part,
    run_stale,
    take_snapshot,
)

STALE_WRITES_MAX = 16  # How many of the latest writes a stale read may miss.
STALE_ROWS_MAX = 1_000  # Tables are copied before each write, so larger ones are never stale.

_ITEM_WRITES = ("PutItem", "UpdateItem", "DeleteItem")
_PLAIN_WRITES = (*_ITEM_WRITES, "BatchWriteItem")
_WRITES = (*_PLAIN_WRITES, "TransactWriteItems")
_READS = ("GetItem", "BatchGetItem", "Query", "Scan", "TransactGetItems")
_STATEMENTS = ("ExecuteStatement", "BatchExecuteStatement", "ExecuteTransaction")
_TABLE = re.compile(r'\b(?:FROM|INTO|UPDATE)\s+"?([\w-]+)', re.IGNORECASE)

_APPLIED_TWICE = (
    "The request may run twice. Give it an id, and add a condition on that id or use "
    "TransactWriteItems, whose token makes it idempotent. When a condition fails, check whether "
    "your own first try is the cause."
)
_OWN_WRITE = (
    "The request may run twice, and then its condition fails because of its own first try. Store "
    "an id of the request in the item, and check for it when the condition fails."
)
_OLD_VALUES = (
    "The request may run twice, and then the old values that it returns are those after its first "
    "try. Do not decide by them alone."
)
_SAME_TOKEN = (
    "The transaction may have been applied. Repeat it only with the same ClientRequestToken, or "
    "check whether a failed condition comes from your own first try."
)
_UNPROCESSED = Effect(
    "partial",
    "leaves its last entry unprocessed",
    "The call succeeds although entries are left over: send UnprocessedItems or UnprocessedKeys "
    "again until they are empty.",
)
_PAGES = "Go on from LastEvaluatedKey until there is none."
_SHORT = Effect(
    "short", "returns one item and a LastEvaluatedKey, as at the end of a page", _PAGES
)
_EMPTY = Effect("empty", "returns no item but a LastEvaluatedKey, as a filter may", _PAGES)
_CONFLICT = Effect(
    "conflicted",
    "is cancelled by a conflict with another transaction",
    "Look at CancellationReasons: only ConditionalCheckFailed means that a condition has failed, "
    "and after TransactionConflict you can try again.",
    (INJECTED,),
)
_CANCELLED = _CONFLICT._replace(
    kind="cancelled",
    text="is cancelled because an item is throttled",
    advice="Look at CancellationReasons: only ConditionalCheckFailed means that a condition has "
    "failed. The client does not retry after ThrottlingError, but you can.",
)
_ITEM_IN_USE = Effect(
    "conflicted",
    "is refused because a transaction is using its item",
    "boto3 does not retry after TransactionConflictException. Try again, or pass the error on.",
    (INJECTED,),
)
_FEW_TABLES = Effect(
    "short",
    "returns one name and a LastEvaluatedTableName",
    "Use a paginator, or go on until the answer has no LastEvaluatedTableName.",
)
_FEW_ROWS = _SHORT._replace(
    text="reads one item and returns a NextToken, as at the end of a page",
    advice="Go on with NextToken until there is none.",
)
_ITERATORS = "Go on with NextShardIterator for as long as there is one."
_FEW_RECORDS = Effect("short", "returns only its first record", _ITERATORS)
_NO_RECORDS = Effect("empty", "returns no record although the shard has some", _ITERATORS)


class _Before(NamedTuple):
    """The rows of all tables before a write."""

    write: Request
    rows: Snapshot


def _history() -> deque[_Before]:
    return deque(maxlen=STALE_WRITES_MAX)


async def serve(call: AwsCall) -> Json:
    if call.operation == "ListTables":
        return await _list_tables(call)
    statements = _statements(call.parameters) if call.operation in _STATEMENTS else []
    if call.operation not in (*_WRITES, *_READS) and not statements:
        return await call.run()
    request = call.note(_table(call.parameters, statements))
    is_select = [each.lstrip().upper().startswith("SELECT") for each in statements]
    if call.operation in _WRITES or not all(is_select):
        await _remember(call, request)
        is_plain = call.operation in _PLAIN_WRITES and not _has_condition(call.parameters)
        run = partial(_run, call, request)
        return await call.write(request, run, _advice(call), is_plain=is_plain)
    call.admit(request)
    answer = await _run(call, request)
    if request.is_from_test or request.effect:
        return answer
    return await _first_page(call, request, answer) or await _stale(call, request, answer)


async def serve_stream(call: AwsCall) -> Json:
    answer = await call.run()
    if call.operation != "GetRecords" or not answer["Records"]:
        return answer
    request = call.note("")
    call.admit(request)
    effect = request.meets(_NO_RECORDS, *[_FEW_RECORDS][: len(answer["Records"]) - 1])
    if effect is _NO_RECORDS:
        return {"Records": [], "NextShardIterator": call.parameters["ShardIterator"]}
    return await call.run(Limit=1) if effect else answer


async def _list_tables(call: AwsCall) -> Json:
    request = call.note("")
    call.admit(request)
    answer = await call.run()
    is_short = len(answer["TableNames"]) > 1 and request.meets(_FEW_TABLES)
    return await call.run(Limit=1) if is_short else answer


def _advice(call: AwsCall) -> str:
    """Return the advice for a write that may be applied twice."""
    if "Transact" in call.operation:
        return _SAME_TOKEN
    if call.operation in ("PutItem", "DeleteItem"):
        if _has_condition(call.parameters):
            return _OWN_WRITE
        if call.parameters.get("ReturnValues") == "ALL_OLD":
            return _OLD_VALUES
    return _APPLIED_TWICE


def _has_condition(parameters: Json) -> bool:
    return "ConditionExpression" in parameters or "Expected" in parameters


def _offer_conflicts(trial: Trial, request: Request) -> None:
    """Let plain writes conflict, but only on a table on which the application has transactions."""
    same = [each for each in trial.requests if each.target == request.target]
    if any("Transact" in each.operation and not each.is_from_test for each in same):
        for each in same:
            if each.operation in _ITEM_WRITES:
                each.allow(_ITEM_IN_USE)


async def _run(call: AwsCall, request: Request) -> Json:
    """Run a request, unless it conflicts, is cancelled or is only partly processed."""
    entries = len(_entries(call.parameters))
    if "Transact" in call.operation or call.operation in _ITEM_WRITES:
        _offer_conflicts(call.trial, request)
    if call.operation in _ITEM_WRITES and request.is_planned(_ITEM_IN_USE):
        request.meets(_ITEM_IN_USE)
        raise AwsError("TransactionConflictException", INJECTED)
    if "Transact" in call.operation and entries and request.meets(_CONFLICT, _CANCELLED):
        code = "TransactionConflict" if request.effect is _CONFLICT else "ThrottlingError"
        reasons = [{"Code": code, "Message": INJECTED}, *[{"Code": "None"}] * (entries - 1)]
        codes = ", ".join(reason["Code"] for reason in reasons)
        message = f"Transaction cancelled [{codes}]. {INJECTED}"
        raise AwsError("TransactionCanceledException", message, CancellationReasons=reasons)
    if call.operation.startswith("Batch") and entries > 1 and request.meets(_UNPROCESSED):
        return await run_in_part(call, 1)
    return await call.run()


async def _first_page(call: AwsCall, request: Request, answer: Json) -> Json | None:
    """Return a page cut off after one scanned item if that fault is planned, else None."""
    if call.operation == "ExecuteStatement" and len(answer["Items"]) > 1:
        if not request.meets(_FEW_ROWS):
            return None
        page = await call.run(Limit=1)
        request.cursor = page.get("NextToken")
        return page
    if call.operation not in ("Query", "Scan") or answer["ScannedCount"] < 2:
        return None
    page = await call.run(DynamoDb(Ring(call.backend)), Limit=1)
    if page["Count"] < answer["Count"] and request.meets(_SHORT if page["Count"] else _EMPTY):
        request.cursor = page.get("LastEvaluatedKey")
        return page
    return None


async def _stale(call: AwsCall, request: Request, answer: Json) -> Json:
    """Return the answer, or a stale one if that fault is planned for this request.

    The stale answer is the one from before the last write that changed it.
    """
    if not may_be_stale(call):
        return answer
    for write, snapshot in reversed(list(call.trial.state(_history))):
        stale = await run_stale(call, snapshot)
        if stale != answer:
            place = f" at {write.origin.line}" if write.origin and write.origin.line else ""
            effect = Effect(
                "stale",
                f"misses the {write.operation}{place}",
                "Reads are eventually consistent by default. Use ConsistentRead=True or the "
                "values that the write returns; a global secondary index always lags.",
            )
            if not request.meets(effect):
                return answer
            request.missed = write
            return stale
    return answer


async def _remember(call: AwsCall, write: Request) -> None:
    """Snapshot all rows before a write, for later stale reads.

    Writes by the test's own code count as fully replicated, so they clear the snapshots.
    """
    history, plan = call.trial.state(_history), call.trial.plan
    is_needed = not plan or write.planned or any(fault.kind == "stale" for fault in plan)
    if not (is_needed or write.is_from_test):
        return  # This run only tries another fault, and copying would slow it down.
    rows = None if write.is_from_test else await take_snapshot(call.backend, STALE_ROWS_MAX)
    if rows is None or len(rows) > STALE_ROWS_MAX:
        history.clear()
    else:
        history.append(_Before(write, rows))


def _entries(parameters: Json) -> list[Json]:
    """Return the parts of a batch or a transaction, which has not been validated yet."""
    lists = [
        parameters.get(name) for name in ("TransactItems", "TransactStatements", "Statements")
    ]
    if isinstance(tables := parameters.get("RequestItems"), dict):
        lists += [
            each.get("Keys") if isinstance(each, dict) else each for each in tables.values()
        ]
    return [e for each in lists if isinstance(each, list) for e in each if isinstance(e, dict)]


def _statements(parameters: Json) -> list[str]:
    parts = [parameters, *_entries(parameters)]
    return [text for part in parts if isinstance(text := part.get("Statement"), str)]


def _table(parameters: Json, statements: list[str]) -> str:
    """Return the first table that a request names."""
    if statements:
        return found[1] if (found := _TABLE.search(statements[0])) else ""
    if isinstance(tables := parameters.get("RequestItems"), dict):
        return str(next(iter(tables), ""))
    parts = [parameters, *(part for entry in _entries(parameters) for part in entry.values())]
    names = (
        part["TableName"] for part in parts if isinstance(part, dict) and "TableName" in part
    )
    return str(next(names, "")).rpartition("/")[2]
