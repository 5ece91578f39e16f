"""How long it takes from sending a write to the call of a warm function."""

import argparse
import os
import select
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median, quantiles
from typing import Any

from bench import sqs_load
from bench.dynamodb_load import call, create
from bench.servers import Server, ring

WARMING = 20  # Writes; every node that takes a part has a warm process after them.
WRITES = 200
PAUSE_S = 0.02  # So that each write meets an idle poller.
TIMEOUT_S = 60

SETTINGS = """
[functions.stream]
handler = "app.handler"
source = "dynamodb:bench"

[functions.queue]
handler = "app.handler"
source = "sqs:bench"
"""
APP = """
import os, time
calls = os.open("calls", os.O_WRONLY)

def handler(event, context):
    os.write(calls, time.monotonic_ns().to_bytes(8, "big"))
"""


def functions(folder: Path, _: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure a stream and a queue, on one node and on three; writes go to each node in turn."""
    (folder / "functions.toml").write_text(SETTINGS)
    (folder / "app.py").write_text(APP)
    os.mkfifo(folder / "calls")
    with open(folder / "calls", "r+b", buffering=0) as calls:
        for nodes in (1, 3):
            options = ["--functions", str(folder / "functions.toml")]
            with ring(folder, nodes, replication=nodes, options=options) as server:
                for source, write in _writers(server).items():
                    times_ms = [
                        _delay_ms(write, n, calls.fileno()) for n in range(WARMING + WRITES)
                    ]
                    yield {
                        "source": source,
                        "copies": nodes,
                        "p50_ms": median(times_ms[WARMING:]),
                        "p99_ms": quantiles(times_ms[WARMING:], n=100)[-1],
                    }


def _writers(server: Server) -> dict[str, Callable[[int], None]]:
    first = server.aws[0]
    create(first, "bench")
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    call(first, "UpdateTable", {"TableName": "bench", "StreamSpecification": stream})
    call(first, "CreateQueue", {"QueueName": "bench"}, sqs_load.API)

    def put(number: int) -> None:
        request = {"TableName": "bench", "Item": {"k": {"S": str(number)}}}
        call(server.aws[number % len(server.aws)], "PutItem", request)

    def send(number: int) -> None:
        request = {"QueueUrl": "bench", "MessageBody": str(number)}
        call(server.aws[number % len(server.aws)], "SendMessage", request, sqs_load.API)

    return {"stream": put, "queue": send}


def _delay_ms(write: Callable[[int], None], number: int, calls: int) -> float:
    time.sleep(PAUSE_S)
    sent_ns = time.monotonic_ns()
    write(number)
    while select.select([calls], [], [], TIMEOUT_S)[0]:
        if (
            called_ns := int.from_bytes(os.read(calls, 8), "big")
        ) > sent_ns:  # Not a repetition.
            return (called_ns - sent_ns) / 1e6
    raise TimeoutError(f"no function was called within {TIMEOUT_S} s")
