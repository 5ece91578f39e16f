"""Three Lambda handlers. They name tables and topics, but no socket or port.

A record may come twice, so each effect is a put under a key that the order determines.
"""

import json
from collections.abc import Iterator
from functools import cache
from typing import Any

import boto3
from boto3.dynamodb.types import TypeDeserializer

PRICES = {"book": 30, "lamp": 45, "pen": 5}
GIFT = "pen"


@cache
def aws() -> tuple[Any, Any]:
    """Return the clients of DynamoDB and SNS, which a warm process keeps."""
    session = boto3.Session()
    return session.client("dynamodb"), session.client("sns")


def announce(event: dict[str, Any], context: Any) -> None:
    """Publish each new state of an order."""
    region, account = context.invoked_function_arn.split(":")[3:5]
    for record in event["Records"]:
        if image := record["dynamodb"].get("NewImage"):
            order = TypeDeserializer().deserialize({"M": image})
            message = json.dumps(order)
            aws()[1].publish(TopicArn=f"arn:aws:sns:{region}:{account}:orders", Message=message)
            print(f"order {order['id']} is {order['state']}")


def bill(event: dict[str, Any], context: Any) -> None:
    """Charge for an order. If it was wrong, the charge stays, and a refund makes up for it."""
    for order in _orders(event):
        if order["state"] == "placed":
            _record(order, "charge", sum(PRICES[item] for item in order["items"]))
        else:
            _record(order, "refund", PRICES[order["unwanted"]])


def ship(event: dict[str, Any], context: Any) -> None:
    """Send the parcel. It cannot be called back, so a wrong order gets a gift as an apology."""
    for order in _orders(event):
        if order["state"] == "placed":
            _record(order, "parcel", ", ".join(order["items"]))
        else:
            _record(order, "gift", GIFT)


def _orders(event: dict[str, Any]) -> Iterator[dict[str, Any]]:
    return (json.loads(record["body"]) for record in event["Records"])


def _record(order: dict[str, Any], action: str, what: object) -> None:
    item = {"id": order["id"], "action": action, "what": str(what)}
    aws()[0].put_item(TableName="actions", Item={k: {"S": text} for k, text in item.items()})
    print(f"order {order['id']}: {action} {what}")
