"""The measurements, each of which can be made alone: `python -m bench --only NAME`.

Rings and their peers (redis-server; for CQL a Cassandra, where ANEL_CASSANDRA names one) stand
side by side and are measured in turns (A B A B), so that whatever else the machine does falls
on all of them.
"""

import argparse
import contextlib
import itertools
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from bench import report
from bench.cql_load import create
from bench.load import Operation, Workload
from bench.measuring import generate, least, measure
from bench.processes import resident_mb
from bench.servers import Durability, Server, cassandra, redis_server, ring

COPIES = (1, 3)
DURABILITIES: tuple[Durability, ...] = ("periodic", "group")
OPERATIONS: tuple[Operation, ...] = ("SET", "GET")
SHAPES = ((64, 1), (16, 16))  # Connections, and commands in a pipeline of each.
KEYS = 20_000
CQL_SHAPES = ((64, 1), (8, 8))  # Both 64 in flight; drivers have few connections to a node.


def fill(server: Server, keys: int) -> None:
    """Set each key once."""
    generate(Workload(server.addresses, "FILL", connections=32, pipeline=32, keys=keys))


def by_redis(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure a ring of each durability and redis-server in turns: one copy, then three."""
    for copies in COPIES:
        with contextlib.ExitStack() as stack:
            rings = [
                stack.enter_context(ring(folder, copies, replication=copies, durability=each))
                for each in DURABILITIES
            ]
            peer = stack.enter_context(redis_server(folder, fsync="everysec"))
            for server in (*rings, *([peer] if peer else [])):
                fill(server, KEYS)
            for (connections, pipeline), operation in itertools.product(SHAPES, OPERATIONS):
                work = Workload([], operation, options.seconds, connections, pipeline, KEYS)
                for result in compare(rings, peer, work, options.rounds):
                    yield {"copies": copies, **result}


def compare(
    rings: list[Server], peer: Server | None, work: Workload, rounds: int
) -> Iterator[dict[str, Any]]:
    """Yield what one workload cost on each ring, and beside it on the peer."""
    found = in_turns([*rings, *([peer] if peer else [])], work, rounds)
    for durability, server, figures in zip(DURABILITIES, rings, found, strict=False):
        yield {
            "durability": durability,
            "operation": work.operation,
            "connections": work.connections,
            "pipeline": work.pipeline,
            **figures,
            "peer": found[-1] if peer else None,
            "resident_mb": max(resident_mb(pid) for pid in server.pids),
        }


def in_turns(servers: list[Server], work: Workload, rounds: int) -> list[dict[str, float]]:
    """Measure servers A B C A B C; give each one's least disturbed round."""
    kept: list[list[dict[str, float]]] = [[] for _ in servers]
    for _ in range(rounds):
        for server, figures in zip(servers, kept, strict=True):
            figures.append(measure(server, work))
    return [least(figures) for figures in kept]


def by_cql(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure CQL: one copy, then three at QUORUM, beside a Cassandra where one runs.

    A Cassandra of one node is no peer of three copies.
    """
    for copies in COPIES:
        with contextlib.ExitStack() as stack:
            rings = [
                stack.enter_context(ring(folder, copies, replication=copies, durability=each))
                for each in DURABILITIES
            ]
            peer = cassandra() if copies == 1 else None
            servers = [replace(each, addresses=each.cql) for each in rings]
            servers += [replace(peer, addresses=peer.cql)] if peer else []
            level = "QUORUM" if copies > 1 else "ONE"
            work = Workload(
                [], "FILL", options.seconds, 64, 1, KEYS, protocol="cql", level=level
            )
            for server in servers:
                create(server.addresses[0], copies)
                generate(replace(work, addresses=server.addresses, connections=32, pipeline=16))
            beside_it = servers[-1] if peer else None
            for (connections, pipeline), operation in itertools.product(CQL_SHAPES, OPERATIONS):
                shape = replace(
                    work, operation=operation, connections=connections, pipeline=pipeline
                )
                ours = servers[: len(rings)]
                for result in compare(ours, beside_it, shape, options.rounds):
                    yield {"copies": copies, **result}


def starts(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Start rings again and again; tell how long each took and what a fresh node holds."""
    for _ in range(options.starts):
        with ring(folder, 1, replication=1) as server:
            resident = resident_mb(server.pids[0])
            yield {"what": report.ONE_NODE, "seconds": server.ready_s, "resident_mb": resident}
        with ring(folder, 5, replication=3) as server:
            resident = max(resident_mb(pid) for pid in server.pids)
            yield {
                "what": report.FIVE_NODES,
                "seconds": server.ready_s,
                "resident_mb": resident,
            }
        with redis_server(folder) as peer:
            if peer:
                resident = resident_mb(peer.pids[0])
                yield {"what": report.PEER, "seconds": peer.ready_s, "resident_mb": resident}
