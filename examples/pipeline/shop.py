"""The shop's bucket, tables, topic and queues, and what its customers do: upload and complain."""

from typing import Any


class Shop:
    """Creates everything through a boto3 session."""

    def __init__(self, session: Any) -> None:
        dynamodb = session.resource("dynamodb")
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        self._orders = _create_table(dynamodb, "orders", ["id"], StreamSpecification=stream)
        self._actions = _create_table(dynamodb, "actions", ["id", "action"])
        topic = session.resource("sns").create_topic(Name="orders")
        for name in ("billing", "shipping"):
            queue = session.resource("sqs").create_queue(QueueName=name)
            topic.subscribe(
                Protocol="sqs",
                Endpoint=queue.attributes["QueueArn"],
                Attributes={"RawMessageDelivery": "true"},
            )
        self._inbox = session.resource("s3").create_bucket(Bucket="inbox")
        accept = session.client("lambda").get_function(FunctionName="accept")["Configuration"]
        rule = {
            "LambdaFunctionArn": accept["FunctionArn"],
            "Events": ["s3:ObjectCreated:*"],
            "Filter": {"Key": {"FilterRules": [{"Name": "suffix", "Value": ".txt"}]}},
        }
        self._inbox.Notification().put(
            NotificationConfiguration={"LambdaFunctionConfigurations": [rule]}
        )

    def place(self, order: str, items: list[str]) -> None:
        self._inbox.put_object(Key=f"{order}.txt", Body="\n".join(items).encode())

    def complain(self, order: str, unwanted: str) -> None:
        """Report an item that the customer did not mean to buy."""
        self._orders.update_item(
            Key={"id": order},
            UpdateExpression="SET #state = :wrong, unwanted = :item",
            ExpressionAttributeNames={"#state": "state"},
            ExpressionAttributeValues={":wrong": "wrong", ":item": unwanted},
        )

    def actions(self, order: str) -> dict[str, str]:
        """Return what the functions have done about an order."""
        query = self._actions.meta.client.get_paginator("query")
        pages = query.paginate(
            TableName=self._actions.name,
            KeyConditionExpression="id = :id",
            ExpressionAttributeValues={":id": order},
            ConsistentRead=True,
        )
        return {item["action"]: item["what"] for page in pages for item in page["Items"]}


def _create_table(dynamodb: Any, name: str, key: list[str], **more: object) -> Any:
    return dynamodb.create_table(
        TableName=name,
        KeySchema=[
            {"AttributeName": attribute, "KeyType": kind}
            for attribute, kind in zip(key, ("HASH", "RANGE"), strict=False)
        ],
        AttributeDefinitions=[{"AttributeName": each, "AttributeType": "S"} for each in key],
        BillingMode="PAY_PER_REQUEST",
        **more,
    )
