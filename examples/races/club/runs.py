"""Hands a run that is waiting to the workers."""


def start(table, queue, run):
    if table.get_item(Key={"id": run}, ConsistentRead=True)["Item"]["state"] == "waiting":
        queue.send_message(MessageBody=run)
        table.put_item(Item={"id": run, "state": "started"})
