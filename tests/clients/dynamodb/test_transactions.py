"""TransactWriteItems and TransactGetItems through boto3."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random

import pytest

from tests.kit import aws
from tests.kit.aws import refused

CANCELED = "TransactionCanceledException"


def key(name):
    return {"p": {"S": name}}


def add(table, name, amount, **more):
    values = {"ExpressionAttributeValues": {":n": {"N": str(amount)}}}
    update = {"TableName": table, "Key": key(name), "UpdateExpression": "ADD n :n"}
    return {"Update": update | values | more}


def put(table, name, **more):
    return {"Put": {"TableName": table, "Item": key(name), **more}}


def check(table, name, condition, **more):
    action = {"TableName": table, "Key": key(name), "ConditionExpression": condition}
    return {"ConditionCheck": action | more}


def numbers(db, table, names):
    gets = [{"Get": {"TableName": table, "Key": key(name)}} for name in names]
    responses = db.transact_get_items(TransactItems=gets)["Responses"]
    return [int(each["Item"]["n"]["N"]) if each else None for each in responses]


def test_all_kinds_of_action_apply_together_across_tables(db, other_db, table):
    second = aws.create_table(db)
    db.put_item(TableName=table, Item=key("old"))
    db.transact_write_items(
        TransactItems=[
            put(second, "new"),
            add(table, "counted", 5),
            {"Delete": {"TableName": table, "Key": key("old")}},
            check(second, "absent", "attribute_not_exists(p)"),
        ]
    )
    assert other_db.scan(TableName=second)["Items"] == [key("new")]
    assert other_db.scan(TableName=table)["Items"] == [{**key("counted"), "n": {"N": "5"}}]
    assert numbers(other_db, table, ["old", "counted"]) == [None, 5]


def test_a_cancellation_gives_each_items_reason_in_order_and_writes_nothing(db, table):
    db.put_item(TableName=table, Item={**key("there"), "n": {"S": "text"}})
    db.put_item(TableName=table, Item=key("shown"))
    shows = {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    items = [
        put(table, "new"),
        check(table, "shown", "attribute_not_exists(p)", **shows),
        add(table, "there", 1),
    ]
    with refused("[None, ConditionalCheckFailed, ValidationError]", CANCELED) as caught:
        db.transact_write_items(TransactItems=items)
    reasons = caught.value.response["CancellationReasons"]
    assert reasons[0] == {"Code": "None"}
    assert reasons[1]["Item"] == key("shown")
    assert "incorrect data type" in reasons[2]["Message"]
    assert "Item" not in db.get_item(TableName=table, Key=key("new"))


def test_a_token_applies_its_request_once_and_refuses_another(db, other_db, table):
    request = {"TransactItems": [add(table, "a", 1)], "ClientRequestToken": f"{table}-once"}
    db.transact_write_items(**request)
    other_db.transact_write_items(**request)
    with refused(code="IdempotentParameterMismatchException"):
        db.transact_write_items(**request | {"TransactItems": [add(table, "b", 1)]})
    assert numbers(db, table, "ab") == [1, None]


def test_a_try_that_arrives_after_its_cancelled_retry_does_not_commit(url, db, table):
    def send(try_number):
        def name_the_try(request, **_):
            request.headers["amz-sdk-invocation-id"] = "one-call"
            request.headers["amz-sdk-request"] = f"attempt={try_number}; max=3"

        with closing(aws.connect(url)) as client:
            client.meta.events.register("before-send", name_the_try)
            items = [add(table, "a", 1), check(table, "gate", "attribute_exists(p)")]
            client.transact_write_items(TransactItems=items, ClientRequestToken=f"{table}-late")

    with refused(code=CANCELED):
        send(2)
    db.put_item(TableName=table, Item=key("gate"))
    with refused(code="TransactionInProgressException"):
        send(1)
    assert numbers(db, table, "a") == [None]


@pytest.mark.parametrize(
    ("items", "message", "code"),
    [
        (lambda t: [], "length greater than or equal to 1", "ValidationException"),
        (
            lambda t: [put(t, str(n)) for n in range(101)],
            "or equal to 100",
            "ValidationException",
        ),
        (lambda t: [put(t, "a"), add(t, "a", 1)], "multiple operations", "ValidationException"),
        (
            lambda t: [put(t, "a") | add(t, "b", 1)],
            "only contain one of",
            "ValidationException",
        ),
        (lambda t: [put(t, "a"), put("absent", "a")], "not found", "ResourceNotFoundException"),
        (lambda t: [put(t, "a"), put(t, "", Item={"q": {"S": "q"}})], "[None, Valid", CANCELED),
        (
            lambda t: [
                put(t, "", Item={**key(c), "v": {"S": "x" * 400_000}}) for c in "abcdefghijk"
            ],
            "larger than 4 MB",
            "ValidationException",
        ),
    ],
)
def test_a_bad_transaction_is_refused_whole(db, table, items, message, code):
    with refused(message, code):
        db.transact_write_items(TransactItems=items(table))
    assert db.scan(TableName=table)["Count"] == 0


def test_a_hundred_items_cost_twice_their_units(db, table):
    items = [add(table, str(number), number) for number in range(100)]
    answer = db.transact_write_items(TransactItems=items, ReturnConsumedCapacity="TOTAL")
    assert answer["ConsumedCapacity"] == [
        {"TableName": table, "CapacityUnits": 200.0, "WriteCapacityUnits": 200.0}
    ]
    assert numbers(db, table, map(str, range(100))) == list(range(100))


def test_transactions_on_other_items_of_one_partition_do_not_cancel_each_other(db, other_db):
    table = aws.create_table(db, types={"p": "S", "s": "N"})

    def write(number):
        items = [{**key("one"), "s": {"N": str(2 * number + each)}} for each in range(2)]
        puts = [{"Put": {"TableName": table, "Item": item}} for item in items]
        (db, other_db)[number % 2].transact_write_items(TransactItems=puts)

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(write, range(30)))
    assert db.scan(TableName=table)["Count"] == 60


def test_concurrent_transfers_keep_the_sum_in_every_read(db, other_db, table):
    accounts = "abcd"
    db.transact_write_items(TransactItems=[add(table, name, 100) for name in accounts])

    def transfer_and_audit(seed):
        client, (source, target) = (db, other_db)[seed % 2], Random(seed).sample(accounts, 2)
        client.transact_write_items(
            TransactItems=[add(table, source, -7), add(table, target, 7)]
        )
        return sum(numbers(client, table, accounts))

    with ThreadPoolExecutor(6) as pool:
        assert set(pool.map(transfer_and_audit, range(40))) == {400}
