"""Real small file systems fill up under clients of every port, and get their space back.

It mounts a tmpfs for each node, which needs root.

Source: CORRECTNESS 31.
"""

import os
import shutil
import signal
import subprocess
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from urllib.error import HTTPError

import pytest
from botocore.exceptions import ClientError
from cassandra import InvalidRequest
from redis import Redis
from redis.exceptions import OutOfMemoryError

from anel.doors.kafka.errors import Code
from anel.limits import KIB, MIB
from tests.clients.kit.installing import install, install_python
from tests.clients.kit.task_queue import running
from tests.deployment.hosts.ports import Ports
from tests.kit.kafka import batch
from tests.process.kit.evidence import tell
from tests.process.kit.live_ring import is_at_rest, metric, started
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until

CLIENTS = Path(__file__).parents[2] / "clients"
DISKS_MIB = 170, 250, 250
FULL, EXHAUSTED = 2, 3
TIMEOUT_MS = 180_000
CELERY_TASKS = range(2, 100, 10)  # None is retried: a retry is a new message, which is refused.
BULLMQ_JOBS = range(100, 130)


@pytest.fixture
def data(tmp_path):
    with ExitStack() as stack:
        for node, mib in enumerate(DISKS_MIB):
            folder = tmp_path / "data" / f"node{node}"
            folder.mkdir(parents=True)
            mount = ["mount", "-t", "tmpfs", "-o", f"size={mib}m", "tmpfs", folder]
            subprocess.run(mount, check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", folder], check=True)
        yield tmp_path / "data"


@pytest.fixture(scope="module")
def queues(tmp_path_factory):
    """For Celery and BullMQ: the tasks, the command that sends them, and that of a worker."""
    folder = tmp_path_factory.mktemp("libraries")
    programs = install_python(CLIENTS / "libraries" / "requirements.txt", folder)
    for name in ("tasks.mjs", "package.json", "package-lock.json"):
        shutil.copy(CLIENTS / "nodejs" / name, folder)
    install(["npm", "ci", "--ignore-scripts", "--no-audit", "--prefer-offline"], folder)
    send = f"{programs}/python {CLIENTS}/libraries/send.py celery_tasks"
    return [
        (CELERY_TASKS, send, f"{programs}/celery --app celery_tasks worker --concurrency 1"),
        (BULLMQ_JOBS, f"node {folder}/tasks.mjs send", f"node {folder}/tasks.mjs work"),
    ]


def value_of(number):
    return Random(number).randbytes(MIB)


class Notes(Ports):
    """The same names, stored through every port."""

    def write(self, name):
        """Write through every port, and return the refusals."""
        item, refusals = {"id": {"S": name}}, []
        for write in (
            partial(self.redis.set, name, name),
            partial(self.cql.execute, "INSERT INTO shop.notes (id) VALUES (%s)", [name]),
            partial(self.dynamodb.put_item, TableName="notes", Item=item),
            partial(self.sqs.send_message, QueueUrl=self.queue, MessageBody=name),
            partial(self.sns.publish, TopicArn=self.fan, Message=name),
            partial(self.s3.put_object, Bucket="notes", Key=name, Body=name),
            partial(self.http, "PUT", f"/files/{name}", name.encode()),
        ):
            try:
                write()
            except ClientError as error:
                refusals.append(error.response["Error"]["Code"])
            except HTTPError as error:
                with error:
                    refusals.append(error.code)
            except (OutOfMemoryError, InvalidRequest) as error:
                refusals.append(type(error))
        code = self.kafka.produce(self.topic, batch(name.encode()))["error_code"]
        return refusals + [code] * bool(code)

    def check(self, *names):
        """See that every port has these names, and no other."""
        assert {key.decode() for key in self.redis.keys("note*")} == set(names)
        assert {row.id for row in self.cql.execute("SELECT id FROM shop.notes")} == set(names)
        items = self.dynamodb.scan(TableName="notes", ConsistentRead=True)["Items"]
        assert {item["id"]["S"] for item in items} == set(names)
        listed = self.s3.list_objects_v2(Bucket="notes").get("Contents", [])
        assert {each["Key"] for each in listed} == set(names)
        first, end = self.kafka.bounds(self.topic)
        assert end - first == len(names)
        for name in names:
            assert self.s3.get_object(Bucket="notes", Key=name)["Body"].read() == name.encode()
            assert self.http("GET", f"/files/{name}") == name.encode()

    def delete_oldest(self, name):
        assert self.redis.delete(name) == 1
        self.cql.execute("DELETE FROM shop.notes WHERE id = %s", [name])
        self.dynamodb.delete_item(TableName="notes", Key={"id": {"S": name}})
        self.s3.delete_object(Bucket="notes", Key=name)
        self.http("DELETE", f"/files/{name}")
        self.kafka.delete_records(self.topic, self.kafka.bounds(self.topic)[0] + 1)

    def work_off_sqs(self):
        while messages := self.sqs.receive_message(QueueUrl=self.queue).get("Messages"):
            self.sqs.delete_message(
                QueueUrl=self.queue, ReceiptHandle=messages[0]["ReceiptHandle"]
            )
            yield messages[0]["Body"]


def redis_at(up):
    return Redis("127.0.0.1", up.port(0), retry=None, socket_timeout=60)


def fill_from_outside(folder, leaving_bytes=0):
    with suppress(OSError), (folder / "other").open("ab", buffering=0) as file:
        while shutil.disk_usage(folder).free > leaving_bytes:
            file.write(bytes(MIB))


@pytest.mark.parametrize("size_bytes", [20 * KIB, MIB])
def test_a_full_node_outlives_the_writes_that_it_still_takes(data, size_bytes):
    with started(data, 1) as up, redis_at(up) as client:

        def at_once(commands):
            pipeline = client.pipeline(transaction=False)
            for words in commands:
                pipeline.execute_command(*words)
            return pipeline.execute()

        client.rpush("list", os.urandom(size_bytes))
        with suppress(OutOfMemoryError):
            for key in count():
                client.set(key, os.urandom(size_bytes))
        keys = client.keys("[0-9]*")
        for seconds in range(1_000, 1_005):
            assert all(at_once(("EXPIRE", key, seconds) for key in keys))
        for _ in range(200 * MIB // size_bytes // 20):
            assert all(at_once([("LMOVE", "list", "list", "LEFT", "RIGHT")] * 20))
        assert all(at_once(("DEL", key) for key in keys))
        wait_until(lambda: metric(up, 0, "anel_disk_bytes") < 32 * MIB, within_ms=TIMEOUT_MS)
        wait_until(lambda: metric(up, 0, "anel_disk_level") < FULL)
        assert client.set("new", "value")


@pytest.mark.parametrize("rows", [10, 30_000])
def test_a_node_with_small_rows_starts_on_a_disk_that_was_filled(data, rows):
    with started(data, 1) as up:
        assert (data / "node0" / "reserve").stat().st_size
        with redis_at(up) as client:
            for first in range(0, rows, 10):
                client.mset(
                    {f"{{t}}{key}": os.urandom(1_500) for key in range(first, first + 10)}
                )
        for key in range(2):  # The second time the reserve is gone.
            up.signal(0, signal.SIGKILL)
            wait_until(lambda: not up.pid(0))
            if not key:
                fill_from_outside(data / "node0")
            assert (start := anel("start", "0", "--data", str(data))).returncode == 0, start
            with redis_at(up) as client:
                assert client.strlen(f"{{t}}{rows - 1}") == 1_500
                assert client.delete(f"{{t}}{key}") == 1


def test_full_disks_refuse_growth_and_always_leave_a_way_out(data, queues, tmp_path):
    with started(data, 3) as up, ExitStack() as stack:

        def levels():
            assert all(map(up.pid, range(3))), "a node has ended"
            return [metric(up, node, "anel_disk_level") for node in range(3)]

        def command(*words):
            return anel(*words, "--data", str(data), within_s=TIMEOUT_MS / 1000)

        ports = Notes(up, 1, stack)
        environment = os.environ | {
            "ANEL_TASKS": str(tmp_path),
            "ANEL_URLS": f"redis://127.0.0.1:{up.port(1)}",
            "PYTHONPATH": str(CLIENTS / "libraries"),
        }
        for tasks, send, _ in queues:
            numbers = map(str, (tasks.start, tasks.stop, tasks.step))
            subprocess.run([*send.split(), *numbers], env=environment, check=True)
        assert ports.write("note1") == ports.write("note2") == []

        numbers, stored = count(), []

        def store():
            number = next(numbers)
            ports.redis.set(f"large{number}", value_of(number))
            stored.append(number)

        while levels()[0] < EXHAUSTED:
            store()
        tell(f"one node is exhausted after {len(stored)} MiB")
        assert ports.write("note3") == []
        with suppress(OutOfMemoryError):
            while True:
                store()
        tell(f"the ring is full after {len(stored)} MiB, at the levels {levels()}")

        for node in (1, 2):  # Or a flush might free enough for writing to resume.
            fill_from_outside(data / f"node{node}", leaving_bytes=44 * MIB)
        wait_until(lambda: "are refused" in command("status").stdout)
        refusals = [OutOfMemoryError, InvalidRequest, *["InsufficientStorage"] * 4, 507]
        assert ports.write("note4") == [*refusals, Code.KAFKA_STORAGE_ERROR]
        ports.check("note1", "note2", "note3")
        ports.delete_oldest("note1")
        assert sorted(ports.work_off_sqs()) == sorted(["note1", "note2", "note3"] * 2)
        done = tmp_path / "done"
        done.touch()
        for tasks, _, work in queues:
            with running(work, tmp_path, environment):
                wait_until(
                    lambda tasks=tasks: set(map(int, done.read_text().split())) >= set(tasks),
                    within_ms=TIMEOUT_MS // 3,
                )
                wait_until(lambda: not ports.redis.exists("unacked", "bull:work:active"))
        backup = command("backup", "--target", str(tmp_path / "target"))
        is_unchecked = "is unchecked" in backup.stdout or "is not verified" in backup.stdout
        assert backup.returncode == (3 if is_unchecked else 0), backup
        assert min(levels()) >= FULL

        pids, kept = [up.pid(node) for node in range(3)], stored[::10]
        for number in sorted(set(stored) - set(kept)):
            assert ports.redis.delete(f"large{number}") == 1
        wait_until(lambda: max(levels()) < FULL and is_at_rest(up), within_ms=TIMEOUT_MS)
        assert ports.write("note5") == []
        assert [up.pid(node) for node in range(3)] == pids
        tell(
            f"after the deletions: {[metric(up, n, 'anel_disk_bytes') // MIB for n in range(3)]} MiB"
        )

        fill_from_outside(data / "node2")
        if up.pid(2):
            up.signal(2, signal.SIGKILL)
        wait_until(lambda: not up.pid(2))
        fill_from_outside(data / "node2")
        assert (start := command("start", "2")).returncode == 0, start
        with Redis("127.0.0.1", up.port(2), socket_timeout=60) as client:
            assert all(client.get(f"large{number}") == value_of(number) for number in kept)
            assert client.delete(*(f"large{number}" for number in kept)) == len(kept)
        ports.check("note2", "note3", "note5")
        (data / "node2" / "other").unlink()
        wait_until(lambda: max(levels()) < FULL and is_at_rest(up), within_ms=TIMEOUT_MS)
