"""What the twin of a ring of three costs, beside a restore of the same local backup.

    python -m bench.twins [KEYS] [--folder FOLDER]

The ring holds small Redis keys, and 300 MiB of objects for every 500,000 of them. The CPU is that of
`anel branch`, `anel up` and the nodes, until every port has answered. The disk is what the twin does
not share with the backup once it is at rest, without the nodes' reserves. The command fails if a
twin takes more than a tenth of the restore's CPU, a twentieth of the backup's disk, or twice the CPU
of a twin with a tenth of the data. Backups in FOLDER are kept, and used again by the next run.
"""

import argparse
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from redis import Redis

from anel.limits import MIB
from anel.storage.space.reserve import NAME as RESERVE
from anel.testing.free_ports import free_offset
from bench.meter import Meter
from bench.processes import cpu_s
from bench.reclaim import aws_client
from bench.servers import (
    API_VERSIONS,
    SET,
    START_WAIT_S,
    Server,
    anel,
    doors,
    first_answer,
    page,
    ring,
    running,
)

KEYS = 500_000
VALUE_BYTES = 100
MIB_PER_KEY = 300 / KEYS  # Of objects.
_BATCH = 500
REST_S = 10  # For the compactions that a start may cause.
_CQL_OPTIONS, _CQL_SUPPORTED = b"\4\0\0\1\5\0\0\0\0", b"\x84\0\0\1\6"


def make_backup(folder: Path, backup: Path, keys: int) -> None:
    with ring(folder, 3, replication=3) as server:
        with Redis(*server.addresses[0]) as client:
            for first in range(0, keys, _BATCH):
                numbers = range(first, min(keys, first + _BATCH))
                client.mset({f"key:{each:09}": os.urandom(VALUE_BYTES) for each in numbers})
        s3 = aws_client(server, "s3")
        s3.create_bucket(Bucket="objects")
        for number in range(round(keys * MIB_PER_KEY)):
            s3.put_object(Bucket="objects", Key=str(number), Body=os.urandom(MIB))
        meter = Meter(folder)
        meter.settle()
        meter.run("backup", "--to", str(backup))


def ask_every_port(told: dict[str, Any]) -> None:
    until_s = time.perf_counter() + START_WAIT_S
    first_answer(doors(told, "resp")[0], SET, b"+OK", until_s)
    first_answer(doors(told, "cql")[0], _CQL_OPTIONS, _CQL_SUPPORTED, until_s)
    first_answer(doors(told, "kafka")[0], API_VERSIONS, b"\0\0", until_s)
    s3 = aws_client(Server("twin", [], [], 0, aws=doors(told, "aws")), "s3")
    assert len(s3.get_object(Bucket="objects", Key="0")["Body"].read()) == MIB
    page(doors(told, "http")[0], "/status")


def measure_twin(folder: Path, backup: Path) -> tuple[float, float]:
    """Return a twin's CPU seconds, and its disk as a share of the backup's."""
    twin, before_s = folder / "twin", _children_s()
    command = [anel(), "branch", str(twin), "--from", str(backup)]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    branch_s = _children_s() - before_s
    command = [
        anel(),
        "up",
        "--json",
        "--data",
        str(twin),
        "--port-offset",
        str(free_offset(3)),
    ]
    with running(command, folder / "twin.log") as child:
        assert child.stdout is not None
        told = json.loads(next(line for line in child.stdout if line.startswith("{")))
        pids = [child.pid, *(node["pid"] for node in told["nodes"])]
        ask_every_port(told)
        used_s = branch_s + cpu_s(pids)
        Meter(folder).settle()
        settled_s = branch_s + cpu_s(pids)
        time.sleep(REST_S)
        shared = _files(backup)
        own = sum(size for inode, size in _files(twin).items() if inode not in shared)
    shutil.rmtree(twin)
    share = own / sum(shared.values())
    print(
        f"twin of {backup.name}: {used_s:.1f} s, of which {branch_s:.1f} s in `anel branch`, and "
        f"{settled_s:.1f} s until in sync; {own / MIB:.0f} MiB of its own, {share:.1%} of the backup",
        flush=True,
    )
    return used_s, share


def _children_s() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def _files(folder: Path) -> dict[int, int]:
    """Return the allocated bytes of each file, by inode."""
    found = (
        path.stat() for path in folder.rglob("*") if path.is_file() and path.name != RESERVE
    )
    return {each.st_ino: each.st_blocks * 512 for each in found}


def measure(folder: Path, keys: int) -> bool:
    """Print the costs, and return whether they are within their bounds."""
    costs = []
    for count in (keys // 10, keys):
        backup = folder / f"backup-{count}"
        if not backup.exists():
            make_backup(folder, backup, count)
        costs.append(measure_twin(folder, backup))
    (small_s, _), (large_s, share) = costs
    with ring(folder, 3, replication=3):  # It has written a key.
        restore_s = Meter(folder).cost_s("restore", "--replace", str(backup))
    print(
        f"restore of {backup.name}: {restore_s:.1f} s; the twin takes {large_s / restore_s:.1%} "
        f"of that, and {large_s / small_s:.2f} times the CPU of the small one"
    )
    return large_s <= restore_s / 10 and share <= 1 / 20 and large_s <= 2 * small_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("keys", type=int, nargs="?", default=KEYS)
    parser.add_argument("--folder", type=Path)
    options = parser.parse_args()
    os.environ.setdefault("ANEL_LIMITS_WRITE_TIMEOUT_MS", "30000")  # For a busy machine.
    with tempfile.TemporaryDirectory() as scratch:
        sys.exit(not measure(options.folder or Path(scratch), options.keys))


if __name__ == "__main__":
    main()
