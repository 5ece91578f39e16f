"""Whether a node's memory and its periodic jobs depend on the size of its store.

    python -m bench.large_store [--gib 1 10] [--folder PATH]

For each size, rows of 1,000 random bytes are written straight into the store of a stopped node.
They go in token order, which spares the compactions. The node then starts with the default cache,
and a CQL client reads random rows for a minute and a half, while a purge runs.
The node's event loop records the CPU time of every timer and scheduled callback.

The command fails if the memory grows by 20 MiB from the first size to the last, or if a job takes
10 ms. It needs the disk space of the largest size.
"""

import argparse
import re
import socket
import struct
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import uvloop

from anel.config.settings import default_listen
from anel.data import mutation, row
from anel.data.mutation import TABLE_SIZE
from anel.data.token import murmur3_token, prefix_of
from anel.errors import Overloaded
from anel.limits import MIB
from anel.runtime import process
from anel.runtime.identity import STORE
from anel.storage.rocks import RocksStore
from anel.storage.syncer import ImmediateSyncer
from anel.supervisors.node_process import MALLOC
from bench import cql_load
from bench.processes import peak_mib
from bench.servers import (
    PING,
    START_WAIT_S,
    first_answer,
    free_port,
    running,
)

VALUE_BYTES = 1_000
READS = 120_000  # Twice as many as fill the cache.
READING_S = 90  # Longer than the periods of the store's jobs.
PIPELINE = 10
ROUNDS = 30
GROWTH_MIB_MAX = 20
JOB_MS_MAX = 10
_NUMBER_BITS = 32


class Node(NamedTuple):
    """A running node."""

    pid: int
    cql: socket.socket


class Result(NamedTuple):
    """The figures of one size. Jobs have their longest run."""

    files: int
    peak_mib: float
    jobs_ms: dict[str, float]


class TimedLoop(uvloop.Loop):
    """Writes the callbacks that take a millisecond of CPU or more to the standard error."""

    def call_soon(self, callback: Any, *args: Any, context: Any = None) -> Any:
        return super().call_soon(_timed, callback, *args, context=context)

    def call_later(self, delay: float, callback: Any, *args: Any, context: Any = None) -> Any:
        return super().call_later(delay, _timed, callback, *args, context=context)


def _timed(callback: Callable[..., object], *args: Any) -> None:
    began_s = time.thread_time()
    callback(*args)
    if (used_ms := (time.thread_time() - began_s) * 1000) >= 1:
        job = args[0] if args and callable(args[0]) else callback  # As `RuntimeEnv` wraps it.
        job = getattr(getattr(job, "__self__", None), "_steps", None) or job  # Of a flow.
        name = getattr(job, "__qualname__", type(job).__name__)
        print("job", name, used_ms, file=sys.stderr, flush=True)


@contextmanager
def node_in(folder: Path) -> Iterator[Node]:
    listen = {door: ("127.0.0.1", free_port()) for door in default_listen()}
    settings = [f'data = "{folder / "node"}"', "purge_interval_s = 30", "[listen]"]
    settings += [f'{door} = "{host}:{port}"' for door, (host, port) in listen.items()]
    (folder / "node.toml").write_text("\n".join(settings))
    command = ["env", *map("=".join, MALLOC.items())]  # As the service and the image do.
    command += [sys.executable, "-m", "bench.large_store", "--node", str(folder / "node.toml")]
    with running(command, folder / "jobs") as child:
        until_s = time.perf_counter() + START_WAIT_S
        first_answer(listen["resp"], PING, b"+PONG", until_s)
        first_answer(listen["cql"], cql_load.frame(0x05, b""), b"\x84", until_s)  # OPTIONS
        with socket.create_connection(listen["cql"], START_WAIT_S) as link:
            cql_load.start(link)
            yield Node(child.pid, link)


def key_of(number: int) -> bytes:
    return b"key:%010d" % number


def fill(folder: Path, rows: int) -> None:
    """Create a table with one row through CQL, and write the others after its pattern."""
    with node_in(folder) as node:
        cql_load.create(node.cql.getpeername(), 1)
        insert = f"INSERT INTO bench.bench (k, v) VALUES ('{key_of(0).decode()}', 'v')"
        cql_load.ask(node.cql, cql_load.QUERY, cql_load.long_string(insert) + b"\0\1\0")
    store = RocksStore.open(
        folder / "node" / STORE,
        syncer=ImmediateSyncer(),
        now_ns=time.monotonic_ns,
        fatal=sys.exit,
        durability="none",
        buffers_log=True,
    )
    [(key, value)] = [
        record
        for record in store.page(b"", b"\xff", 1000, MIB).records
        if key_of(0) in record[0]
    ]
    table, suffix = key[:TABLE_SIZE], key[len(mutation.prefix_of_key(key)) :]
    shape, stamp = row.shape_of(value), row.stamp_of(value) + 1
    random = Random(1)
    # Text must be UTF-8. LZ4 finds no repetitions in it, so a row takes its full size on disk.
    text = bytes(byte & 0x7F for byte in random.randbytes(16 * MIB))
    for each in sorted(murmur3_token(key_of(n)) << _NUMBER_BITS | n for n in range(rows)):
        token, number = divmod(each, 1 << _NUMBER_BITS)
        at = random.randrange(len(text) - VALUE_BYTES)
        value = row.simple_row(shape, stamp, [text[at : at + VALUE_BYTES]])
        change = mutation.one_row(stamp, prefix_of(table, token, key_of(number)), suffix, value)
        while not _is_applied(store, change):
            time.sleep(0.01)
    store.database.flush()  # Or the node would begin by replaying the commit log.
    store.close()


def _is_applied(store: RocksStore, change: bytes) -> bool:
    try:
        store.apply(change)
    except Overloaded:
        return False
    return True


def read_rows(node: Node, requests: list[bytes]) -> None:
    frames = (cql_load.frame(cql_load.EXECUTE, body, at) for at, body in enumerate(requests))
    node.cql.sendall(b"".join(frames))
    for _ in requests:
        size = cql_load.HEADER.unpack(cql_load.receive(node.cql, cql_load.HEADER.size))[-1]
        if len(answer := cql_load.receive(node.cql, size)) < VALUE_BYTES:
            raise RuntimeError(f"a row was not found: {answer!r}")


def measure(folder: Path, rows: int) -> Result:
    random = Random(2)
    jobs_ms: dict[str, float] = {}
    with node_in(folder) as node, (folder / "jobs").open() as jobs:
        head = cql_load.prepare(node.cql, "GET", "bench.bench")
        head += struct.pack(">HBHi", 1, cql_load.VALUES, 1, cql_load.KEY_BYTES)
        time.sleep(5)
        began_s = time.monotonic()
        jobs.read()  # Skip those of the start.
        for done in range(1, ROUNDS + 1):
            for _ in range(READS // ROUNDS // PIPELINE):
                read_rows(
                    node, [head + key_of(random.randrange(rows)) for _ in range(PIPELINE)]
                )
            time.sleep(max(0, began_s + READING_S * done / ROUNDS - time.monotonic()))
        # The node may be in the middle of a line.
        for name, used_ms in re.findall(r"^job (\S+) (\S+)\n", jobs.read(), re.MULTILINE):
            jobs_ms[name] = max(jobs_ms.get(name, 0), float(used_ms))
        return Result(len(list(folder.rglob("*.sst"))), peak_mib(node.pid), jobs_ms)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gib", type=float, nargs="+", default=[1, 10])
    parser.add_argument("--folder", type=Path, help="keep the stores here, and use them again")
    parser.add_argument("--node", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.node:
        process.new_event_loop = TimedLoop
        return process.main(["--config", options.node])
    results = []
    for gib in options.gib:
        rows = int(gib * 1024 * MIB / VALUE_BYTES)
        with tempfile.TemporaryDirectory() as scratch:
            folder = (options.folder or Path(scratch)).resolve() / f"{gib:g}-gib"
            if not folder.exists():
                folder.mkdir(parents=True)
                fill(folder, rows)
            results.append(result := measure(folder, rows))
        print(
            f"{gib:g} GiB, {rows:,} rows, {result.files:,} tables: {result.peak_mib:.1f} MiB at "
            f"the peak"
        )
        for name, used_ms in result.jobs_ms.items():
            print(f"  {used_ms:5.1f} ms  {name}", flush=True)
    growth_mib = results[-1].peak_mib - results[0].peak_mib
    longest_ms = max(max(result.jobs_ms.values(), default=0) for result in results)
    print(f"Memory grew by {growth_mib:.1f} MiB, and the longest job took {longest_ms:.1f} ms.")
    return 0 if growth_mib < GROWTH_MIB_MAX and longest_ms < JOB_MS_MAX else 1


if __name__ == "__main__":
    sys.exit(main())
