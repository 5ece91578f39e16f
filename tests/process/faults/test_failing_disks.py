"""Real nodes find a flipped bit behind warm caches, and outlive read errors (CORRECTNESS 6)."""

import json
import os
import signal
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from random import Random

import pytest
from redis import RedisError

from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.waiting import wait_until

HURRIED = str(Path(__file__).parents[1] / "kit" / "hurried")
VALUES = {f"key{number}": Random(number).randbytes(200) for number in range(600)}
VALUES["large"] = Random("large").randbytes(100_000)  # It goes into a blob file.
OBJECT = {"Bucket": "photos", "Key": "cat"}
BODY = Random("cat").randbytes(3_000_000)


@contextmanager
def filled_ring(tmp_path, nodes, **variables):
    """Yield a ring whose rows lie in files, and whose caches are cold."""
    with Ring(
        tmp_path / "data", nodes, has_roles=False, PYTHONPATH=HURRIED, **variables
    ) as ring:
        with ring.clients() as clients:
            for key, value in VALUES.items():
                clients.redis().set(key, value)
            client(clients, "s3").create_bucket(Bucket="photos")
            client(clients, "s3").put_object(**OBJECT, Body=BODY)
        for node in ring.members:
            ring.anel("stop", node)
            ring.start(node)
        yield ring


def live(ring, node=0):
    return ring.data / f"node{node}/store/live"


def set_aside(ring):
    return [path.parts[-3] for path in sorted(ring.data.glob("node*/store/damaged-*"))]


def log(ring, node=0):
    return (ring.data / f"node{node}/anel.log").read_text()


def file_with(ring, pattern, piece, node=0):
    """Return the file of rows, not of Raft's log, that holds some bytes."""
    files = [it for it in sorted(live(ring, node).glob(pattern)) if piece in it.read_bytes()]
    return next((it for it in files if b"default" in it.read_bytes()[-3000:]), files[0])


def flip(path, at):
    with path.open("r+b") as file:
        byte = os.pread(file.fileno(), 1, at)[0]
        os.pwrite(file.fileno(), bytes([byte ^ 1]), at)


def serves_all(ring, node=0):
    """Return False if a request fails. A wrong answer fails the test."""
    with suppress(RedisError, OSError), ring.clients(node) as clients:
        redis = clients.redis()
        assert all(redis.get(key) == value for key, value in VALUES.items())
        return True
    return False


def scrubbed_s(ring):
    with suppress(FileNotFoundError):
        return json.loads((live(ring) / "scrub.json").read_text())["finished_s"] or 0
    return 0


def wait_for_a_whole_scrub(ring, unless=lambda: False):
    for _ in range(2):  # The first one may have begun already.
        since_s = time.time()
        wait_until(lambda since_s=since_s: unless() or scrubbed_s(ring) > since_s)


@contextmanager
def failing_reads(ring, files_by_node):
    """Answer every read of some files with EIO."""
    with ExitStack() as stack:
        for node, files in files_by_node.items():
            calls = "read,pread64,readv"
            command = ["strace", "-f", "-o", os.devnull, "-p", str(ring.up.pid(node))]
            command += [
                f"--trace={calls}",
                f"--inject={calls}:error=EIO",
                *(f"-P{it}" for it in files),
            ]
            tracer = stack.enter_context(subprocess.Popen(command, stderr=subprocess.PIPE))
            stack.callback(tracer.send_signal, signal.SIGINT)
            assert b"attached" in tracer.stderr.readline()
        yield


@pytest.mark.parametrize("place", ["row", "footer", "large value", "part"])
def test_the_next_scrub_finds_a_flipped_bit_behind_warm_caches(tmp_path, place):
    pattern, piece = {
        "large value": ("db/*.blob", VALUES["large"][50:80]),
        "part": ("parts/*/*.part", BODY[50:80]),
    }.get(place, ("db/*.sst", VALUES["key5"][50:80]))
    with filled_ring(tmp_path, 1) as ring:
        assert serves_all(ring)
        with ring.clients() as clients:
            assert client(clients, "s3").get_object(**OBJECT)["Body"].read() == BODY
        path = file_with(ring, pattern, piece)
        if place == "footer":  # No read of a row meets it, so only the parity can tell.
            wait_until((live(ring) / "parity" / path.stem).exists)
        flip(
            path,
            path.stat().st_size - 3 if place == "footer" else path.read_bytes().index(piece),
        )

        def is_found():
            return set_aside(ring) or "the part is lost" in log(ring)

        wait_for_a_whole_scrub(ring, unless=is_found)
        assert is_found()
        assert bool(set_aside(ring)) == (place != "part")


def test_no_node_is_added_to_a_lone_node_whose_store_is_set_aside(tmp_path):
    with filled_ring(tmp_path, 1) as ring:
        path = file_with(ring, "db/*.sst", piece := VALUES["key5"][50:80])
        flip(path, path.read_bytes().index(piece))
        wait_until(lambda: set_aside(ring))
        wait_until(lambda: [it["state"] for it in ring.status(0)["nodes"]] == ["recovering"])
        with pytest.raises(AssertionError, match="no running node has a whole store"):
            ring.anel("add")
        assert not (ring.data / "node1").exists()


def is_in_memory(folder):
    return subprocess.check_output(["stat", "-f", "-c", "%T", folder]) == b"tmpfs\n"


@pytest.mark.only_if(not is_in_memory(tempfile.gettempdir()), reason="a tmpfs reads no disk")
def test_only_one_scrub_a_day_reads_the_disk(tmp_path):
    def bytes_read_after(seconds):
        """Restart the node as if its last daily pass were so much older, and let it scrub."""
        ring.anel("stop", 0)
        saved = json.loads((progress := live(ring) / "scrub.json").read_text())
        progress.write_text(json.dumps(saved | {"uncached_s": saved["uncached_s"] - seconds}))
        files = [it for kind in ("sst", "blob", "part") for it in live(ring).rglob(f"*.{kind}")]
        size_bytes = sum(len(it.read_bytes()) for it in files)  # Now the kernel has them all.
        ring.start(0)
        wait_for_a_whole_scrub(ring)
        lines = Path(f"/proc/{ring.up.pid(0)}/io").read_text().splitlines()
        return int(dict(line.split(": ") for line in lines)["read_bytes"]), size_bytes

    with filled_ring(tmp_path, 1) as ring:
        wait_for_a_whole_scrub(ring)
        daily_bytes, size_bytes = bytes_read_after(86_400)
        usual_bytes, _ = bytes_read_after(0)
    tell(
        f"of {size_bytes} bytes, a daily pass read {daily_bytes}, and other rounds {usual_bytes}"
    )
    assert daily_bytes >= size_bytes > len(BODY) > usual_bytes


@pytest.mark.strace
def test_an_outage_of_all_disks_sets_nothing_aside(tmp_path):
    """In the short form, the outage is longer than the time after which an error would last."""
    outage_s, lasting_s = by_length(10, 60), by_length(3, 120)
    with filled_ring(tmp_path, 3, LASTING_S=str(lasting_s)) as ring:
        pids = [ring.up.pid(node) for node in ring.members]
        files = {
            node: [it for it in live(ring, node).parents[1].rglob("*") if it.is_file()]
            for node in ring.members
        }
        with failing_reads(ring, files):
            wait_until(
                lambda: all("Input/output error" in log(ring, it) for it in ring.members)
            )
            until_s = time.monotonic() + outage_s
            while time.monotonic() < until_s:
                for node in ring.members:
                    with suppress(RedisError, OSError), ring.clients(node) as clients:
                        clients.redis().set("key1", VALUES["key1"])
                    serves_all(ring, node)
                time.sleep(1)
        wait_until(lambda: all(serves_all(ring, node) for node in ring.members))
        wait_until(lambda: not any(ring.metric(it, "anel_parts_lost") for it in ring.members))
        with ring.clients() as clients:
            assert client(clients, "s3").get_object(**OBJECT)["Body"].read() == BODY
        assert set_aside(ring) == []
        assert [ring.up.pid(node) for node in ring.members] == pids


@contextmanager
def unreadable_table(ring, node, *, is_compacted):
    """Fail the reads of one sstable. A compaction that meets them restarts the node."""
    for _ in range(3):  # A compaction may replace the table without meeting an error.
        table = file_with(ring, "db/*.sst", VALUES["key5"][50:80], node)
        with ring.clients(node) as clients:
            for key in list(VALUES)[:9]:
                clients.redis().set(key, VALUES[key])
        with failing_reads(ring, {node: [table]}):
            if not is_compacted or compaction_fails(ring, node, table):
                yield
                return
    pytest.fail("no compaction has met the failing reads")


def compaction_fails(ring, node, table):
    def has_failed():
        return "the store cannot be opened now" in log(ring, node)

    with suppress(AssertionError):  # The node may restart before it answers.
        ring.anel("reclaim")
    wait_until(lambda: has_failed() or not table.exists())
    return has_failed()


@pytest.mark.strace
@pytest.mark.parametrize("is_compacted", [True, False])
def test_one_file_that_stays_unreadable_costs_the_store_of_a_node_in_a_ring(
    tmp_path, is_compacted
):
    """A node that cannot open its store has no view of the ring, and must ask its peers."""
    with filled_ring(tmp_path, 3, LASTING_S="10") as ring:
        with unreadable_table(ring, 1, is_compacted=is_compacted):
            wait_until(lambda: set_aside(ring))
        ring.settle()
        assert set_aside(ring) == ["node1"]
        assert serves_all(ring, 1)


@pytest.mark.strace
def test_a_lone_node_keeps_a_store_that_it_cannot_open_until_it_can(tmp_path):
    with filled_ring(tmp_path, 1, LASTING_S="0") as ring:
        with unreadable_table(ring, 0, is_compacted=True):
            assert not serves_all(ring)
        wait_until(lambda: serves_all(ring))
        assert set_aside(ring) == []
