"""Nodes with many objects: how space comes back, and what their upkeep costs.

    python -m bench.many_objects delete [--nodes 1] [--gib 20] [--in-blobs] [--costs]
    python -m bench.many_objects files [--count 500000] [--folder DIR]

`delete` uploads objects of 0.2 to 5 MiB, and deletes a random 5 % and then 30 %. Nine tenths of that
space must be back within two minutes, and less than a twentieth of it may be written meanwhile.

`files` gives a node tiny part files. An upload must cost at most a quarter more than on an empty
node, and backups must succeed under writes.

A client sets small keys all the while, and must never fail. The command exits with 1 otherwise.
"""

import argparse
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from random import Random, choice
from statistics import median
from threading import Event

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from anel.limits import MIB
from bench.meter import Meter, wait_until
from bench.processes import cpu_s, io_bytes, peak_mib
from bench.s3 import BUCKET, request
from bench.s3_load import S3_HEADERS
from bench.servers import ROOT, Server, metric, ring
from tests.comparison.launcher.sitecustomize import VARIABLE

GIB = 1 << 30
FREED_SHARE, FREED_S, WRITTEN_SHARE, UPLOAD_RATIO_MAX = 0.9, 120, 1 / 20, 1.25
TIMEOUT_S, SETTLING_S = 900, 120
TINY_BYTES, TINY_PER_OBJECT = 512, 500
DISTINCT_OBJECTS = 20  # Of the tiny parts, since a target would take an fsync for each.
_POOL = os.urandom(64 * MIB)


def body_of(number: int, size: int = 0) -> bytes:
    chance = Random(number)
    size = size or chance.randint(MIB // 5, 5 * MIB)
    start = chance.randrange(len(_POOL) - size)
    return _POOL[start : start + size]


def s3(server: Server, method: str, key: object = "", body: bytes | None = None) -> bytes:
    return request(server.aws[0], method, f"/{BUCKET}/{key}", body, S3_HEADERS)


def each(doing: str, work: Callable[[int], object], numbers: Iterable[int]) -> None:
    """Run four clients, and show their progress."""
    numbers, shown_s = list(numbers), time.monotonic()
    with ThreadPoolExecutor(4) as pool:
        for done, _ in enumerate(pool.map(work, numbers)):
            if time.monotonic() > shown_s + 30:
                shown_s = time.monotonic()
                print(f"{doing}: {done:,} of {len(numbers):,}", file=sys.stderr)


def kept_ring(
    folder: Path, nodes: int, constants: dict[str, dict[str, int]] | None = None
) -> AbstractContextManager[Server]:
    """Run a ring whose data stays, with some constants of its modules changed."""
    folder.mkdir(parents=True, exist_ok=True)
    variables = {
        "PYTHONPATH": str(ROOT / "tests" / "comparison" / "launcher"),
        VARIABLE: json.dumps(constants),
    }
    return ring(
        folder, nodes, replication=nodes, variables=variables if constants else {}, is_kept=True
    )


@contextmanager
def meanwhile(what: str, write: Callable[[], object], pause_s: float) -> Iterator[None]:
    """Repeat a write beside the block, and print its longest wait. Its errors pass through."""
    has_ended, waits = Event(), []

    def repeat() -> None:
        while not has_ended.is_set():
            began = time.monotonic()
            write()
            waits.append(time.monotonic() - began)
            has_ended.wait(pause_s)

    with ThreadPoolExecutor(1) as pool:
        client = pool.submit(repeat)
        try:
            yield
        finally:
            has_ended.set()
        client.result()
    print(f"  the longest of {len(waits):,} {what} took {max(waits) * 1000:.0f} ms")


def small_keys(server: Server) -> AbstractContextManager[None]:
    client = redis.Redis(*server.addresses[0], retry=Retry(NoBackoff(), 0))
    return meanwhile("SETs", lambda: client.set(os.urandom(1), "value"), 0.05)


def uploads(server: Server) -> AbstractContextManager[None]:
    return meanwhile("uploads", lambda: s3(server, "PUT", "busy", os.urandom(MIB)), 0.5)


def stored_bytes(folder: Path) -> int:
    size = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                size += os.stat(f"{parent}/{name}").st_size
    return size


# ---------------------------------------------------------------------- deleting


def delete(folder: Path, options: argparse.Namespace) -> bool:
    numbers = list(range(int(options.gib * GIB / (2.6 * MIB))))
    in_blobs = {"anel.limits": {"PART_FILE_BYTES_MIN": GIB}} if options.in_blobs else None
    with kept_ring(folder, options.nodes, in_blobs) as server:
        s3(server, "PUT")
        with small_keys(server):
            each(
                "uploading", lambda number: s3(server, "PUT", number, body_of(number)), numbers
            )
            print(
                f"{len(numbers):,} objects take {stored_bytes(folder) / GIB:.1f} GiB with "
                f"{sum(1 for _ in folder.rglob('*.part')):,} part files"
            )
        Random(1).shuffle(numbers)
        first, second = len(numbers) * 5 // 100, len(numbers) * 35 // 100
        is_good = True
        for doomed in (numbers[:first], numbers[first:second]):
            with small_keys(server):
                is_good &= free(server, folder, doomed, must_ask=options.in_blobs)
        kept = numbers[second:]
        is_good &= all(s3(server, "GET", number) == body_of(number) for number in kept)
        print(f"a node's memory peaked at {max(map(peak_mib, server.pids)):.0f} MiB")
        gib = sum(len(body_of(number)) for number in kept) / GIB
        if options.costs:
            print(f"with {gib:.2f} GiB of objects:")
            back_up(server, folder)
            meter = Meter(folder)
            meter.kill(1)
            print(f"a refill takes {meter.cost_s('replace', '1'):.1f} s of CPU on all nodes")
    if options.costs:
        scrub(folder, options.nodes)
    return is_good


def free(server: Server, folder: Path, doomed: list[int], *, must_ask: bool) -> bool:
    """Delete objects, one during its download; return whether their space came back cheaply."""
    sizes = {number: len(body_of(number)) for number in doomed}
    size, largest = sum(sizes.values()) * len(server.pids), max(sizes, key=sizes.__getitem__)
    before, written = stored_bytes(folder), io_bytes(server.pids, "write_bytes")
    began = time.monotonic()
    with closing(HTTPConnection(*server.aws[0], timeout=TIMEOUT_S)) as link:
        link.request("GET", f"/{BUCKET}/{largest}", headers=S3_HEADERS)
        download = link.getresponse()
        each("deleting", lambda number: s3(server, "DELETE", number), doomed)
        time.sleep(2)
        if download.read() != body_of(largest):
            raise RuntimeError("a running download did not survive the deletion of its object")
    if must_ask:
        Meter(folder).run("reclaim")
    wait_until(lambda: before - stored_bytes(folder) >= FREED_SHARE * size, TIMEOUT_S)
    seconds = time.monotonic() - began
    time.sleep(10)  # What the deletions cause later counts too.
    written = io_bytes(server.pids, "write_bytes") - written
    print(
        f"{size / MIB:,.0f} MiB were deleted; nine tenths were free after {seconds:.0f} s, and "
        f"{written / MIB:,.0f} MiB were written ({written / size:.1%})"
    )
    return must_ask or (seconds <= FREED_S and written < WRITTEN_SHARE * size)


def back_up(server: Server, folder: Path) -> None:
    meter = Meter(folder)
    for which in ("first", "second"):
        before, began = meter.used_s(), time.monotonic()
        read = io_bytes(server.pids, "rchar")
        with small_keys(server), uploads(server):
            report = json.loads(
                meter.run("backup", "--json", "--target", str(folder / "target"))
            )
            print(
                f"the {which} backup takes {time.monotonic() - began:.0f} s, "
                f"{meter.used_s() - before:.1f} s of CPU and a pause of {report['pause_ms']} ms; "
                f"nodes read {(io_bytes(server.pids, 'rchar') - read) / MIB:,.0f} MiB; the command "
                f"has {meter.command_mib:.0f} MiB and a node {peak_mib(server.pids[0]):.0f}"
            )
    entry_bytes = max(entry.stat().st_size for entry in folder.glob("target/backups/*"))
    print(f"a backup's list of chunks has {entry_bytes / MIB:.1f} MiB")


def scrub(folder: Path, nodes: int) -> None:
    hurried = {"anel.storage.upkeep": {"SCRUB_RECORDS_PER_S": 10**6}}
    with kept_ring(folder, nodes, hurried) as server:
        pids = server.pids
        used_s, read = cpu_s(pids), io_bytes(pids, "rchar")
        time.sleep(20)
        each_s = (cpu_s(pids) - used_s) / (io_bytes(pids, "rchar") - read) * GIB
    print(f"the scrub takes {each_s:.1f} s of CPU for each GiB of a node")


# ---------------------------------------------------------------------- many files


def files(folder: Path, options: argparse.Namespace) -> bool:
    tiny = {
        "anel.limits": {"PART_FILE_BYTES_MIN": TINY_BYTES, "FILE_PARTS_UNDER_WAY": 64},
        "anel.files.rows": {"PART_BYTES": TINY_BYTES},
        "anel.doors.kit.parts.writer": {"_PART_COST": 1},
    }
    full, size = folder / "full", TINY_BYTES * TINY_PER_OBJECT
    bodies = [body_of(number, size) for number in range(DISTINCT_OBJECTS)]
    with kept_ring(full, 1, tiny) as server:
        s3(server, "PUT")
        present = int(metric(server.http[0], "anel_part_files"))
        each(
            "uploading",
            lambda number: s3(server, "PUT", f"tiny-{number}", choice(bodies)),
            range(present, options.count, TINY_PER_OBJECT),
        )
    count = sum(name.endswith(".part") for *_, names in os.walk(full) for name in names)
    with kept_ring(folder / "empty", 1) as empty, kept_ring(full, 1) as server:
        time.sleep(SETTLING_S)  # After a start, the node audits its files.
        for name, node in (("no", empty), (f"{count:,}", server)):
            print(
                f"with {name} files a node starts in {node.ready_s:.1f} s, and has used "
                f"{cpu_s(node.pids):.1f} s of CPU and {peak_mib(node.pids[0]):.0f} MiB after {SETTLING_S} s"
            )
        s3(empty, "PUT")
        turns = [(upload_s(server), upload_s(empty)) for _ in range(7)]
        ratio, net = (
            median(own[kind] / other[kind] for own, other in turns) for kind in (0, 1)
        )
        print(
            f"an upload costs {ratio:.2f} times as much, or {net:.2f} without background work"
        )
        back_up(server, full)
    return bool(count >= options.count and ratio <= UPLOAD_RATIO_MAX)


def upload_s(server: Server) -> tuple[float, float]:
    """Return the CPU of some uploads, with and without that of resting for as long."""
    before, began, body = cpu_s(server.pids), time.monotonic(), body_of(0, 2 * MIB)
    each("uploading", lambda number: s3(server, "PUT", f"{began}-{number}", body), range(32))
    after = cpu_s(server.pids)
    time.sleep(time.monotonic() - began)
    return after - before, after - before - (cpu_s(server.pids) - after)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    trials = {"delete": delete, "files": files}
    parser.add_argument("trial", choices=trials)
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1)
    parser.add_argument("--gib", type=float, default=20)
    parser.add_argument("--count", type=int, default=500_000)
    parser.add_argument(
        "--in-blobs",
        action="store_true",
        help="store all parts in RocksDB, and run `anel reclaim`",
    )
    parser.add_argument(
        "--costs", action="store_true", help="also measure backups, a refill and the scrub"
    )
    parser.add_argument(
        "--folder", type=Path, help="keep the data here; `files` goes on from it"
    )
    options = parser.parse_args()
    if options.costs and options.nodes == 1:
        parser.error("--costs needs --nodes 3")
    with tempfile.TemporaryDirectory() as name:
        is_good = trials[options.trial](options.folder or Path(name), options)
    sys.exit(not is_good)


if __name__ == "__main__":
    main()
