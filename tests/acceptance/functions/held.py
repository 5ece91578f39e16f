"""A handler that holds its event until the sample `function-events` releases it."""

import json
import os
import time
from http.client import HTTPException
from urllib.request import Request, urlopen

_PAUSE_S, _PAUSE_S_MAX = 0.02, 0.5  # Ever longer, since most calls wait for a whole operation.


def handler(event, context):
    """Note in the sample's item that the event has run, once its round is over."""
    update = {
        "TableName": "promised.events",
        "Key": {"p": {"S": "events"}},
        "ConditionExpression": "current_round > :round",
        "UpdateExpression": "DELETE waiting :id ADD handled :text",
        "ExpressionAttributeValues": {
            ":round": {"N": event["round"]},
            ":id": {"SS": [context.aws_request_id]},
            ":text": {"SS": [event["text"]]},
        },
    }
    headers = {
        "Authorization": "dummy",  # These rings need no passwords, so no signature is checked.
        "Content-Type": "application/x-amz-json-1.0",
        "X-Amz-Target": "DynamoDB_20120810.UpdateItem",
    }
    request = Request(os.environ["AWS_ENDPOINT_URL"], json.dumps(update).encode(), headers)
    pause_s = _PAUSE_S
    while True:  # Until `timeout_s`.
        try:
            with urlopen(request):
                return
        except OSError, HTTPException:  # It is still held, or the ring has no quorum.
            time.sleep(pause_s)
            pause_s = min(pause_s * 1.5, _PAUSE_S_MAX)
