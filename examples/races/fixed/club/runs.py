"""Hands a run that is waiting to the workers."""

from boto3.dynamodb.conditions import Attr


def start(table, queue, run):
    is_waiting = Attr("state").eq("waiting")
    try:
        table.put_item(Item={"id": run, "state": "started"}, ConditionExpression=is_waiting)
    except table.meta.client.exceptions.ConditionalCheckFailedException:
        return
    queue.send_message(MessageBody=run)
