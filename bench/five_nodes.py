"""What the same work costs on three nodes and on five, with three copies and clients on all nodes.

Log entries and messages are counted beside the CPU, since they depend less on the machine. All
figures include what the ring does at rest meanwhile.
"""

import argparse
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from bench import cql_load, dynamodb_load, s3, sqs_load
from bench.applications import APPLY_S, SETTLE_S, install, running_load
from bench.kafka import first_record
from bench.load import Operation, Workload
from bench.measuring import generate
from bench.processes import cpu_s, with_children
from bench.report import QUEUES
from bench.s3_load import S3_HEADERS
from bench.servers import Server, page, ring

THREE, FIVE, MANY = "three", "five", "five, Redis in many groups"
_RINGS = {THREE: (3, "one"), FIVE: (5, "one"), MANY: (5, "many")}
_CLIENTS = 15  # Each node of either ring has as many as the others.
_JOBS = {THREE: 96, FIVE: 96, MANY: 16}  # In one turn. With locks, a job may take a second.
_KEYS = 200
_PIPELINE = 20
_REPLY_WAIT_S = 60
_METRICS = {"anel_group_entries_total": "entries", "anel_link_messages_sent_total": "messages"}


def five_nodes(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Yield the cost of one job or request of each load on each ring."""
    libraries = folder / "libraries"
    queues = dict.fromkeys(what for what, _ in install(libraries) if what in QUEUES)
    with ExitStack() as stack:
        rings = {name: _start(stack, folder, *shape) for name, shape in _RINGS.items()}
        time.sleep(SETTLE_S)
        for what in queues:
            yield from _of_queue(what, rings, libraries, options.rounds)
        for what, prepare in _LOADS.items():
            # Redis's groups do not concern the other protocols.
            names = rings if prepare is _pipelines else (THREE, FIVE)
            loads = {
                name: replace(prepare(rings[name]), seconds=options.seconds) for name in names
            }
            turns = {name: partial(_requests, load) for name, load in loads.items()}
            yield from _in_turns(what, rings, turns, options.rounds)


def five_nodes_line(result: dict[str, Any]) -> str:
    return (
        f"{result['what']:30}{result['ring']:26}{result['entries']:6.2f} entries"
        f"{result['messages']:8.2f} messages{result['cpu_us']:9,.0f} us CPU"
        + "".join(f"; more than twice the {name} of three nodes" for name in result["doubled"])
    )


def _start(stack: ExitStack, folder: Path, nodes: int, groups: str) -> Server:
    (folder / groups).mkdir(exist_ok=True)
    options = ("--redis-groups", groups)
    return stack.enter_context(ring(folder / groups, nodes, replication=3, options=options))


def _of_queue(
    what: str, rings: dict[str, Server], libraries: Path, rounds: int
) -> Iterator[dict[str, Any]]:
    def jobs(run: Callable[[int], None], count: int) -> int:
        run(count)
        return count

    with ExitStack() as stack:
        turns = {}
        for name, server in rings.items():
            load = running_load(
                [port for _, port in server.addresses], what, _CLIENTS, libraries
            )
            turns[name] = partial(jobs, stack.enter_context(load), _JOBS[name])
        yield from _in_turns(what, rings, turns, rounds)


def _requests(load: Workload) -> int:
    return generate(load).operations


def _in_turns(
    what: str, rings: dict[str, Server], turns: Mapping[str, Callable[[], int]], rounds: int
) -> Iterator[dict[str, Any]]:
    """Run each ring's turn, which returns how much it has done, so many times."""
    used = {name: Counter[str]() for name in turns}
    for _ in range(rounds):
        for name, turn in turns.items():
            used[name].subtract(_counts(rings[name]))
            before_s = cpu_s(with_children(rings[name].pids))
            used[name]["done"] += turn()
            time.sleep(APPLY_S)
            used[name]["cpu_us"] += round(
                (cpu_s(with_children(rings[name].pids)) - before_s) * 1e6
            )
            used[name].update(_counts(rings[name]))
    costs = {
        name: {key: sums[key] / sums["done"] for key in (*_METRICS.values(), "cpu_us")}
        for name, sums in used.items()
    }
    for name, own in costs.items():
        doubled = [
            key for key in _METRICS.values() if round(own[key] - 2 * costs[THREE][key], 2) > 0
        ]
        yield {"what": what, "ring": name, **own, "doubled": doubled}


def _counts(server: Server) -> Counter[str]:
    counts = Counter[str]()
    for address in server.http:
        for line in page(address, "/metrics").splitlines():
            if key := _METRICS.get(line.partition(" ")[0].partition("{")[0]):
                counts[key] += int(float(line.split()[-1]))
    return counts


def _load(addresses: list[tuple[str, int]], **more: Any) -> Workload:
    """Return a load of writes, which has written each of its keys once."""
    fill = Workload(
        addresses, "FILL", 0, _CLIENTS, keys=_KEYS, reply_wait_s=_REPLY_WAIT_S, **more
    )
    generate(fill)
    return replace(fill, operation="SET")


def _pipelines(server: Server) -> Workload:
    return replace(_load(server.addresses), pipeline=_PIPELINE)


def _inserts(server: Server) -> Workload:
    cql_load.create(server.cql[0], 3)
    return _load(server.cql, protocol="cql", level="QUORUM")


def _items(operation: Operation, server: Server) -> Workload:
    dynamodb_load.create(server.aws[0], operation, is_indexed=False)
    return replace(_load(server.aws, protocol="dynamodb", table=operation), operation=operation)


def _messages(server: Server) -> Workload:
    queue = dynamodb_load.call(
        server.aws[0], "CreateQueue", {"QueueName": "bench"}, sqs_load.API
    )
    return replace(
        _load(server.aws, protocol="sqs", table=queue["QueueUrl"]), operation="CYCLE"
    )


def _objects(server: Server) -> Workload:
    s3.request(server.aws[0], "PUT", f"/{s3.BUCKET}", b"", S3_HEADERS)
    return _load(server.aws, protocol="s3", table=s3.BUCKET, value_bytes=s3.SMALL_BYTES)


def _records(server: Server) -> Workload:
    return _load(
        [first_record(server, "bench")], protocol="kafka", table="bench", value_bytes=200
    )


_LOADS: dict[str, Callable[[Server], Workload]] = {
    f"SET in a pipeline of {_PIPELINE}": _pipelines,
    "CQL: INSERT at QUORUM": _inserts,
    "DynamoDB: PutItem": partial(_items, "SET"),
    "DynamoDB: transaction of two": partial(_items, "TRANSACT"),
    "SQS: send, receive or delete": _messages,
    "S3: PUT of 4 KiB": _objects,
    "Kafka: append at the leader": _records,
}
