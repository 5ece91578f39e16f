"""What a push and a pop cost as ever more have passed through one key, while a node is dead.

Popped elements stay as tombstones, since a purge waits for every member: no pop may walk over
them. One client keeps a backlog in the queue and checks every reply.
"""

import argparse
import os
import signal
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bench.collection_load import command
from bench.load import REPLY_WAIT_S
from bench.processes import cpu_s
from bench.servers import START_WAIT_S, first_answer, ring

BACKLOG = 1_000
AT_ONCE = 250  # Pushes in a pipeline, and as many pops behind them.
STAGES = 5


def push(kind: str, number: int, length: int) -> tuple[bytes, bytes]:
    """Return the command that adds an element, which makes a length, and its reply."""
    if kind == "list":
        return command(b"RPUSH", b"list", b"%d" % number), b":%d\r\n" % length
    return command(b"ZADD", b"zset", b"%d" % number, b"%d" % number), b":1\r\n"


def pop(kind: str, number: int) -> tuple[bytes, bytes]:
    """Return the command that takes the oldest element, and its reply."""
    name = b"%d" % number
    if kind == "list":
        return command(b"LPOP", b"list"), b"$%d\r\n%b\r\n" % (len(name), name)
    return command(b"ZPOPMIN", b"zset"), command(name, name)


def exchange(link: socket.socket, pairs: list[tuple[bytes, bytes]]) -> None:
    """Send commands, and see that each is answered as it should be."""
    link.sendall(b"".join(sent for sent, _ in pairs))
    wanted, received = b"".join(reply for _, reply in pairs), b""
    while received != wanted:
        more = link.recv(1 << 16)
        received += more
        if not more or not wanted.startswith(received):
            raise RuntimeError(f"a wrong reply, near the end of {received[-200:]!r}")


def pops(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure a list, then a sorted set, on the two nodes that are left of three."""
    stage = max(10**options.sizes // STAGES, AT_ONCE)
    with ring(folder, 3, replication=3) as server:
        *living, dead = server.pids
        os.kill(dead, signal.SIGKILL)
        address = server.addresses[0]
        for key in (b"list", b"zset"):  # Until each has a leader again.
            until = time.perf_counter() + START_WAIT_S
            first_answer(address, command(b"EXISTS", key), b":0", until)
        with socket.create_connection(address, REPLY_WAIT_S) as link:
            for kind in ("list", "sorted set"):
                exchange(link, [push(kind, n, n + 1) for n in range(BACKLOG)])
                for done in range(0, STAGES * stage, stage):
                    before = cpu_s(living)
                    for first in range(done, done + stage, AT_ONCE):
                        pairs = [
                            push(kind, BACKLOG + first + n, BACKLOG + n + 1)
                            for n in range(AT_ONCE)
                        ]
                        exchange(link, pairs + [pop(kind, first + n) for n in range(AT_ONCE)])
                    cpu_us = (cpu_s(living) - before) / stage * 1e6
                    yield {"kind": kind, "popped": done + stage, "cpu_us": cpu_us}
