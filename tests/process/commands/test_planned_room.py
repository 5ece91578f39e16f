"""The room that the check of `anel restore --replace` demands is the room that the restore uses.

A seed draws a backup and another ring: their sizes, copies, protocols, indexes, and how well each
kind of data compresses. The ring gets the smallest quota that the check accepts, which is read from
its refusals, as an operator would. Other seeds give nearly empty nodes the smallest disk.

Source: docs/design/backups.md#replacing-a-rings-data.
"""

import os
import re
import shutil
import time
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random

import pytest

from anel.cli.backup.backup_commands import backup, restore
from anel.limits import DISK_HEADROOM_BYTES, DISK_HEADROOM_SHARE, KIB, MIB
from anel.storage.folder import size_of
from anel.storage.layout.file_names import DATABASE
from anel.storage.space import reserve
from anel.testing.local_ring import LocalRing
from tests.acceptance.old_release import RELEASE_0_7, is_in_history, sources
from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.clients.kit import cql_target
from tests.clients.kit.redis_client import redis_client
from tests.kit import aws
from tests.kit.kafka import Wire
from tests.kit.queues import Queue
from tests.process.commands.test_living_restores import (
    own_temporary_folder,  # noqa: F401 - a fixture.
    run,
    target_and_contact,
)
from tests.process.kit.evidence import tell
from tests.process.kit.waiting import wait_until

LOG_BYTES = DISK_HEADROOM_BYTES // 2
SLACK_BYTES = MIB  # For what an empty store takes, and for the rounding in messages.
UNCOMPACTED_BYTES = 16 * MIB  # What a node may hold beyond its rows just after a restore.
KIND_BYTES = 6 * MIB


class Data:
    """Writes each kind of data into a ring."""

    def __init__(self, ring, stack, random):
        self._ring, self._stack, self._random = ring, stack, random
        self._node = ring.nodes[0]

    def _values(self, size_bytes):
        """Yield values of which none, half or most is redundant."""
        noise_bytes = int(size_bytes * self._random.choice([1, 1, 0.5, 0.1]))
        for _ in range(KIND_BYTES // size_bytes):
            yield self._random.randbytes(noise_bytes).ljust(size_bytes, b".")

    def _aws(self, service):
        return self._stack.enter_context(closing(aws.connect(self._node.url("aws"), service)))

    def keys(self):
        with redis_client(self._node.address("resp")) as keys:
            for number, value in enumerate(self._values(16 * KIB)):
                keys.set(f"key{number}", value)

    def small_keys(self):
        with redis_client(self._node.address("resp")) as keys:
            for start in range(0, 20_000, 1_000):
                numbers = range(start, start + 1_000)
                keys.mset({f"{{{start}}}{it}": self._random.randbytes(20) for it in numbers})

    def one_list(self):
        with redis_client(self._node.address("resp")) as keys:
            for value in self._values(24 * KIB):
                keys.rpush("list", value)

    def objects(self):
        s3 = self._aws("s3")
        s3.create_bucket(Bucket="files")
        for number, value in enumerate(self._values(self._random.choice([40 * KIB, MIB]))):
            s3.put_object(Bucket="files", Key=str(number), Body=value)

    def items(self):
        db, types = self._aws("dynamodb"), {"p": "S", "g": "B"}
        indexes = [aws.index("by_g", "g")]
        aws.create_table(db, "orders", types=types, GlobalSecondaryIndexes=indexes)
        items = [
            {"p": {"S": str(number)}, "g": {"B": value[:900]}, "v": {"B": value}}
            for number, value in enumerate(self._values(16 * KIB))
        ]
        aws.fill(db, "orders", items)

    def messages(self):
        queue = Queue(self._aws("sqs"), "jobs")
        for value in self._values(48 * KIB):
            queue.send(value.hex())

    def records(self):
        with Wire(self._node.address("kafka")) as kafka:
            kafka.create("events")
            for value in self._values(64 * KIB):
                kafka.append("events", (b"key", value), time_ms=time.time_ns() // 1_000_000)

    def rows(self):
        copies = self._random.randint(1, min(3, len(self._ring.nodes)))
        with cql_target.of_ring(self._ring).session() as cql:
            create_shop(cql, copies, self._random.choice(["", "KEYS"]))
            insert = cql.prepare("INSERT INTO shop.items (id, tags) VALUES (?, ?)")
            for number, value in enumerate(self._values(16 * KIB)):
                tags = {
                    value[at : at + 512]: value[at + 512 : at + KIB]
                    for at in range(0, len(value), KIB)
                }
                cql.execute(insert, (number, tags))


KINDS = [name for name in vars(Data) if not name.startswith("_")]


def create_shop(cql, copies, indexed):
    replication = {"class": "SimpleStrategy", "replication_factor": copies}
    cql.execute(f"CREATE KEYSPACE shop WITH replication = {replication}")
    cql.execute("CREATE TABLE shop.items (id int PRIMARY KEY, tags map<blob, blob>)")
    if indexed:
        cql.execute(f"CREATE INDEX ON shop.items ({indexed}(tags))")


def alter_redis(ring, copies):
    replication = {"class": "SimpleStrategy", "replication_factor": copies}
    with cql_target.of_ring(ring).session() as cql:
        cql.execute(f"ALTER KEYSPACE redis WITH replication = {replication}")
    views = [node.server.node.ring for node in ring.nodes]
    wait_until(lambda: not any(each.view.change for each in views))


def set_quota(ring, quota_bytes):
    for node in ring.nodes:  # Settings are frozen, and a restart would read them anew.
        object.__setattr__(node.server.node.settings, "disk_quota_bytes", int(quota_bytes))


def with_margins(size_bytes):
    return size_bytes * (1 + DISK_HEADROOM_SHARE) + DISK_HEADROOM_BYTES + LOG_BYTES


def bytes_after(words, refusal):
    number, unit = re.search(rf"{words} ([\d.]+) (\w+)", refusal).groups()
    return float(number) * {"B": 1, "KiB": KIB, "MiB": MIB}[unit]


def need_in(refusal):
    return bytes_after("would get about", refusal)


def smallest_quota(ring, words):
    """Raise the quota until the check accepts it; return that, and the largest planned share."""
    need_bytes = 0
    for _ in range(len(ring.nodes) + 1):  # Each refusal names a node that needs more.
        set_quota(ring, quota_bytes := with_margins(need_bytes + 64 * KIB))
        if not (refusals := run(restore, *words, "--check", code=None)["refusals"]):
            return quota_bytes, need_bytes
        need_bytes = need_in(*refusals)
    raise AssertionError(refusals)


def stored_bytes(ring, node):
    """Return what a node's rows take once they have left its commit log."""
    store = node.server.node.store
    rows = store.families()[0]
    ring.call(rows.flush)
    names = "live-sst-files-size", "live-blob-file-size"
    return store.parts.size_bytes + sum(
        rows.property_int_value(f"rocksdb.{it}") for it in names
    )


def compare(ring, words):
    quota_bytes, planned_bytes = smallest_quota(ring, words)
    run(restore, *words)  # It does not run out of room.
    used_bytes = max(stored_bytes(ring, node) for node in ring.nodes)
    tell(f"{planned_bytes / MIB:.1f} MiB were planned, and {used_bytes / MIB:.1f} MiB used")
    assert used_bytes <= planned_bytes + SLACK_BYTES
    assert planned_bytes <= 1.5 * used_bytes + SLACK_BYTES
    # A node refuses writes without its headroom, so that is part of the room which it uses.
    assert quota_bytes <= 2 * (used_bytes + DISK_HEADROOM_BYTES)


def back_up(tmp_path, random, nodes, kinds):
    with LocalRing(nodes, replication=min(3, nodes)) as ring, ExitStack() as stack:
        data = Data(ring, stack, random)
        for kind in kinds:
            getattr(data, kind)()
        run(backup, "--target", *target_and_contact(ring, tmp_path))


@pytest.mark.parametrize("seed", range(len(KINDS)))
def test_the_planned_room_is_the_room_that_is_used(tmp_path, seed):
    random = Random(seed)
    kinds = sorted({KINDS[seed % len(KINDS)], *random.sample(KINDS, random.randint(1, 2))})
    before, after = random.choice([(1, 3), (1, 5), (3, 1), (3, 4), (2, 3), (1, 1)])
    tell(f"{', '.join(kinds)}, from {before} nodes into {after}")
    back_up(tmp_path, random, before, kinds)
    copies = random.choice([0, 0, min(2, after)])  # With 0 the ring chooses.
    with LocalRing(after, replication=copies) as ring:
        if "rows" in kinds and random.random() < 0.5:
            with cql_target.of_ring(ring).session() as cql:
                create_shop(cql, random.randint(1, min(3, after)), "VALUES")
        compare(ring, [*target_and_contact(ring, tmp_path), "--replace"])


@pytest.mark.parametrize(("founded_with", "altered_to"), [(0, 1), (1, 3)])
def test_altered_copies_of_redis_say_nothing_about_an_unused_protocol(
    tmp_path, founded_with, altered_to
):
    back_up(tmp_path, Random(1), 1, ["objects", "keys"])
    with LocalRing(3, replication=founded_with) as ring:
        alter_redis(ring, altered_to)
        compare(ring, [*target_and_contact(ring, tmp_path), "--replace"])


class SharedDisk:
    """Tells a ring's nodes that their folders are alone on a disk of `size_bytes`."""

    def __init__(self, ring, monkeypatch, size_bytes):
        self.size_bytes, self._ring = size_bytes, ring
        self._folders = [Path(node.server.config.data) for node in ring.nodes]
        real = shutil.disk_usage

        def disk_usage(path):
            is_ours = any(map(Path(path).is_relative_to, self._folders))
            return real(path)._replace(free=self.free_bytes()) if is_ours else real(path)

        monkeypatch.setattr(shutil, "disk_usage", disk_usage)

    def free_bytes(self):
        used_bytes = 0
        for top in self._folders:
            for folder, _, names in os.walk(top):
                used_bytes += sum(size_of(Path(folder, name)) for name in names)
        return max(0, int(self.size_bytes) - used_bytes)

    def free_bytes_beside_full_logs(self):
        """Return what would be free if each commit log were at its largest, as it may soon be."""
        logs = [log for folder in self._folders for log in folder.rglob(f"{DATABASE}/*.log")]
        return self.free_bytes() + sum(map(size_of, logs)) - len(self._folders) * LOG_BYTES

    def has_grown_reserves(self):
        """Return whether every reserve has its final size, or can take no more."""
        for node, folder in zip(self._ring.nodes, self._folders, strict=True):
            wanted_bytes = reserve.reserve_bytes_for(node.server.node.store.disk_bytes())
            if size_of(folder / reserve.NAME) < wanted_bytes:
                return self.free_bytes() <= DISK_HEADROOM_BYTES + 4 * MIB
        return True


def back_up_with_0_7(tmp_path, random):
    """That release keeps objects in RocksDB, where these logs shrink to a small fraction."""
    old = sources(tmp_path, RELEASE_0_7)
    with (
        Ring(tmp_path / "old", 1, sources=old, has_roles=False) as ring,
        ring.clients() as clients,
    ):
        s3 = client(clients, "s3")
        s3.create_bucket(Bucket="logs")
        for number in range(random.randint(30, 45)):
            s3.put_object(
                Bucket="logs", Key=str(number), Body=b"GET /orders 200\n" * (MIB // 16)
            )
    # A start flushes the commit log, which is not compressed.
    with Ring(tmp_path / "old", 1, sources=old, has_roles=False) as ring:
        ring.anel("backup", "--target", tmp_path / "target")


@pytest.mark.only_if(is_in_history(RELEASE_0_7), reason="the history lacks release 0.7")
@pytest.mark.parametrize("seed", range(6))
def test_the_disk_that_a_refusal_asks_for_suffices_for_nearly_empty_nodes(
    tmp_path, monkeypatch, seed
):
    random = Random(seed)
    if seed % 2:
        back_up(tmp_path, random, 1, random.sample(KINDS, 5))
    else:
        back_up_with_0_7(tmp_path, random)
    nodes = (1, 3, 2)[seed % 3]
    with LocalRing(nodes, replication=nodes) as ring:
        words = [*target_and_contact(ring, tmp_path), "--replace"]
        disk = SharedDisk(ring, monkeypatch, 2 * DISK_HEADROOM_BYTES)
        wait_until(disk.has_grown_reserves)
        asked = []
        # A refusal shows no room below 0, so it may take several.
        while refusals := run(restore, *words, "--check", code=None)["refusals"]:
            asked.append(need_in(*refusals) - bytes_after("has room for", *refusals))
            assert len(asked) < 20, refusals
            disk.size_bytes += asked[-1] + MIB // 8  # The message rounds its figures.
        assert asked
        run(restore, *words)
        wait_until(disk.has_grown_reserves)
        left_bytes = disk.free_bytes_beside_full_logs()
        tell(
            f"{left_bytes / MIB:.0f} of {disk.size_bytes / MIB:.0f} MiB stay free beside full logs"
        )
        assert disk.free_bytes() > DISK_HEADROOM_BYTES
        assert left_bytes > DISK_HEADROOM_BYTES - nodes * UNCOMPACTED_BYTES
        with redis_client(ring.nodes[0].address("resp")) as keys:
            assert keys.set("new", "value")
