"""Under test: Node.js clients (tests/clients/nodejs) do what their documentation shows."""

import re
import subprocess
from pathlib import Path
from urllib.request import urlopen

import pytest

from anel.testing import cluster
from anel.testing.local_ring import LocalRing
from tests.clients.kit import backlogs
from tests.clients.kit.cql_target import CqlTarget
from tests.clients.kit.increments import check_increments_outlast_a_pause
from tests.clients.kit.installing import install_node
from tests.clients.kit.redis_client import redis_client
from tests.clients.kit.task_queue import NODES, TaskQueue, check_every_task_ends
from tests.kit.notices import logged_notices, noticed
from tests.process.kit.evidence import IS_LONG, by_length
from tests.process.kit.live_ring import AS_USERS_HAVE_THEM, LONG_NODE_TIMEOUTS, started

pytestmark = pytest.mark.node

SECONDS_MAX = 300


@pytest.fixture(scope="module")
def judge(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Install the driver from npm, as package-lock.json says, beside a copy of the judge."""
    return install_node(tmp_path_factory.mktemp("nodejs")) / "judge.mjs"


def test_it_does_all_that_it_can(judge: Path, cql: CqlTarget, keyspace: str) -> None:
    host, port = cql.addresses[-1]
    with cql.session() as session:
        datacenter = session.cluster.metadata.all_hosts()[0].datacenter
    ended = subprocess.run(
        ["node", judge, f"{host}:{port}", keyspace, datacenter],
        capture_output=True,
        text=True,
        check=False,
        timeout=SECONDS_MAX,
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr[-4000:]
    steps = ["everyType", "pages", "largePages", "batches", "conditions", "counters"]
    steps += ["refusals", "changes", "versions"]
    assert ended.stdout.splitlines() == [*steps, "nodes: 1"]


def test_it_completes_every_increment_beside_a_paused_node(judge: Path, tmp_path: Path) -> None:
    program = judge.with_name("increments.mjs")
    check_increments_outlast_a_pause(tmp_path, lambda address: ["node", program, address])


def test_redis_clients_subscribe_cache_and_see_a_cluster(judge: Path, ring: LocalRing) -> None:
    ports = [str(node.address("resp")[1]) for node in ring.nodes]
    ended = subprocess.run(
        ["node", judge.with_name("redis.mjs"), *ports],
        capture_output=True,
        text=True,
        check=False,
        timeout=SECONDS_MAX,
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr[-4000:]
    steps = ["ioredis", "ioredisCluster", "nodeRedisCluster", "clientSideCache"]
    assert ended.stdout.splitlines() == steps


@pytest.mark.parametrize("nodes", [1, 3, 5])
def test_the_commands_that_ioredis_pipelines_keep_their_order(judge: Path, nodes: int) -> None:
    with cluster(nodes, redis_groups="many") as ring:  # Five nodes have several groups.
        ports = [str(node.address("resp")[1]) for node in ring.nodes]
        command = ["node", judge.with_name("order.mjs"), *ports]
        subprocess.run(command, check=True, timeout=SECONDS_MAX)


def test_bullmq_and_socket_io_work(judge: Path, ring: LocalRing) -> None:
    ports = [str(node.address("resp")[1]) for node in ring.nodes[:2]]
    with noticed(ring) as notices:
        ended = subprocess.run(
            ["node", judge.with_name("queues.mjs"), "0", *ports],
            capture_output=True,
            text=True,
            check=False,
            timeout=SECONDS_MAX,
        )
    assert ended.returncode == 0, ended.stdout + ended.stderr[-4000:]
    assert ended.stdout.splitlines() == ["bullmq", "socketIo"]
    assert not notices


@pytest.mark.parametrize("settings", [{}, {"redis_groups": "many"}], ids=["default", "many"])
def test_a_bullmq_job_takes_no_locks_on_five_nodes(judge: Path, settings: dict) -> None:
    with cluster(5, store="memory", **settings) as ring:
        for pair in [(0, 1), (2, 3)][: 1 if settings else 2]:  # At least one is no replica.
            ports = [str(ring.nodes[at].address("resp")[1]) for at in pair]
            command = ["node", judge.with_name("queues.mjs"), "0", *ports]
            subprocess.run(command, check=True, timeout=SECONDS_MAX)
            with redis_client(ring.nodes[0].address("resp")) as client:
                client.flushall()
        counters = [node.server.node.transactions.counters for node in ring.nodes]
    assert any(each.committed or each.retries for each in counters) == bool(settings)


def test_bullmq_runs_every_task_while_nodes_die(judge: Path, tmp_path: Path) -> None:
    tasks = f"node {judge.with_name('tasks.mjs')}"
    work, send = f"{tasks} work", f"{tasks} send"
    with started(tmp_path / "data", 3, variables=NODES) as up:
        queue = TaskQueue(up, tmp_path, [work], send)
        # Tasks in hand as the workers' node dies run again after a minute: too late for the short form.
        check_every_task_ends("bullmq", queue, ("home", "leader") if IS_LONG else ("leader",))
    assert logged_notices(up.data) == []


def test_bullmq_adds_works_off_and_removes_jobs_while_the_leader_is_killed(judge: Path) -> None:
    jobs = 10_000 if IS_LONG else 200
    with cluster(3) as ring:
        by_load = sorted(ring.nodes, key=groups_led)
        command = ["node", judge.with_name("many_jobs.mjs"), str(jobs)]
        command.append(str(by_load[0].address("resp")[1]))
        stages = []
        with subprocess.Popen(
            ["timeout", "1500", *command], stdout=subprocess.PIPE, text=True
        ) as bull:
            for line in bull.stdout:
                stages.append(line.strip())
                if stages[-1] == "halfway":
                    max(by_load[1:], key=groups_led).kill()
        assert (stages, bull.returncode) == (["added", "halfway", "worked", "removed"], 0)


def test_backlogs_are_removed_while_other_keys_are_served(judge: Path, tmp_path: Path) -> None:
    variables = AS_USERS_HAVE_THEM if IS_LONG else LONG_NODE_TIMEOUTS
    with started(tmp_path / "data", 3, variables=variables) as up:
        for action in ("trim", "clean", "drain"):
            program = judge.with_name("backlog.mjs")
            backlogs.bullmq_removes_jobs(up, program, action, by_length(200, 20_000))
        backlogs.scheduled_jobs_fall_due(up, by_length(500, 50_000))
        backlogs.django_sets_and_deletes_keys(up, by_length(200, 20_000))


def groups_led(node) -> float:
    host, port = node.address("http")
    with urlopen(f"http://{host}:{port}/metrics") as metrics:
        return float(re.search(rb"^anel_groups_led (\S+)", metrics.read(), re.MULTILINE)[1])
