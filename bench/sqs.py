"""What SQS's requests cost beside ElasticMQ and moto, in a long queue, and while clients wait.

Rings run as `anel up` starts them, so a request is answered after its fsync. Both peers keep their
messages in memory.
"""

import argparse
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

from bench.dynamodb_load import call
from bench.load import Workload
from bench.measuring import generate, least, mean, measure
from bench.processes import cpu_s
from bench.servers import Server, elasticmq, moto, ring
from bench.sqs_load import API, BATCH_MESSAGES, encoded

CONNECTIONS = 32
SHORT = 1_000  # Messages that wait.
WARMING_S = 20  # For ElasticMQ's JVM.
MOTO_WAIT_S = 120  # It works on all batches at once, so its first reply takes some ten seconds.
IDLE_POLLS = 200
IDLE_S = 10


def sqs(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure one node in turns with its peers, then with a long queue; then three nodes."""
    (folder / "long").mkdir(exist_ok=True)
    with ring(folder, 1, replication=1) as node:
        short = _filled(node, SHORT, options)
        with elasticmq(folder) as jvm, moto(folder) as flask:
            peers = [_filled(each, SHORT, options) for each in (jvm, flask) if each]
            if jvm:
                measure(peers[0][0], replace(peers[0][1], seconds=WARMING_S))
            for size in (1, BATCH_MESSAGES):
                own, *others = map(least, _in_turns([short, *peers], size, options))
                names = [peer.name for peer, _ in peers]
                yield _result(short, size, own, dict(zip(names, others, strict=True)))
        with ring(folder / "long", 1, replication=1) as other:
            queues = [short, _filled(other, 10**options.sizes, options)]
            small, large = map(mean, _in_turns(queues, 1, options))
            yield _result(queues[1], 1, large, {"short queue": small})
    with ring(folder, 3, replication=3) as nodes:
        queue = _filled(nodes, SHORT, options)
        for size in (1, BATCH_MESSAGES):
            yield _result(queue, size, least(_in_turns([queue], size, options)[0]), {})


def sqs_idle(folder: Path, _: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure the CPU of three nodes at rest, without long polls and with many."""
    with ring(folder, 3, replication=3) as nodes, ExitStack() as links:
        urls = [call(each, "CreateQueue", {"QueueName": "idle"}, API) for each in nodes.aws]
        for polls in (0, IDLE_POLLS):
            for number in range(polls):
                link = links.enter_context(socket.create_connection(nodes.aws[number % 3]))
                link.sendall(encoded("ReceiveMessage", urls[0] | {"WaitTimeSeconds": 20}))
            time.sleep(7)  # A poll checks its queue once more when it first renews its watch.
            before = cpu_s(nodes.pids)
            time.sleep(IDLE_S)
            yield {"polls": polls, "cpu_ms_per_s": 1000 * (cpu_s(nodes.pids) - before) / IDLE_S}


def _filled(server: Server, count: int, options: argparse.Namespace) -> tuple[Server, Workload]:
    url = call(server.aws[0], "CreateQueue", {"QueueName": "bench"}, API)["QueueUrl"]
    fill = Workload(server.aws, "FILL", 0, 8, 1, count, protocol="sqs", table=url)
    generate(fill)
    load = replace(fill, operation="CYCLE", seconds=options.seconds, connections=CONNECTIONS)
    if server.name == "moto":
        load = replace(load, reply_wait_s=MOTO_WAIT_S)
    return replace(server, addresses=server.aws), load


def _in_turns(
    queues: list[tuple[Server, Workload]], size: int, options: argparse.Namespace
) -> list[list[dict[str, float]]]:
    """Return the rounds of each queue."""
    rounds = [
        [measure(server, replace(load, elements=size)) for server, load in queues]
        for _ in range(options.rounds)
    ]
    return [list(each) for each in zip(*rounds, strict=True)]


def _result(
    queue: tuple[Server, Workload],
    size: int,
    own: dict[str, float],
    others: dict[str, dict[str, float]],
) -> dict[str, Any]:
    """`ratios` has the requests per CPU second, divided by those of each other server."""
    server, load = queue
    ratios = {name: other["cpu_us"] / own["cpu_us"] for name, other in others.items()}
    shape = {"batch": size, "copies": len(server.pids), "waiting": load.keys}
    return {**shape, **own, "ratios": ratios}
