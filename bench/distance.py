"""Writes at the leader of three nodes that are far apart, beside etcd if that is on the PATH.

Each node is reached by its peers through a relay, which holds the bytes of both directions back for
half the round trip. The clients are beside the leader.
"""

import argparse
import asyncio
import contextlib
import shutil
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Self

from bench.load import Workload
from bench.measuring import measure
from bench.peers import etcd
from bench.servers import (
    SET,
    START_WAIT_S,
    Server,
    anel,
    first_answer,
    free_port,
    page,
    running,
)

ROUND_TRIPS_MS = (0, 30, 150)
WRITERS = (1, 64)
KEYS = 1_000_000  # So that two writers seldom meet.
WARM_S = 2.0  # Nodes notice a new distance within about a second.
_READ_BYTES = 1 << 18


class Relays:
    """Relays on loopback, in a thread of their own. `round_trip_ms` may be changed at any time."""

    def __init__(self) -> None:
        self.round_trip_ms = 0
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()

    def to(self, port: int) -> int:
        """Return a port that leads to another one."""
        opening = asyncio.start_server(partial(self._serve, port), "127.0.0.1", 0)
        server = asyncio.run_coroutine_threadsafe(opening, self._loop).result()
        return int(server.sockets[0].getsockname()[1])

    async def _serve(
        self, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
            await asyncio.gather(
                self._carry(reader, far_writer), self._carry(far_reader, writer)
            )

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        loop, due = self._loop, 0.0
        with contextlib.closing(writer):
            while data := await reader.read(_READ_BYTES):
                # Timers that are due at the same time may fire in any order.
                due = max(loop.time() + self.round_trip_ms / 2_000, due + 1e-6)
                loop.call_at(due, writer.write, data)


@contextlib.contextmanager
def relayed_ring(folder: Path, relays: Relays) -> Iterator[Server]:
    """Run three nodes with the default settings, which reach each other through relays."""
    data, pids, seeds = folder / "relayed", [], []
    data.mkdir()
    ports = [{door: free_port() for door in ("resp", "http", "internode")} for _ in range(3)]
    started = time.perf_counter()
    with contextlib.ExitStack() as stack:
        for number, own in enumerate(ports):
            relay = f"127.0.0.1:{relays.to(own['internode'])}"
            lines = [f'data = "node{number}"', f"seeds = {seeds}", f'advertise = "{relay}"']
            lines += [f'listen.{door} = "127.0.0.1:{port}"' for door, port in own.items()]
            (config := data / f"{number}.toml").write_text(
                "\n".join([*lines, 'listen.cql = "off"'])
            )
            command = [anel(), "node", "--config", str(config)]
            pids.append(stack.enter_context(running(command, data / f"{number}.log")).pid)
            first_answer(("127.0.0.1", own["resp"]), SET, b"+OK", started + START_WAIT_S)
            seeds.append(relay)
        while any(
            "\nanel_ring_changing 1" in page(("127.0.0.1", own["http"]), "/metrics")
            for own in ports
        ):
            time.sleep(0.1)
        addresses = [("127.0.0.1", own["resp"]) for own in ports]
        yield Server("Anel", addresses, pids, time.perf_counter() - started)
    shutil.rmtree(data, ignore_errors=True)


def _at_leader(server: Server, relays: Relays, work: Workload) -> Server:
    """Keep the address of the node that answers a lone writer soonest."""
    relays.round_trip_ms = ROUND_TRIPS_MS[1]
    probe = replace(work, connections=1, seconds=0.5)
    nodes = [replace(server, addresses=[address]) for address in server.addresses]
    return min(nodes, key=lambda node: measure(node, probe)["p50_us"])


def _measure_all(server: Server, relays: Relays, work: Workload) -> dict[Any, dict[str, float]]:
    leader, results = _at_leader(server, relays, work), {}
    for round_trip_ms in ROUND_TRIPS_MS:
        relays.round_trip_ms = round_trip_ms
        measure(leader, replace(work, connections=1, seconds=WARM_S))
        for writers in WRITERS:
            results[round_trip_ms, writers] = measure(
                leader, replace(work, connections=writers)
            )
    return results


def distance(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure one writer and 64 of them at each round trip."""
    work = Workload([], "SET", options.seconds, keys=KEYS)
    with Relays() as relays:
        with relayed_ring(folder, relays) as ring:
            ours = _measure_all(ring, relays, work)
        relays.round_trip_ms = 0
        with etcd(folder, keys=1, relay=relays.to) as peer:
            theirs = _measure_all(peer, relays, replace(work, protocol="etcd")) if peer else {}
    for (round_trip_ms, writers), result in ours.items():
        beside = theirs.get((round_trip_ms, writers))
        yield {"round_trip_ms": round_trip_ms, "writers": writers, **result, "peer": beside}


def distance_line(result: dict[str, Any]) -> str:
    """Return one line: how long a write takes, and how long it takes in etcd."""
    peer = f", etcd {result['peer']['p50_us'] / 1000:.1f} ms" if result["peer"] else ""
    return (
        f"{result['round_trip_ms']:4} ms apart, {result['writers']:3} writers"
        f"{result['ops_per_s']:9,.0f} ops/s  {result['p50_us'] / 1000:6.1f} ms{peer}"
    )
