"""What S3's requests cost: beside moto and SeaweedFS, MinIO, or /files, by the size of the objects.

Anel answers after its fsync. moto keeps objects in memory, and SeaweedFS does not sync its writes.
"""

import argparse
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from functools import partial
from http.client import HTTPConnection
from io import BytesIO
from pathlib import Path
from typing import Any

from bench.load import REPLY_WAIT_S, Operation, Workload
from bench.measuring import generate, least, measure
from bench.processes import cpu_s
from bench.reclaim import aws_client
from bench.s3_load import S3_HEADERS, checksum
from bench.servers import Server, minio, moto, ring, seaweedfs

BUCKET, BOTO3_BUCKET = "bench", "boto3"
SMALL_BYTES, SMALL_OBJECTS = 4096, 4000
# The MiB of an object, the objects of a round, and how many are moved at once. boto3 moves an
# object of 8 MiB or more in pieces of that size, ten at a time.
BOTO3_LOADS = ((2, 64, 4), (64, 2, 1))
LARGE_MIB = 100
CONNECTIONS = 32
METHODS: dict[str, Operation] = {"PUT": "SET", "GET": "GET"}


def s3(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure one node in turns with its peers, then three nodes."""
    with ring(folder, 1, replication=1) as node:
        with moto(folder) as flask, seaweedfs(folder) as weed:
            yield from _small([node, *filter(None, (flask, weed))], options)
        with minio(folder) as peer:
            yield from _with_boto3([node, *filter(None, [peer])], options.rounds)
        yield from _large(node, options.rounds)
    with ring(folder, 3, replication=3) as nodes:
        yield from _small([nodes], options)
        yield from _with_boto3([nodes], options.rounds)
        yield from _large(nodes, options.rounds)


def s3_line(result: dict[str, Any]) -> str:
    ratios = "".join(f", {ratio:.2f} of {name}" for name, ratio in result["ratios"].items())
    return (
        f"RF {result['copies']}, {result['method']} of {result['size']:8}"
        f"{result['cpu_us']:8.0f} us CPU a {result['unit']}{ratios}"
    )


def _small(servers: list[Server], options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    load = Workload(
        [],
        "FILL",
        options.seconds,
        CONNECTIONS,
        1,
        SMALL_OBJECTS,
        SMALL_BYTES,
        protocol="s3",
        table=BUCKET,
    )
    servers = [replace(server, addresses=server.aws) for server in servers]
    for server in servers:
        request(server.aws[0], "PUT", f"/{BUCKET}", b"", S3_HEADERS)
        # A new SeaweedFS makes one upload wait for its volumes, but fails many at once.
        request(server.aws[0], "PUT", f"/{BUCKET}/first", bytes(SMALL_BYTES), S3_HEADERS)
        generate(replace(load, addresses=server.aws))
    for method, operation in METHODS.items():
        rounds = [
            [measure(server, replace(load, operation=operation)) for server in servers]
            for _ in range(options.rounds)
        ]
        own, *others = (least(list(each))["cpu_us"] for each in zip(*rounds, strict=True))
        peers = {peer.name: cpu_us for peer, cpu_us in zip(servers[1:], others, strict=True)}
        yield _result(servers[0], method, "4 KiB", "request", own, peers)


def _with_boto3(servers: list[Server], rounds: int) -> Iterator[dict[str, Any]]:
    """Measure boto3 with its defaults, whose uploads carry a SHA-256 and a CRC-32 without TLS."""
    clients = [aws_client(server, "s3") for server in servers]
    for client in clients:
        client.create_bucket(Bucket=BOTO3_BUCKET)
    for size_mib, count, at_once in BOTO3_LOADS:
        content = os.urandom(size_mib << 20)
        for method in METHODS:
            used_s: list[list[float]] = [[] for _ in servers]
            for turn in range(rounds):
                keys = [f"{size_mib}-{turn}-{number}" for number in range(count)]
                for server, client, own_s in zip(servers, clients, used_s, strict=True):
                    started = cpu_s(server.pids)
                    with ThreadPoolExecutor(at_once) as pool:
                        list(pool.map(partial(_transfer, client, method, content), keys))
                    own_s.append(cpu_s(server.pids) - started)
            own, *others = (min(each) / (count * size_mib) * 1e6 for each in used_s)
            peers = {
                peer.name: cpu_us for peer, cpu_us in zip(servers[1:], others, strict=True)
            }
            yield _result(servers[0], method, f"{size_mib} MiB", "MiB", own, peers)


def _transfer(client: Any, method: str, content: bytes, key: str) -> None:
    if method == "PUT":
        client.upload_fileobj(BytesIO(content), BOTO3_BUCKET, key)
        return
    client.download_fileobj(BOTO3_BUCKET, key, body := BytesIO())
    if body.getvalue() != content:
        raise RuntimeError("the download differs from the upload")


def _large(server: Server, rounds: int) -> Iterator[dict[str, Any]]:
    routes = {
        "S3": (server.aws[0], f"/{BUCKET}/large"),
        "/files": (server.http[0], "/files/large"),
    }
    used_s: dict[tuple[str, str], float] = {}
    for _ in range(rounds):
        for name, (address, path) in routes.items():
            content = os.urandom(LARGE_MIB << 20)
            headers = S3_HEADERS if name == "S3" else {}
            started = cpu_s(server.pids)
            request(
                address,
                "PUT",
                path,
                content,
                headers | {"x-amz-checksum-crc32": checksum(content)},
            )
            stored = cpu_s(server.pids)
            if request(address, "GET", path, None, headers) != content:
                raise RuntimeError("the download differs from the upload")
            for method, took_s in (
                ("PUT", stored - started),
                ("GET", cpu_s(server.pids) - stored),
            ):
                used_s[name, method] = min(took_s, used_s.get((name, method), took_s))
    for method in METHODS:
        own, files = (used_s[name, method] / LARGE_MIB * 1e6 for name in routes)
        yield _result(server, method, f"{LARGE_MIB} MiB", "MiB", own, {"/files": files})


def _result(
    server: Server, method: str, size: str, unit: str, cpu_us: float, peers: dict[str, float]
) -> dict[str, Any]:
    """`ratios` has the work per CPU second, divided by that of each peer."""
    ratios = {name: other_us / cpu_us for name, other_us in peers.items()}
    shape = {"copies": len(server.pids), "method": method, "size": size, "unit": unit}
    return {**shape, "cpu_us": cpu_us, "ratios": ratios}


def request(
    address: tuple[str, int],
    method: str,
    path: str,
    body: bytes | None,
    headers: dict[str, str],
) -> bytes:
    with closing(HTTPConnection(*address, timeout=REPLY_WAIT_S * 6)) as link:
        link.request(method, path, body, headers)
        response = link.getresponse()
        answer = response.read()
    if response.status >= 300:
        raise RuntimeError(f"{method} was answered {response.status}: {answer[:200]!r}")
    return answer
