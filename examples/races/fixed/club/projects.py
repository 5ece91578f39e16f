"""A user may have two projects."""

from uuid import uuid4

from boto3.dynamodb.conditions import Attr

LIMIT = 2


def create(table, user, title):
    try:
        table.update_item(
            Key={"user": user, "id": "quota"},
            UpdateExpression="ADD used :one",
            ConditionExpression=Attr("used").not_exists() | Attr("used").lt(LIMIT),
            ExpressionAttributeValues={":one": 1},
        )
    except table.meta.client.exceptions.ConditionalCheckFailedException:
        return False
    table.put_item(Item={"user": user, "id": uuid4().hex, "title": title})
    return True
