"""The recall and the cost of a search for the ten nearest vectors, beside a Cassandra.

One node each. The vectors are synthetic. Like embeddings, they have 384 components but lie near a
space of far fewer dimensions; on uniform noise no approximate index finds anything.
"""

import argparse
import socket
import struct
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import fmean, median
from typing import Any

import numpy as np

from bench import cql_load as cql
from bench.processes import cpu_s
from bench.servers import Server, cassandra, ring

DIMENSION, LATENT, NOISE = 384, 24, 0.5
NEAREST = 10
QUERIES = 256
IN_FLIGHT = (1, 32)
FILL_IN_FLIGHT = 2  # Cassandra fails inserts into a graph beyond one more than its cores.
WAIT_S = 120


def vectors(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure searches among a tenth of 10**sizes vectors, one at a time and many at once."""
    rows = 10 ** (options.sizes - 1)
    random = np.random.default_rng(1)
    data = random.normal(size=(rows + QUERIES, LATENT)) @ random.normal(
        size=(LATENT, DIMENSION)
    )
    data += random.normal(scale=NOISE, size=data.shape)
    data /= np.linalg.norm(data, axis=1, keepdims=True)
    truth = np.argpartition(data[rows:] @ data[:rows].T, -NEAREST)[:, -NEAREST:].tolist()
    encoded = [vector.astype(">f4").tobytes() for vector in data]
    with ring(folder, 1, replication=1, durability="periodic") as node:
        servers = [node, *filter(None, [cassandra()])]
        for server in servers:
            _fill(server, encoded[:rows])
        for in_flight in IN_FLIGHT:
            rounds = [
                [_search(server, encoded[rows:], truth, in_flight) for server in servers]
                for _ in range(options.rounds)
            ]
            ours, *peer = (
                min(each, key=lambda one: one["cpu_us"]) for each in zip(*rounds, strict=True)
            )
            what = f"ten nearest, {in_flight} at once"
            yield {"what": what, "rows": rows, **ours, "peer": peer[0] if peer else None}


def _fill(server: Server, encoded: Sequence[bytes]) -> None:
    cql.create(server.cql[0], 1, ())
    with socket.create_connection(server.cql[0], WAIT_S) as link:
        cql.start(link)
        for text in (
            f"CREATE TABLE bench.vectors (k int PRIMARY KEY, v vector<float, {DIMENSION}>)",
            "CREATE INDEX ON bench.vectors (v) USING 'sai'",
        ):
            cql.ask(link, cql.QUERY, cql.long_string(text) + b"\0\1\0")
        values = [(struct.pack(">i", key), vector) for key, vector in enumerate(encoded)]
        _run(link, "INSERT INTO bench.vectors (k, v) VALUES (?, ?)", values, FILL_IN_FLIGHT)


def _search(
    server: Server, queries: Sequence[bytes], truth: list[list[int]], in_flight: int
) -> dict[str, float]:
    text = f"SELECT k FROM bench.vectors ORDER BY v ANN OF ? LIMIT {NEAREST}"
    with socket.create_connection(server.cql[0], WAIT_S) as link:
        cql.start(link)
        before_s, began = cpu_s(server.pids), time.perf_counter()
        answers = _run(link, text, [(query,) for query in queries], in_flight)
        used_s, seconds = cpu_s(server.pids) - before_s, time.perf_counter() - began
    # An answer ends with its rows, each a size and an int.
    found = [
        struct.unpack(f">{2 * NEAREST}i", body[-8 * NEAREST :])[1::2] for body, _ in answers
    ]
    return {
        "recall": fmean(len({*keys} & {*best}) for keys, best in zip(found, truth, strict=True))
        / NEAREST,
        "ops_per_s": len(queries) / seconds,
        "p50_us": median(took_s for _, took_s in answers) * 1e6,
        "cpu_us": used_s / len(queries) * 1e6,
    }


def _run(
    link: socket.socket, text: str, calls: Sequence[Sequence[bytes]], in_flight: int
) -> list[tuple[bytes, float]]:
    """Run a statement with each list of values; return the answers and how long each took."""
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    prepared = cql.ask(link, cql.PREPARE, cql.long_string(text))
    head = prepared[4 : 6 + int.from_bytes(prepared[4:6], "big")]
    head += struct.pack(
        ">HBH", cql.LEVELS["ONE"], cql.VALUES | cql.SKIP_METADATA, len(calls[0])
    )
    waiting = enumerate(calls)
    sent: dict[int, tuple[int, float]] = {}
    answers = [(b"", 0.0)] * len(calls)

    def send(stream: int) -> None:
        for number, values in waiting:
            body = head + b"".join(struct.pack(">i", len(value)) + value for value in values)
            sent[stream] = number, time.perf_counter()
            link.sendall(cql.frame(cql.EXECUTE, body, stream))
            return

    for stream in range(in_flight):
        send(stream)
    while sent:
        _, _, stream, opcode, size = cql.HEADER.unpack(cql.receive(link, cql.HEADER.size))
        body = cql.receive(link, size)
        if opcode != cql.RESULT:
            raise cql.Refused(body[6:].decode(errors="replace"))
        number, began = sent.pop(stream)
        answers[number] = body, time.perf_counter() - began
        send(stream)
    return answers
