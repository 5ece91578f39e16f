"""BullMQ loses no job while its ring restarts node by node, moves Redis into one group, heals, and spreads it.

ANEL_REDIS_MIB=1024 sets the size of the other keys. Less than 96 would fit into the smallest quota.
"""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random
from threading import Event

import pytest

from anel.limits import DISK_HEADROOM_BYTES, KIB, MIB
from tests.acceptance.life import events
from tests.acceptance.life.life import Life, Memory
from tests.acceptance.test_one_group import holders, redis_at
from tests.clients.kit.installing import install_node
from tests.clients.kit.task_queue import WITHIN_MS, TaskQueue, leader_of
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.up_process import ROOT
from tests.process.kit.waiting import wait_until

pytestmark = pytest.mark.node

SIZE_BYTES = int(os.environ.get("ANEL_REDIS_MIB", by_length(96, 1024))) * MIB
VALUE_BYTES, AT_ONCE, JOBS = 16 * KIB, 32, 10
TO_ONE = ("ring", "--redis-groups", "one")


def batches():
    """Yield the keys with their values. Those of one batch have one hash tag."""
    for tag in range(SIZE_BYTES // VALUE_BYTES // AT_ONCE):
        random = Random(tag)
        yield {f"{{{tag}}}{at}": random.randbytes(VALUE_BYTES) for at in range(AT_ONCE)}


def check_keys(ring):
    with redis_at(ring, ring.members[0]) as client:
        assert all(client.mget(batch) == list(batch.values()) for batch in batches())


@contextmanager
def sending(queue, what):
    """Send jobs for as long as the block lasts."""
    has_ended, first = Event(), queue.sent

    def send():
        while not has_ended.is_set():
            if queue.sent - len(queue.done()) < JOBS // 2:
                queue.begin_sending(queue.sent, queue.sent + JOBS)

    with ThreadPoolExecutor(1) as pool:
        sender = pool.submit(send)
        try:
            wait_until(lambda: max(queue.done(), default=-1) >= first, within_ms=WITHIN_MS)
            before = len(queue.done())
            yield
        finally:
            has_ended.set()
        sender.result()
    tell(f"{len(queue.done()) - before} jobs ran during {what}")


def check_that_a_move_must_fit(life):
    """Leave two nodes no room, since one of any two would hold all of Redis."""
    for node in 2, 3:
        life.set_machine(node, ANEL_DISK_QUOTA_BYTES=str(DISK_HEADROOM_BYTES + SIZE_BYTES))
        life.restart(node)
    wait_until(lambda: "all of Redis" in life.run(*TO_ONE, "--dry-run").text)
    epoch, refused = life.ring.status(0)["epoch"], life.run(*TO_ONE)
    assert refused.code
    assert "It would hold all of Redis" in refused.text
    assert (life.ring.status(0)["epoch"], len(holders(life.ring))) == (epoch, 4)
    for node in 2, 3:
        life.set_machine(node)
        life.restart(node)


def test_no_job_or_key_is_lost(tmp_path, tmp_path_factory, monkeypatch):
    bullmq = f"node {install_node(tmp_path_factory.mktemp('nodejs'))}/tasks.mjs"
    monkeypatch.setenv("ANEL_SEND_PAUSE_MS", "500")
    with Life(tmp_path, [], Memory(), ROOT / "src", has_all=False) as life:
        life.start("data", 4, "--redis-groups", "many")
        with redis_at(life.ring, 0) as client:
            assert all(map(client.mset, batches()))
        ring = life.ring
        ring.timeout_ms += SIZE_BYTES // KIB  # A busy machine moves at least a MiB a second.
        queue = life.enter_context(
            TaskQueue(ring.up, tmp_path, [f"{bullmq} work"], f"{bullmq} send")
        )
        with sending(queue, "the restarts"):
            for node in life.nodes:
                life.restart(node)
        queue.wait_for(range(queue.sent), queue.done)  # Full nodes would refuse them.
        check_that_a_move_must_fit(life)

        with sending(queue, "the move into one group"):
            life.succeed(*TO_ONE)
        check_keys(ring)
        leader = leader_of(ring.up)
        with sending(queue, "the healing"):
            ring.anel("ring", "--resume-healing")
            ring.lose(leader)
        assert holders(ring) == ring.members
        check_keys(ring)
        events.come_back(life)
        with sending(queue, "the move to all nodes"):
            life.succeed("ring", "--redis-groups", "many")

        queue.wait_for(range(queue.sent), queue.done)
        tell(f"all {queue.sent} jobs ran beside {SIZE_BYTES // MIB} MiB of keys")
        assert len(holders(ring)) == 4
        check_keys(ring)
    life.check_logs()
