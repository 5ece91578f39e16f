"""A user may have two projects."""

from uuid import uuid4

from boto3.dynamodb.conditions import Key

LIMIT = 2


def create(table, user, title):
    owned = table.query(KeyConditionExpression=Key("user").eq(user), ConsistentRead=True)
    if owned["Count"] >= LIMIT:
        return False
    table.put_item(Item={"user": user, "id": uuid4().hex, "title": title})
    return True
