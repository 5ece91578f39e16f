"""What operations cost as keys, and the elements of collections, grow in number.

Each size has a server of its own. All stand side by side and are measured in turns, so that
whatever else the machine does falls on all sizes alike; of the turns the mean counts.
"""

import argparse
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from itertools import count, islice
from pathlib import Path
from typing import Any

from bench import collection_load
from bench.cql_load import SETS, create
from bench.load import Workload
from bench.measuring import generate, mean, measure
from bench.parts import COPIES, DURABILITIES, OPERATIONS, fill
from bench.processes import resident_mb
from bench.servers import Server, redis_server, ring

FEW = 10
SET_SIZES = (FEW, 1_000, 100_000)  # A row of CQL has room for some 200,000 numbers.
_SEEDS = count(1)


def folder_in(folder: Path, size: int) -> Path:
    """Make a folder for the servers of one size."""
    own = folder / str(size)
    own.mkdir(exist_ok=True)
    return own


def side_by_side(
    servers: list[tuple[Server, int]], work: Workload, rounds: int
) -> list[dict[str, float]]:
    """Measure servers in turns, each on as many keys or elements as it holds.

    Each round draws other keys: those of the last one would be found in caches.
    """
    turns = [
        [measure(server, replace(work, keys=size, seed=seed)) for server, size in servers]
        for seed in islice(_SEEDS, rounds)
    ]
    return [mean(list(own)) for own in zip(*turns, strict=True)]


def by_keys(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure SET and GET on single nodes that hold ever more keys, up to ten times 10**sizes."""
    with ExitStack() as stack:
        servers = []
        for keys in (10**power for power in range(3, options.sizes + 2)):
            alone = ring(folder_in(folder, keys), 1, replication=1, durability="periodic")
            servers.append((stack.enter_context(alone), keys))
            fill(*servers[-1])
        found = [
            side_by_side(servers, Workload([], operation, options.seconds), options.rounds)
            for operation in OPERATIONS
        ]
        for (server, keys), *figures in zip(servers, *found, strict=True):
            by_operation = dict(zip(OPERATIONS, figures, strict=True))
            yield {"keys": keys, **by_operation, "resident_mb": resident_mb(server.pids[0])}


def by_collections(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure lists, hashes, sorted sets and streams beside a redis-server that keeps them.

    One command is in flight on each connection. One copy syncs each second, as redis-server does,
    and is measured in several sizes; three copies sync before they answer.
    """
    filling = Workload([], "FILL", connections=4, pipeline=128, protocol="collections")
    for copies, durability in zip(COPIES, DURABILITIES, strict=True):
        sizes = sorted({FEW, 1_000, 10**options.sizes}) if copies == 1 else [1_000]
        with ExitStack() as stack:
            rings, peers = [], []
            for size in sizes:
                own = folder_in(folder, size)
                ours = ring(own, copies, replication=copies, durability=durability)
                rings.append((stack.enter_context(ours), size))
                if peer := stack.enter_context(redis_server(own, fsync="everysec")):
                    peers.append((peer, size))
            for server, size in rings + peers:
                generate(replace(filling, addresses=server.addresses, keys=size))
            for operation in collection_load.OPERATIONS:
                work = Workload([], operation, options.seconds, protocol="collections")
                found = side_by_side(rings + peers, work, options.rounds)
                for at, size in enumerate(sizes):
                    yield {
                        "copies": copies,
                        "durability": durability,
                        "elements": size,
                        "operation": operation,
                        **found[at],
                        "peer": found[len(sizes) + at] if peers else None,
                    }


def by_sets(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure CQL's `s = s + {x}`: as many elements go into many small sets, or one large."""
    with ring(folder, 1, replication=1, durability="periodic") as server:
        by_cql = replace(server, addresses=server.cql)
        work = Workload([], "FILL", keys=max(SET_SIZES), protocol="cql", table=SETS)
        turns: dict[int, list[dict[str, float]]] = {size: [] for size in SET_SIZES}
        for _ in range(options.rounds):
            for size, kept in turns.items():
                create(by_cql.addresses[0], 1, [SETS])
                kept.append(measure(by_cql, replace(work, elements=size)))
    for size, kept in turns.items():
        yield {"elements": size, **mean(kept)}
