"""Workflows that are kept as Temporal keeps them stay right while each node is killed in turn."""

import signal
import subprocess
from pathlib import Path

import pytest
from cassandra.cluster import Cluster

from tests.clients.kit.installing import install
from tests.process.kit.live_ring import started
from tests.process.kit.up_process import anel

pytestmark = pytest.mark.go

FOLDER = Path(__file__).parents[1] / "workflows"
SCHEMA = (
    "CREATE KEYSPACE workflows WITH replication = "
    "{'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE workflows.executions (shard int, kind int, workflow int, task int, lease int, "
    "version int, timers map<text, blob>, activities map<int, blob>, signals set<int>, "
    "PRIMARY KEY (shard, kind, workflow, task))",
)
SECONDS_MAX = 60


def test_gocql_1_7_keeps_100_workflows_while_each_node_is_killed(tmp_path: Path) -> None:
    program, data = tmp_path / "workflows", tmp_path / "data"
    install(["go", "build", "-mod=readonly", "-o", str(program), "."], FOLDER)
    with started(data, 3, "--own-addresses", "--protocols", "cql") as up:
        port = up.port(0, "cql")
        timeouts = {"connect_timeout": SECONDS_MAX, "control_connection_timeout": SECONDS_MAX}
        with Cluster(["127.0.0.1"], port, **timeouts) as cluster:
            session = cluster.connect()
            for statement in SCHEMA:
                session.execute(statement, timeout=SECONDS_MAX)
        pipe = subprocess.PIPE
        with subprocess.Popen(
            [program, str(port)], stdin=pipe, stdout=pipe, text=True
        ) as server:
            for node in "012":
                print(file=server.stdin, flush=True)
                assert server.stdout.readline() == "running\n"
                up.signal(int(node), signal.SIGKILL)
                assert server.stdout.readline() == "done\n"
                assert anel("start", node, "--data", str(data)).returncode == 0
            assert server.communicate("\n")[0] == "running\ndone\n"
        assert server.returncode == 0
