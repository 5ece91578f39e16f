"""What DynamoDB's operations cost with one copy and with three, beside dynalite.

Rings run as `anel up` starts them, so a write is answered after its fsync. dynalite keeps its items
in LevelDB without fsync, and has no transactions.
"""

import argparse
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from bench.dynamodb_load import create
from bench.load import Operation, Workload
from bench.measuring import generate, mean, measure
from bench.parts import in_turns
from bench.servers import Server, dynalite, ring

CONNECTIONS = 32
ITEMS = 10_000
SMALL_ITEMS = 1_000
LOADS: dict[str, tuple[Operation, str]] = {
    "PutItem": ("SET", "plain"),
    "GetItem": ("GET", "plain"),
    "Query of ten by index": ("FIND", "indexed"),
    "transaction of two": ("TRANSACT", "plain"),
}


def dynamodb(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure each operation on a ring of one node, in turns with dynalite, then on one of three."""
    items = min(ITEMS, 10**options.sizes)
    with ring(folder, 1, replication=1) as node, dynalite(folder) as peer:
        yield from _compare([node, peer] if peer else [node], items, options)
    with ring(folder, 3, replication=3) as nodes:
        yield from _compare([nodes], items, options)


def dynamodb_sizes(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure PutItem and GetItem in turns on a node with 10**3 items and one with 10**sizes."""
    (folder / "large").mkdir(exist_ok=True)
    with (
        ring(folder, 1, replication=1) as small,
        ring(folder / "large", 1, replication=1) as large,
    ):
        nodes = [
            (_filled(small, SMALL_ITEMS, ["plain"]), SMALL_ITEMS),
            (_filled(large, 10**options.sizes, ["plain"]), 10**options.sizes),
        ]
        for what in ("GetItem", "PutItem"):
            rounds = [
                [measure(node, _workload(what, items, options)) for node, items in nodes]
                for _ in range(options.rounds)
            ]
            for (_, items), figures in zip(nodes, zip(*rounds, strict=True), strict=True):
                yield {
                    "what": what,
                    "copies": 1,
                    "items": items,
                    **mean(list(figures)),
                    "peer": None,
                }


def _compare(
    servers: list[Server], items: int, options: argparse.Namespace
) -> Iterator[dict[str, Any]]:
    servers = [_filled(server, items, ["plain", "indexed"]) for server in servers]
    for what, (operation, _) in LOADS.items():
        able = servers[:1] if operation == "TRANSACT" else servers
        own, *peer = in_turns(able, _workload(what, items, options), options.rounds)
        shape = {"what": what, "copies": len(servers[0].pids), "items": items}
        yield {**shape, **own, "peer": peer[0] if peer else None}


def _filled(server: Server, items: int, tables: list[str]) -> Server:
    """Create and fill tables; return the server with its AWS ports as the addresses to load."""
    for table in tables:
        create(server.aws[0], table, is_indexed=table == "indexed")
        generate(Workload(server.aws, "FILL", 0, 8, 1, items, protocol="dynamodb", table=table))
    return replace(server, addresses=server.aws)


def _workload(what: str, items: int, options: argparse.Namespace) -> Workload:
    operation, table = LOADS[what]
    return Workload(
        [], operation, options.seconds, CONNECTIONS, 1, items, protocol="dynamodb", table=table
    )
