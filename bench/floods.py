"""What a ring of three achieves when one port gets far more requests than it can finish.

Each port is flooded with 1, 10 and 100 times the requests in flight that saturate it, while another
process writes now and then to every port.
"""

import argparse
import asyncio
import contextlib
import re
import resource
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple
from urllib.request import Request, urlopen

from anel.limits import KIB
from anel.runtime.loop import new_event_loop
from bench import cql_load, dynamodb_load, flood_load, sqs_load
from bench.flood_load import GIVE_UP_S, NAME, Client, Outcome, Talk
from bench.kafka import first_record
from bench.processes import cpu_s, peak_mib
from bench.report import flood_name
from bench.s3_load import S3_HEADERS
from bench.servers import Server, ring

BUSY_LOOPS = 8
WARM_UP_S = 2  # Thousands of connections open meanwhile.
SECONDS_FACTOR = 4  # Of `--seconds`: a collapse takes some timeouts to show.


class Load(NamedTuple):
    """A workload, with the connections that just saturate a ring of three on two cores."""

    port: str
    connections: int
    depth: int = 1
    value_bytes: int = 100


LOADS = {
    "Redis": Load("Redis", 12, depth=16),
    "Redis, 256 KiB": Load("Redis", 6, value_bytes=256 * KIB),
    "CQL": Load("CQL", 6, depth=32),
    "DynamoDB, 25 items": Load("DynamoDB", 6, value_bytes=2_500),
    "SQS": Load("SQS", 30),
    "S3, 4 KiB": Load("S3", 24, value_bytes=4 * KIB),
    "S3, 1 MiB": Load("S3", 3, value_bytes=1024 * KIB),
    "Kafka, 16 KiB": Load("Kafka", 12, value_bytes=16 * KIB),
}
ALSO_BUSY = ("Redis", "CQL")
ALSO_GIVING_UP = ("Redis", "CQL", "DynamoDB, 25 items", "SQS")


def floods(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Flood a new ring with each load; `--floods` chooses among them."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    for name in options.floods:
        for loops in (0, BUSY_LOOPS) if name in ALSO_BUSY else (0,):
            with ring(folder, 3, replication=3) as server:
                talks = _prepare(server)
                with _busy_loops(loops):
                    for result in _rows(server, talks, name, options.seconds * SECONDS_FACTOR):
                        yield {"what": name, "busy_loops": loops, **result}


def flood_line(row: dict[str, Any]) -> str:
    return (
        f"{flood_name(row):56}{row['per_cpu_s']:7,.0f} a CPU s, {row['share']:4.0%}; "
        f"{row['cores']:.1f} cores; refused {row['refused']:.1%}, in doubt {row['in_doubt']:.1%}; "
        f"{row['elections']} elections; {row['peak_mib']:.0f} MiB; quiet clients "
        f"{row['quiet_served']:.1%}, p99 {row['quiet_p99_ms']:.0f} ms"
    )


def _rows(
    server: Server, talks: dict[str, Talk], name: str, seconds: float
) -> Iterator[dict[str, Any]]:
    load = LOADS[name]
    talk = replace(talks[load.port], value_bytes=load.value_bytes, depth=load.depth)
    rows = [(talk, load.connections * times, False) for times in (1, 10, 100)]
    if name in ALSO_GIVING_UP:
        rows.append((talk, load.connections * 100, True))
    if name == "Redis":
        rows.append((replace(talk, depth=100), 2_000, False))
    saturated = 0.0
    for each, connections, gives_up in rows:
        elections = _elections(server)
        with ProcessPoolExecutor(1) as other:
            waits = other.submit(_quiet_clients, list(talks.values()), WARM_UP_S + seconds)
            with asyncio.Runner(loop_factory=new_event_loop) as runner:
                timeout_s = GIVE_UP_S if gives_up else None
                counts, used_s = runner.run(
                    _flood(server, each, connections, timeout_s, seconds)
                )
            took = sorted(waits.result())
        rate = counts["acknowledged"] / used_s
        saturated = saturated or rate
        answers = max(counts.total() - counts["abandoned"], 1)
        yield {
            "connections": connections,
            "depth": each.depth,
            "gives_up": gives_up,
            "per_cpu_s": rate,
            "share": rate / saturated,
            "cores": used_s / seconds,
            "refused": counts["refused"] / answers,
            "in_doubt": counts["in doubt"] / answers,
            "elections": _elections(server) - elections,
            "peak_mib": max(map(peak_mib, server.pids)),
            "quiet_served": sum(each < GIVE_UP_S for each in took) / len(took),
            "quiet_p99_ms": took[len(took) * 99 // 100] * 1000,
        }
        _wait_until_drained(server)


async def _flood(
    server: Server, talk: Talk, connections: int, timeout_s: float | None, seconds: float
) -> tuple[Counter[Outcome], float]:
    """Return the outcomes after the warm-up, and the CPU seconds that the ring used for them."""
    counts = Counter[Outcome]()
    clients = [Client(talk, number, counts) for number in range(connections)]
    tasks = [asyncio.create_task(flood_load.flood(each, timeout_s)) for each in clients]
    await asyncio.sleep(WARM_UP_S)
    counts.clear()
    before_s = cpu_s(server.pids)
    ended, _ = await asyncio.wait(tasks, timeout=seconds)
    result = counts.copy(), cpu_s(server.pids) - before_s
    for task in ended:
        task.result()  # It raises what ended the client.
    return result


def _quiet_clients(talks: list[Talk], seconds: float) -> list[float]:
    async def run() -> list[float]:
        waits = await asyncio.gather(*(flood_load.be_quiet(each, seconds) for each in talks))
        return [each for some in waits for each in some]

    return asyncio.run(run())


def _prepare(server: Server) -> dict[str, Talk]:
    """Create what each port writes to, and return each port's small writes."""
    aws = server.aws
    cql_load.create(server.cql[0], 3)
    dynamodb_load.create(aws[0], NAME)
    dynamodb_load.call(aws[0], "CreateQueue", {"QueueName": NAME}, sqs_load.API)
    bucket = f"http://{aws[0][0]}:{aws[0][1]}/{NAME}"
    urlopen(Request(bucket, b"", S3_HEADERS, method="PUT")).close()
    leaders = [first_record(server, f"{NAME}-{number}") for number in range(6)]
    talks = {
        "Redis": flood_load.Redis(server.addresses),
        "CQL": flood_load.Cql(server.cql),
        "DynamoDB": flood_load.DynamoDb(aws),
        "SQS": flood_load.Sqs(aws),
        "S3": flood_load.S3(aws),
        "Kafka": flood_load.Kafka(leaders),
    }
    _quiet_clients(list(talks.values()), WARM_UP_S)  # The first write elects a leader.
    return talks


def _metric(server: Server, name: str) -> int:
    total = 0.0
    for host, port in server.http:
        with urlopen(f"http://{host}:{port}/metrics") as response:
            text = response.read().decode()
        total += sum(map(float, re.findall(rf"^{name}\S* (\S+)$", text, re.MULTILINE)))
    return int(total)


def _elections(server: Server) -> int:
    return _metric(server, "anel_group_elections_total")


def _wait_until_drained(server: Server) -> None:
    """Wait while the ring runs what the closed connections had sent."""
    while _metric(server, "anel_admission_waiting"):
        time.sleep(0.2)


@contextlib.contextmanager
def _busy_loops(count: int) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            loop = stack.enter_context(
                subprocess.Popen([sys.executable, "-c", "while 1: pass"])
            )
            stack.callback(loop.kill)
        yield
