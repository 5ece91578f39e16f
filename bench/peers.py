"""SET and GET beside servers that promise the same, where those are on the PATH.

Kvrocks keeps one copy in RocksDB and does not wait for fsync. Three members of etcd agree by Raft,
wait for fsync and read linearizably, like Anel's default ring. A redis-server that keeps everything
in memory promises less, and takes its turns too.
"""

import argparse
import contextlib
import shutil
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any

from bench.load import Workload
from bench.measuring import generate, measure
from bench.parts import COPIES, DURABILITIES, OPERATIONS, fill
from bench.report import ring_name
from bench.servers import (
    PING,
    START_WAIT_S,
    Server,
    first_answer,
    free_port,
    redis_server,
    ring,
    running,
)

KEYS = 100_000
CONNECTIONS = {1: (64,), 3: (64, 1)}  # By copies.
# These figures are published with their range, of which three turns would show little.
TURNS_A_ROUND = 3
_HEALTH = b"GET /health HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"


@contextlib.contextmanager
def kvrocks(folder: Path) -> Iterator[Server | None]:
    """Run Kvrocks with its keys filled in; yields None unless it is on the PATH."""
    program, address, data = shutil.which("kvrocks"), ("127.0.0.1", free_port()), folder / "kv"
    if program is None:
        yield None
        return
    command = [program, "--bind", address[0], "--port", str(address[1]), "--dir", str(data)]
    started = time.perf_counter()
    with running([*command, "--workers", "2"], folder / "kvrocks.log") as child:
        answered = first_answer(address, PING, b"+PONG", started + START_WAIT_S)
        server = Server("Kvrocks", [address], [child.pid], answered - started)
        fill(server, KEYS)
        yield server
    shutil.rmtree(data, ignore_errors=True)


@contextlib.contextmanager
def etcd(
    folder: Path, keys: int = KEYS, relay: Callable[[int], int] = int
) -> Iterator[Server | None]:
    """Run three members of etcd with their keys filled in; yields None unless it is on the PATH.

    `relay` returns the port through which the other members reach a member's port.
    """
    program, data = shutil.which("etcd"), folder / "etcd"
    if program is None:
        yield None
        return
    addresses = [("127.0.0.1", free_port()) for _ in range(3)]
    ports = {f"n{number}": free_port() for number in range(3)}
    members = {name: f"http://127.0.0.1:{relay(port)}" for name, port in ports.items()}
    cluster = ",".join(f"{name}={url}" for name, url in members.items())
    started, pids = time.perf_counter(), []
    with contextlib.ExitStack() as stack:
        for (name, url), (host, port) in zip(members.items(), addresses, strict=True):
            command = [program, "--name", name, "--data-dir", str(data / name)]
            command += ["--initial-cluster", cluster]
            command += ["--listen-peer-urls", f"http://127.0.0.1:{ports[name]}"]
            command += ["--initial-advertise-peer-urls", url]
            for flag in ("--listen-client-urls", "--advertise-client-urls"):
                command += [flag, f"http://{host}:{port}"]
            pids.append(stack.enter_context(running(command, folder / f"{name}.log")).pid)
        for address in addresses:
            first_answer(address, _HEALTH, b"HTTP/1.1 200", started + START_WAIT_S)
        server = Server("etcd", addresses, pids, time.perf_counter() - started)
        generate(Workload(addresses, "FILL", connections=256, keys=keys, protocol="etcd"))
        yield server
    shutil.rmtree(data, ignore_errors=True)


def peers(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure one copy beside Kvrocks and three beside etcd, and keep the figures of each turn."""
    for copies, durability, start in zip(COPIES, DURABILITIES, (kvrocks, etcd), strict=True):
        with (
            ring(folder, copies, replication=copies, durability=durability) as ours,
            start(folder) as peer,
            redis_server(folder) as redis,
        ):
            for server in filter(None, (ours, redis)):
                fill(server, KEYS)
            for connections, operation in product(CONNECTIONS[copies], OPERATIONS):
                work = Workload([], operation, options.seconds, connections, keys=KEYS)
                theirs = replace(work, protocol="etcd") if start is etcd else work
                turns: dict[str, list[dict[str, float]]] = defaultdict(list)
                for turn in range(TURNS_A_ROUND * options.rounds):
                    for server, load in ((ours, work), (peer, theirs), (redis, work)):
                        if server:
                            turns[server.name].append(measure(rotated(server, turn), load))
                yield {
                    "copies": copies,
                    "durability": durability,
                    "connections": connections,
                    "operation": operation,
                    **summarised(turns[ours.name]),
                    "peer": peer and _named(peer.name, turns),
                    "in_memory": redis and _named(redis.name, turns),
                }


def rotated(server: Server, turn: int) -> Server:
    """Put another node first in each turn, so that a lone client is not always at the leader."""
    first = turn % len(server.addresses)
    return replace(server, addresses=server.addresses[first:] + server.addresses[:first])


def summarised(turns: list[dict[str, float]]) -> dict[str, Any]:
    """Return the median of each figure, and under `turns` all its values in order."""
    values = {name: [turn[name] for turn in turns] for name in turns[0]}
    return {name: median(each) for name, each in values.items()} | {"turns": values}


def _named(name: str, turns: dict[str, list[dict[str, float]]]) -> dict[str, Any]:
    return {"name": name, **summarised(turns[name])}


def peers_line(result: dict[str, Any]) -> str:
    """Return one line: what an operation costs, and its ratio to the peer."""
    peer = result["peer"]
    ratio = f", {peer['cpu_us'] / result['cpu_us']:.2f} of {peer['name']}" if peer else ""
    return (
        f"{ring_name(result):15}{result['operation']}{result['connections']:3} in flight"
        f"{result['ops_per_s']:9,.0f} ops/s  {result['cpu_us']:6.1f} us CPU an operation{ratio}"
    )
