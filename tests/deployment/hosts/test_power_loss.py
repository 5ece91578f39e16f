"""All nodes lose power at one instant, under writes at every port, and start again.

Each node has an ext4 file system of its own on a loop device, which needs root. A power loss shuts
these down without writing their data or their journals, so they forget what was not synced.
"""

import fcntl
import os
import signal
import struct
import threading
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from random import Random

import pytest

from anel.limits import KIB
from tests.deployment.hosts.network import run
from tests.deployment.hosts.ports import Ports
from tests.process.kit.evidence import tell
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, all_are_up, own_offset
from tests.process.kit.up_process import UpProcess, anel, is_running
from tests.process.kit.waiting import wait_until

NODES = 3
WRITES = 20  # Every port has so many more writes acknowledged before each power loss.
_SHUTDOWN, _NO_LOG_FLUSH = 0x8004587D, 2  # EXT4_IOC_SHUTDOWN and its flag, from linux/ext4.h.


class Disk:
    """A file system in an image, mounted on a node's folder."""

    def __init__(self, image, folder):
        self._image, self.folder = image, folder
        folder.mkdir(parents=True)
        run("truncate", "--size", "4G", str(image))
        run("mkfs.ext4", "-q", str(image))
        self._mount()
        (folder / "lost+found").rmdir()  # `anel up` begins a ring only in empty folders.

    def lose_power(self):
        folder = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(folder, _SHUTDOWN, struct.pack("I", _NO_LOG_FLUSH))
        finally:
            os.close(folder)

    def regain_power(self):
        self.unmount()
        # A mount namespace of another process may still hold the image, so a copy is mounted.
        copy = self._image.with_suffix(".copy")
        run("cp", "--sparse=always", str(self._image), str(copy))
        copy.replace(self._image)
        self._mount()

    def unmount(self):
        run("umount", "--lazy", str(self.folder))

    def _mount(self):
        run("mount", "-o", "loop", str(self._image), str(self.folder))


@pytest.fixture
def disks(tmp_path):
    with ExitStack() as stack:
        made = []
        for node in range(NODES):
            image = tmp_path / f"disk{node}.img"
            made.append(Disk(image, tmp_path / "data" / f"node{node}"))
            stack.callback(image.unlink)
            stack.callback(made[-1].unmount)
        yield made


def body_of(name):
    """Return a body; every tenth is large, because S3 stores large objects in another way."""
    return Random(name).randbytes(1_200 * KIB if name.endswith("0") else 3 * KIB)


class Ledger(Ports):
    """Writes new names through every port, and remembers which were acknowledged."""

    def __init__(self, up, stack):
        super().__init__(up, 0, stack)
        self._writes = {
            "redis": lambda name: self.redis.set(name, name),
            "cql": lambda name: self.cql.execute(
                "INSERT INTO shop.notes (id) VALUES (%s)", [name]
            ),
            "dynamodb": lambda name: self.dynamodb.put_item(
                TableName="notes", Item={"id": {"S": name}}
            ),
            "sqs": lambda name: self.sqs.send_message(QueueUrl=self.queue, MessageBody=name),
            "s3": lambda name: self.s3.put_object(Bucket="notes", Key=name, Body=body_of(name)),
            "kafka": lambda name: self.kafka.append(self.topic, name.encode()),
        }
        self.acknowledged = {port: set() for port in self._writes}
        self._numbers = count()
        self._received = set()

    @contextmanager
    def writing(self):
        """Write in one thread for each port; the block begins once all are under way."""
        is_over = threading.Event()

        def repeat(port):
            while not is_over.wait(0.01):
                name = f"note{next(self._numbers)}"
                with suppress(Exception):  # A write without an answer may be stored or not.
                    self._writes[port](name)
                    self.acknowledged[port].add(name)

        wanted = {port: count + WRITES for port, count in self.counts().items()}
        threads = [threading.Thread(target=repeat, args=[port]) for port in self._writes]
        for thread in threads:
            thread.start()
        try:
            wait_until(
                lambda: all(self.counts()[port] >= wanted[port] for port in wanted),
                showing=self.counts,
            )
            yield
        finally:
            is_over.set()
            for thread in threads:
                thread.join()

    def counts(self):
        return {port: len(names) for port, names in self.acknowledged.items()}

    def lost(self):
        """Return the acknowledged names that are missing, by port."""
        receive = {"QueueUrl": self.queue, "MaxNumberOfMessages": 10, "WaitTimeSeconds": 1}
        while messages := self.sqs.receive_message(**receive, VisibilityTimeout=3_600).get(
            "Messages"
        ):
            self._received |= {message["Body"] for message in messages}
        items = self.dynamodb.get_paginator("scan").paginate(
            TableName="notes", ConsistentRead=True
        )
        found = {
            "redis": {key.decode() for key in self.redis.keys("note*")},
            "cql": {row.id for row in self.cql.execute("SELECT id FROM shop.notes")},
            "dynamodb": set(items.search("Items[].id.S")),
            "sqs": self._received,
            "s3": set(filter(self._has_object, self.acknowledged["s3"])),
            "kafka": {record.value.decode() for record in self.kafka.read(self.topic)},
        }
        lost = {port: names - found[port] for port, names in self.acknowledged.items()}
        return {port: names for port, names in lost.items() if names}

    def _has_object(self, name):
        with suppress(self.s3.exceptions.NoSuchKey):
            return self.s3.get_object(Bucket="notes", Key=name)["Body"].read() == body_of(name)
        return False


class Site:
    """A ring on its own disks, with its clients."""

    def __init__(self, disks, stack, *arguments):
        self._disks, self._stack = disks, stack
        self._arguments = ("--port-offset", own_offset(len(disks)), *arguments)
        self.data = disks[0].folder.parent
        self._start("--nodes", str(NODES))
        self.ledger = Ledger(self.up, stack)

    def command(self, *words):
        """Start a command that the power loss will interrupt."""
        thread = threading.Thread(target=anel, args=[*words, "--data", str(self.data)])
        thread.start()
        self._stack.callback(thread.join)

    def lose_power(self):
        pids = [node["pid"] for node in self.up.ring()["nodes"]]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        for disk in self._disks:
            disk.lose_power()
        self.up.process.kill()
        for pid in pids:
            with suppress(ProcessLookupError):  # A node ends with its supervisor.
                os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not any(map(is_running, pids)))

    def regain_power(self):
        self._stack.close()
        for disk in self._disks:
            disk.regain_power()
        self._start()
        self.ledger.connect(self.up, 0, self._stack)

    def table_files(self):
        return set(self.data.glob("node*/store/**/*.sst"))

    def _start(self, *arguments):
        up = UpProcess(self.data, *self._arguments, *arguments, variables=LONG_NODE_TIMEOUTS)
        self.up = self._stack.enter_context(up)
        wait_until(lambda: all_are_up(up))


def in_steady_use(site):
    pass


def in_a_flush(site):
    before = site.table_files()
    site.command("reclaim")
    wait_until(lambda: site.table_files() - before)


def test_every_acknowledged_write_outlives_a_power_loss_of_all_nodes(disks):
    with ExitStack() as stack:
        site = Site(disks, stack)
        for reach_moment in (in_steady_use, in_a_flush):
            with site.ledger.writing():
                reach_moment(site)
                site.lose_power()
            site.regain_power()
            tell(f"{reach_moment.__name__}: acknowledged {site.ledger.counts()}")
            assert site.ledger.lost() == {}
            assert not list(site.data.glob("node*/damaged-*"))


def test_the_power_loss_takes_writes_that_were_not_synced(disks):
    with ExitStack() as stack:
        site = Site(disks, stack, "--durability", "none")
        with site.ledger.writing():
            site.lose_power()
        site.regain_power()
        assert site.ledger.lost()
