"""Celery, RQ and BullMQ run every acknowledged job through kill -9 and a rolling restart."""

import os
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.acceptance.ring import Ring
from tests.clients.kit.installing import install_node, install_python
from tests.clients.kit.task_queue import WITHIN_MS, TaskQueue, leader_of
from tests.process.kit.evidence import IS_LONG, tell
from tests.process.kit.waiting import wait_until

pytestmark = [
    pytest.mark.node,
    pytest.mark.only_if(
        IS_LONG, reason="the libraries take minutes to recover a worker's jobs"
    ),
]

LIBRARIES = Path(__file__).parents[1] / "libraries"
LEASES = {"ANEL_RESP_LEASE_POPS": "true"}
JOBS = 40  # Of each library, around each fault.
CELERY = "celery --app celery_tasks worker --concurrency 2"
RQ = (
    'rq worker --with-scheduler --url "$ANEL_URL" '
    "--maintenance-interval 10 --job-monitoring-interval 5 --worker-ttl 25"
)


@pytest.fixture(scope="module")
def commands(tmp_path_factory):
    """For each library, the commands of its workers and of its senders."""
    python = install_python(LIBRARIES / "requirements.txt", tmp_path_factory.mktemp("python"))
    bullmq = f"node {install_node(tmp_path_factory.mktemp('nodejs'))}/tasks.mjs"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(python), prepend=os.pathsep)
        patch.setenv("PYTHONPATH", str(LIBRARIES), prepend=os.pathsep)
        patch.setenv("ANEL_REDELIVERY_S", "20")
        patch.setenv(
            "ANEL_SEND_PAUSE_MS", "1000"
        )  # The fastest library must meet the fault too.
        yield {
            "celery": ([CELERY], f"python {LIBRARIES}/send.py celery_tasks"),
            "rq": ([RQ], f"python {LIBRARIES}/send.py rq_tasks"),
            "bullmq": ([f"{bullmq} work"], f"{bullmq} send"),
        }


@contextmanager
def working(ring, commands, folder):
    """Run the workers; yield a function that sends jobs and returns while they are under way."""

    def send():
        first = queues["rq"].sent
        for queue in queues.values():
            queue.begin_sending(first, first + JOBS)
        wait_until(
            lambda: all(max(it.done(), default=0) > first for it in queues.values()),
            within_ms=WITHIN_MS,
        )
        for name, queue in queues.items():
            tell(f"{name}: {queue.sent - len(set(queue.done()))} jobs are to come")

    with ExitStack() as stack:
        queues = {}
        for name, each in commands.items():
            (folder / name).mkdir()
            queues[name] = stack.enter_context(TaskQueue(ring.up, folder / name, *each))
        yield send
        for name, queue in queues.items():
            # Celery may drop the retry of a task that fails while its result backend is away.
            queue.wait_for(range(queue.sent), queue.begun if name == "celery" else queue.done)
            tell(f"{name}: all {queue.sent} jobs ran, {len(set(queue.done()))} to their end")


@pytest.mark.parametrize("nodes", [1, 3])
def test_no_job_is_lost_when_the_leader_is_killed(nodes, commands, tmp_path):
    with (
        Ring(tmp_path / "data", nodes, has_roles=False, **LEASES) as ring,
        working(ring, commands, tmp_path) as send,
    ):
        for _ in range(2):
            send()
            ring.kill(leader := leader_of(ring.up))
            ring.start(leader)


def test_no_job_is_lost_in_a_rolling_restart(commands, tmp_path):
    with (
        Ring(tmp_path / "data", 3, has_roles=False, **LEASES) as ring,
        working(ring, commands, tmp_path) as send,
    ):
        for node in ring.members:
            send()
            ring.anel("stop", node)
            ring.start(node)
        send()
