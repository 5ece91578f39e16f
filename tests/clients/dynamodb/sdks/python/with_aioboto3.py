"""Keeps orders through aioboto3's resource and client. Arguments: endpoint, table.json."""

import asyncio
import json
import sys
from decimal import Decimal
from pathlib import Path

import aioboto3
from boto3.dynamodb.conditions import Attr, Key
from botocore.exceptions import ClientError

NAME = "aioboto3"


def key(number):
    return {"customer": "ana", "id": number}


async def refusal(call):
    try:
        await call
    except ClientError as error:
        return error
    raise AssertionError("the request was accepted")


async def keep_orders(db, definition):
    client = db.meta.client
    table = await db.create_table(TableName=NAME, **definition)
    await table.wait_until_exists()
    assert await table.table_status == "ACTIVE"
    print("table")

    order = key(0) | {
        "price": Decimal("9.5"),
        "tags": {"a", "b"},
        "box": {"l": [b"\xff", None]},
    }
    await table.put_item(Item=order)
    add = {"UpdateExpression": "ADD price :n", "ExpressionAttributeValues": {":n": 1}}
    await asyncio.gather(*(table.update_item(Key=key(0), **add) for _ in range(20)))
    assert (await table.get_item(Key=key(0)))["Item"] == order | {"price": Decimal("29.5")}
    print("items")

    error = await refusal(
        table.put_item(Item=key(0), ConditionExpression=Attr("id").not_exists())
    )
    assert isinstance(error, client.exceptions.ConditionalCheckFailedException)
    print("condition")

    async with table.batch_writer() as batch:
        for number in range(1, 31):
            await batch.put_item(Item=key(number) | {"stage": "open" if number % 2 else "paid"})
    found = await db.batch_get_item(RequestItems={NAME: {"Keys": [key(1), key(30), key(99)]}})
    assert sorted(item["id"] for item in found["Responses"][NAME]) == [1, 30]
    print("batch")

    pages = client.get_paginator("scan").paginate(TableName=NAME, Limit=10)
    assert [page["Count"] async for page in pages] == [10, 10, 10, 1]
    print("pages")

    paid = await table.query(
        IndexName="by_stage",
        KeyConditionExpression=Key("stage").eq("paid") & Key("id").lt(7),
        ScanIndexForward=False,
    )
    assert [item["id"] for item in paid["Items"]] == [6, 4, 2]
    print("index")

    absent = "attribute_not_exists(id)"
    actions = [
        {"Delete": {"TableName": NAME, "Key": key(1)}},
        {"Put": {"TableName": NAME, "Item": key(31), "ConditionExpression": absent}},
    ]
    await client.transact_write_items(TransactItems=actions)
    assert "Item" not in await table.get_item(Key=key(1))
    error = await refusal(client.transact_write_items(TransactItems=actions))
    reasons = [reason["Code"] for reason in error.response["CancellationReasons"]]
    assert reasons == ["None", "ConditionalCheckFailed"]
    print("transaction")

    await table.delete()
    await table.wait_until_not_exists()
    print("deletion")


async def main(url, definition):
    async with aioboto3.Session().resource("dynamodb", endpoint_url=url) as db:
        await keep_orders(db, definition)


asyncio.run(main(sys.argv[1], json.loads(Path(sys.argv[2]).read_text())))
