"""Query and Scan of a table through boto3."""

import operator
from decimal import Decimal

import pytest

from anel.doors.aws.dynamodb.operations import queries
from anel.storage import gaps
from tests.kit import aws
from tests.kit.aws import all_items, fill, pages, refused

SORTED = {
    "S": ["\x00", "a", "a\x00", "a\x00b", "ab", "b", "\uffff", "\U00010000"],
    "N": ["-100", "-9.5", "-0.001", "0", "0.1", "9", "10", "1" + "0" * 100],
    "B": [b"\x00", b"\x00\x00", b"\x00\xff", b"\x01", b"\x80", b"\xfe", b"\xff", b"\xff\xff"],
}
TESTS = {
    "=": operator.eq,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
HERE = {":p": {"S": "here"}}


@pytest.mark.parametrize("kind", SORTED)
def test_key_conditions_select_in_order_page_by_page_in_both_directions(db, kind):
    values = SORTED[kind]
    table = aws.create_table(db, types={"p": "S", "s": kind})
    fill(
        db, table, [{"p": {"S": p}, "s": {kind: v}} for p in ("here", "there") for v in values]
    )
    order = Decimal if kind == "N" else lambda value: value

    def check(condition, bounds, expected):
        for forward in (True, False):
            items = all_items(
                db.query,
                TableName=table,
                KeyConditionExpression=f"p = :p AND {condition}",
                ExpressionAttributeValues=HERE | {k: {kind: v} for k, v in bounds.items()},
                ScanIndexForward=forward,
                Limit=3,
            )
            assert [item["s"][kind] for item in items] == expected[:: 1 if forward else -1]

    for bound in (values[1], values[-1]):
        for name, test in TESTS.items():
            check(
                f"s {name} :v",
                {":v": bound},
                [v for v in values if test(order(v), order(bound))],
            )
    check("s BETWEEN :a AND :b", {":a": values[2], ":b": values[5]}, values[2:6])
    check(":v < s", {":v": values[5]}, values[6:])
    for prefix in () if kind == "N" else (values[0], values[2], values[-2]):
        check("begins_with(s, :v)", {":v": prefix}, [v for v in values if v.startswith(prefix)])


def test_limit_counts_the_items_looked_at_and_not_those_that_match(db, table):
    fill(db, table, [{"p": {"S": str(number)}} for number in range(7)])
    page = db.scan(TableName=table, Limit=2, FilterExpression="attribute_exists(x)")
    assert (page["Count"], page["ScannedCount"], "LastEvaluatedKey" in page) == (0, 2, True)


def test_segments_divide_a_table_and_skip_deleted_items(db, table):
    keys = [{"p": {"S": str(number)}} for number in range(200)]
    fill(db, table, keys)
    db.batch_write_item(
        RequestItems={table: [{"DeleteRequest": {"Key": k}} for k in keys[:25]]}
    )
    segments = [
        all_items(db.scan, TableName=table, Segment=number, TotalSegments=3, Limit=20)
        for number in range(3)
    ]
    assert all(segments)
    assert sorted(int(item["p"]["S"]) for part in segments for item in part) == [
        *range(25, 200)
    ]
    with refused("Please use ExclusiveStartKey with correct Segment"):
        db.scan(TableName=table, Segment=0, TotalSegments=3, ExclusiveStartKey=segments[1][0])
    assert db.scan(TableName=table, Select="COUNT")["Count"] == 175


def test_a_page_ends_after_one_mebibyte(db):
    table = aws.create_table(db, types={"p": "S", "s": "N"})
    large = {"p": {"S": "here"}, "v": {"S": "x" * 300_000}}
    fill(db, table, [large | {"s": {"N": str(number)}} for number in range(6)])
    found = pages(db.scan, TableName=table, ProjectionExpression="s")
    assert [page["Count"] for page in found] == [4, 2]


def test_the_paginator_follows_a_legacy_query(db):
    table = aws.create_table(db, types={"p": "S", "s": "N"})
    fill(db, table, [{"p": {"S": "here"}, "s": {"N": str(number)}} for number in range(5)])
    found = db.get_paginator("query").paginate(
        TableName=table,
        KeyConditions={
            "p": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "here"}]}
        },
        PaginationConfig={"PageSize": 2},
    )
    assert [page["Count"] for page in found] == [2, 2, 1]


def test_invalid_queries_are_refused_in_the_words_of_aws(db):
    table = aws.create_table(db, types={"p": "S", "s": "S"})
    elsewhere = {"p": {"S": "there"}, "s": {"S": "a"}}
    for condition, more, message in [
        ("s = :p", {}, "Query condition missed key schema element: p"),
        ("p = :p AND x = :p", {}, "Query condition missed key schema element: s"),
        ("p > :p", {}, "Query key condition not supported"),
        ("p = :p OR s = :p", {}, "Invalid operator used in KeyConditionExpression: OR"),
        ("p = :p AND p = :p", {}, "must only contain one condition per key"),
        ("p = :p", {"FilterExpression": "s = :p"}, "Primary key attribute: s"),
        ("p = :p", {"IndexName": "none"}, "The table does not have the specified index: none"),
        ("p = :p", {"ExclusiveStartKey": elsewhere}, "outside query boundaries"),
        ("p = :p", {"Select": "COUNT", "ProjectionExpression": "p"}, "only the Count"),
    ]:
        with refused(message):
            db.query(
                TableName=table,
                KeyConditionExpression=condition,
                ExpressionAttributeValues=HERE,
                **more,
            )


@pytest.mark.parametrize("kind", SORTED)
def test_a_page_ends_among_many_deleted_items_and_the_next_goes_on(db, monkeypatch, kind):
    monkeypatch.setattr(queries, "DYNAMODB_SKIPPED_ROWS_MAX", 3)
    table = aws.create_table(db, types={"p": kind, "s": kind})
    keys = [{"p": {kind: SORTED[kind][1]}, "s": {kind: value}} for value in SORTED[kind]]
    fill(db, table, keys)
    db.batch_write_item(RequestItems={table: [{"DeleteRequest": {"Key": k}} for k in keys[:7]]})
    found = pages(db.scan, TableName=table)
    assert [page.get("LastEvaluatedKey") for page in found] == [keys[2], keys[5], None]
    assert [page["Items"] for page in found] == [[], [], keys[7:]]


@pytest.mark.parametrize("forward", [True, False])
def test_a_query_seeks_past_deleted_items_that_an_earlier_one_has_read(
    db, monkeypatch, forward
):
    monkeypatch.setattr(gaps, "GAP_ROWS_MIN", 2)
    table = aws.create_table(db, types={"p": "N", "s": "N"})
    keys = [{"p": {"N": "0"}, "s": {"N": str(number)}} for number in range(27)]
    fill(db, table, keys)
    db.batch_write_item(
        RequestItems={table: [{"DeleteRequest": {"Key": k}} for k in keys[1:-1]]}
    )
    db.delete_item(TableName=table, Key=keys[0 if forward else -1])
    read, read_item = [], queries.read_item
    monkeypatch.setattr(queries, "read_item", lambda raw: read.append(raw) or read_item(raw))

    def rows_read():
        read.clear()
        found = db.query(
            TableName=table,
            KeyConditionExpression="p = :p",
            ExpressionAttributeValues={":p": {"N": "0"}},
            ScanIndexForward=forward,
            Limit=2,
        )
        assert found["Items"] == [keys[-1 if forward else 0]]
        return len(read)

    assert rows_read() == len(keys)
    # A replica that stands in for a slow one must first learn the gap too.
    assert any(rows_read() == 2 for _ in range(20))
