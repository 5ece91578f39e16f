"""The fixture `anel_aws`: its faults, its stale reads and its clock, as boto3 sees them."""

from contextlib import closing

import pytest

from anel.errors import NotReady
from tests.kit import aws
from tests.kit.aws import refused

DAY_S = 86_400


@pytest.fixture
def db(anel_aws):
    with closing(aws.connect(anel_aws.url)) as client:
        yield client


@pytest.fixture
def table(db):
    return aws.create_table(db)


def item(p, **strings):
    return {name: {"S": text} for name, text in {"p": p, **strings}.items()}


def keys(items):
    return sorted(each["p"]["S"] for each in items)


def stored(db, table):
    return keys(db.scan(TableName=table, ConsistentRead=True)["Items"])


def expire_by(db, table, attribute):
    wanted = {"Enabled": True, "AttributeName": attribute}
    db.update_time_to_live(TableName=table, TimeToLiveSpecification=wanted)


def test_a_throttled_request_changes_nothing(anel_aws, db, table):
    other = aws.create_table(db)
    fault = anel_aws.fail("put_item", times=2, where={"TableName": table})
    db.put_item(TableName=other, Item=item("a"))
    for _ in range(2):
        with refused(code="ThrottlingException"):
            db.put_item(TableName=table, Item=item("a"))
    assert (stored(db, table), fault.met) == ([], 2)
    db.put_item(TableName=table, Item=item("a"))


def test_a_write_is_applied_but_answered_with_500(anel_aws, db, table):
    anel_aws.fail("PutItem", after=True)
    with refused(code="InternalServerError") as caught:
        db.put_item(TableName=table, Item=item("a"))
    assert caught.value.response["ResponseMetadata"]["HTTPStatusCode"] == 500
    assert stored(db, table) == ["a"]


def test_a_fault_of_any_service_lasts_until_it_is_healed(anel_aws, db):
    reasons = [{"Code": "TransactionConflict"}]
    code = "TransactionCanceledException"
    anel_aws.fail(error=code, times=None, fields={"CancellationReasons": reasons})
    with refused(code=code) as caught:
        db.transact_write_items(TransactItems=[])
    assert caught.value.response["CancellationReasons"] == reasons
    with closing(aws.connect(anel_aws.url, "sts")) as sts:
        with refused(code=code):
            sts.get_caller_identity()
        anel_aws.heal()
        assert sts.get_caller_identity()["Account"] == "000000000000"


def test_the_last_entries_of_a_batch_stay_unprocessed(anel_aws, db, table):
    puts = [{"PutRequest": {"Item": item(p)}} for p in "abc"]
    anel_aws.fail("BatchWriteItem", unprocessed=2, times=2)
    left = db.batch_write_item(RequestItems={table: puts})["UnprocessedItems"]
    assert (left, stored(db, table)) == ({table: puts[1:]}, ["a"])
    with refused(code="ThrottlingException"):
        db.batch_write_item(RequestItems=left)
    assert db.batch_write_item(RequestItems=left)["UnprocessedItems"] == {}

    anel_aws.fail("BatchGetItem", unprocessed=1)
    found = db.batch_get_item(RequestItems={table: {"Keys": [item(p) for p in "abc"]}})
    assert keys(found["Responses"][table]) == ["a", "b"]
    assert found["UnprocessedKeys"] == {table: {"Keys": [item("c")]}}


def test_what_makes_no_sense_is_refused(anel_aws):
    with pytest.raises(ValueError, match="times must be at least 1"):
        anel_aws.fail("PutItem", times=0)
    with pytest.raises(ValueError, match="PutItem has no unprocessed entries"):
        anel_aws.fail("PutItem", unprocessed=1)
    with pytest.raises(ValueError, match="excludes error"):
        anel_aws.fail("BatchGetItem", unprocessed=1, after=True)
    with pytest.raises(ValueError, match="time cannot go back"):
        anel_aws.advance(-1)


def test_a_misspelt_operation_is_warned_of(anel_aws):
    with pytest.warns(UserWarning, match="did you mean PutItem") as caught:
        anel_aws.fail("put_itme")
    assert caught[0].filename == __file__
    for name in ("get_records", "invoke", "list_objects_v2", "put_bucket_cors", "publish", "*"):
        anel_aws.fail(name)  # A warning would be an error here.


def test_eventually_consistent_reads_see_a_frozen_copy(anel_aws, db):
    indexes = [aws.index("by_g", "g", "p")]
    table = aws.create_table(db, types={"p": "S", "g": "S"}, GlobalSecondaryIndexes=indexes)
    aws.fill(db, table, [item(p, g="x") for p in "abc"])

    def by_index(**more):
        found = aws.all_items(
            db.query,
            TableName=table,
            IndexName="by_g",
            KeyConditionExpression="g = :g",
            ExpressionAttributeValues={":g": {"S": "x"}},
            **more,
        )
        return [each["p"]["S"] for each in found]

    with anel_aws.stale_reads():
        db.delete_item(TableName=table, Key=item("a"))
        db.put_item(TableName=table, Item=item("d", g="x"))
        assert db.get_item(TableName=table, Key=item("a"))["Item"] == item("a", g="x")
        assert "Item" not in db.get_item(TableName=table, Key=item("d"))
        assert keys(aws.all_items(db.scan, TableName=table, Limit=1)) == ["a", "b", "c"]
        assert by_index(Limit=2, ScanIndexForward=False) == ["c", "b", "a"]
        for is_consistent, expected in ((False, ["a"]), (True, ["d"])):
            wanted = {"Keys": [item("a"), item("d")], "ConsistentRead": is_consistent}
            found = db.batch_get_item(RequestItems={table: wanted})["Responses"][table]
            assert keys(found) == expected
        db.execute_statement(Statement=f"UPDATE {table} SET n = 1 WHERE p = 'd'")
        selected = db.execute_statement(Statement=f"SELECT * FROM {table}")["Items"]
        assert keys(selected) == ["a", "b", "c"]
        assert stored(db, table) == ["b", "c", "d"]
    assert by_index() == ["b", "c", "d"]


def test_items_expire_when_time_is_advanced(anel_aws, db, table):
    now = int(anel_aws.time())
    aws.fill(db, table, [item(p) | {"t": {"N": str(now + int(p) * DAY_S)}} for p in "135"])
    expire_by(db, table, "t")
    for expected in (["3", "5"], ["5"], []):
        anel_aws.advance(2 * DAY_S)
        anel_aws.heal()
        assert stored(db, table) == expected


def test_tokens_iterators_and_records_expire_when_time_is_advanced(anel_aws, db):
    enabled = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    table = aws.create_table(db, StreamSpecification=enabled)
    arn = db.describe_table(TableName=table)["Table"]["LatestStreamArn"]

    def put(p):
        puts = [{"Put": {"TableName": table, "Item": item(p)}}]
        db.transact_write_items(TransactItems=puts, ClientRequestToken="once")

    with closing(aws.connect(anel_aws.url, "dynamodbstreams")) as streams:
        (shard,) = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]

        def from_the_start():
            return streams.get_shard_iterator(
                StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
            )["ShardIterator"]

        put("a")
        with refused(code="IdempotentParameterMismatchException"):
            put("b")
        iterator = from_the_start()
        anel_aws.advance(3_600)
        put("b")
        with refused(code="ExpiredIteratorException"):
            streams.get_records(ShardIterator=iterator)
        anel_aws.advance(DAY_S - 1_800)
        records = streams.get_records(ShardIterator=from_the_start())["Records"]
        assert keys(record["dynamodb"]["Keys"] for record in records) == ["b"]


@pytest.mark.anel_aws(nodes=3)
def test_faults_and_time_work_while_nodes_die_and_are_cut_off(anel_aws, db, table):
    ring = anel_aws.ring
    expire_by(db, table, "t")
    expiry = {"t": {"N": str(int(anel_aws.time()) + DAY_S)}}
    aws.fill(db, table, [item("a"), item("b") | expiry])
    ring.partition({0, 1}, {2})
    anel_aws.advance(2 * DAY_S)
    ring.nodes[0].kill()
    with pytest.raises(NotReady, match="most nodes are down or cut off"):
        anel_aws.settle()
    anel_aws.heal()
    anel_aws.fail("ListTables")
    with refused(code="ThrottlingException"):
        db.list_tables()
    anel_aws.settle()
    assert stored(db, table) == ["a"]
