"""What requests for many rows cost on one node and on three, and how long they hold a node's loop.

The CPU is that of all nodes, and requests go to each node in turn. A peer is one node.
"""

import argparse
import time
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import Any

from bench.processes import cpu_s
from bench.servers import Server, cassandra, dynalite, minio, redis_server, ring
from bench.wide import requests
from bench.wide.requests import Request

SIZE = 1_000
_HOOKS = Path(__file__).with_name("hooks")
_SETTLE_S = 0.12  # The hooks look twice in this time.
_HOLD_TRIES = 3


def wide(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure each request on both rings and on its peer, in turns."""
    size, holds = min(SIZE, 10**options.sizes), folder / "holds"
    variables = {"PYTHONPATH": str(_HOOKS), "WIDE_HOLDS": str(holds)}
    with ExitStack() as stack:
        rings = {
            name: stack.enter_context(
                ring(folder, nodes, replication=nodes, variables=variables)
            )
            for name, nodes in (("one", 1), ("three", 3))
        }
        peers = {
            requests.cql: cassandra(),
            requests.dynamodb: stack.enter_context(dynalite(folder)),
            requests.redis: stack.enter_context(redis_server(folder)),
            requests.s3: stack.enter_context(minio(folder)),
        }
        for fill, peer in peers.items():
            servers = rings | ({"peer": peer} if peer else {})
            filled = [fill(server, size, stack) for server in servers.values()]
            for same in zip(*filled, strict=True):
                runs = dict(zip(servers, zip(servers.values(), same, strict=True), strict=True))
                yield _compare(runs, holds, options)


def wide_line(result: dict[str, Any]) -> str:
    one, three, peer = result["one"], result["three"], result["peer"]
    beside = f", {peer['name']} {peer['cpu_us']:.1f}" if peer else ""
    return (
        f"{result['what']:36}{result['elements']:7,} elements  {one['cpu_us']:7.1f} us CPU each on one "
        f"node, {three['cpu_us']:7.1f} on three{beside}; holds the loop for "
        f"{max(one['hold_ms'], three['hold_ms']):.0f} ms"
    )


def _compare(
    runs: dict[str, tuple[Server, Request]], holds: Path, options: argparse.Namespace
) -> dict[str, Any]:
    for run in runs.values():  # The first request of a kind opens doors and creates groups.
        _cpu_us(*run, 0)
    rounds = [
        {name: _cpu_us(*run, options.seconds) for name, run in runs.items()}
        for _ in range(options.rounds)
    ]
    what, elements, _ = runs["one"][1]
    result: dict[str, Any] = {"what": what, "elements": elements, "peer": None}
    for name, (server, request) in runs.items():
        result[name] = {"cpu_us": min(each[name] for each in rounds)}
        if name == "peer":
            result[name]["name"] = server.name
        else:
            result[name]["hold_ms"] = _hold_ms(server, request, holds)
    return result


def _cpu_us(server: Server, request: Request, seconds: float) -> float:
    """Repeat a request for some time, and return the CPU for each of its elements."""
    nodes = len(server.addresses) or 1
    before_s, end_s = cpu_s(server.pids), time.monotonic() + seconds
    for sent in count(1):
        request.send(sent % nodes)
        if not sent % nodes and time.monotonic() >= end_s:
            break
    return (cpu_s(server.pids) - before_s) / (sent * request.elements) * 1e6


def _hold_ms(server: Server, request: Request, holds: Path) -> float:
    """Return the longest turn of any node; the least of a few tries leaves out periodic jobs."""
    tries = []
    for _ in range(_HOLD_TRIES):
        holds.touch()
        time.sleep(_SETTLE_S)
        for node in range(len(server.addresses)):
            request.send(node)
        time.sleep(_SETTLE_S)
        tries.append(max(map(float, holds.read_text().split()), default=1.0))
        holds.unlink()
    return min(tries)
