"""The load generator's SQS: each connection sends, receives and deletes, so no queue grows."""

import json
from collections.abc import Iterator
from itertools import repeat
from time import perf_counter
from typing import Any

from bench.dynamodb_load import HttpGenerator, request
from bench.load import Connection, Workload

API = "AmazonSQS"
BATCH_MESSAGES = 10


def encoded(operation: str, parameters: dict[str, Any]) -> bytes:
    return request(operation.encode(), json.dumps(parameters).encode(), API)


class SqsGenerator(HttpGenerator):
    """Counts requests. The workload's `table` is a queue's URL, and `elements` a batch's size."""

    def __init__(self, workload: Workload) -> None:
        self._queue = {"QueueUrl": workload.table}
        self._next: dict[Connection, bytes] = {}
        super().__init__(workload)
        wanted = {"MaxNumberOfMessages": workload.elements, "VisibilityTimeout": 600}
        self._receive = encoded("ReceiveMessage", self._queue | wanted)

    def talk(self) -> tuple[Iterator[bytes], bytes]:
        workload = self.workload
        message = {"MessageBody": workload.value.decode()}
        if workload.operation == "FILL":
            batch = self._request("SendMessage", [message] * BATCH_MESSAGES)
            return repeat(batch, workload.keys // BATCH_MESSAGES), b""
        return repeat(self._request("SendMessage", [message] * workload.elements)), b""

    def _request(self, operation: str, entries: list[dict[str, str]]) -> bytes:
        if len(entries) == 1:
            return encoded(operation, self._queue | entries[0])
        numbered = [{"Id": str(number), **entry} for number, entry in enumerate(entries)]
        return encoded(f"{operation}Batch", {**self._queue, "Entries": numbered})

    def send(self, connection: Connection) -> bool:
        if connection not in self._next:
            return super().send(connection)
        connection.sent_at = perf_counter()
        connection.socket.sendall(self._next.pop(connection))
        return True

    def is_right(self, connection: Connection, body: bytes) -> bool:
        response = json.loads(body or b"{}")
        if messages := response.get("Messages"):
            receipts = [{"ReceiptHandle": each["ReceiptHandle"]} for each in messages]
            self._next[connection] = self._request("DeleteMessage", receipts)
            return len(messages) == self.workload.elements
        if b"MD5OfMessageBody" in body and self.workload.operation != "FILL":
            self._next[connection] = self._receive
        return not response.get("Failed")
