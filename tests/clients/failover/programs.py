"""Installs and runs the clients of test_failover.py, in groups that share a ring.

Each group's function returns the commands of each of its clients.
"""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.clients.kit.installing import install, install_java, install_python

HERE = Path(__file__).parent


@contextmanager
def running(command, folder, variables):
    """Run a program, with its output in the folder's log; kill it and its children at the end."""
    with (folder / "log").open("a") as log:
        process = subprocess.Popen(
            command, cwd=folder, env=variables, stdout=log, stderr=log, start_new_session=True
        )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def _script(name, *arguments):
    return [sys.executable, HERE / f"with_{name}.py", *arguments]


def _node(folder):
    copy = shutil.copytree(HERE.parent / "nodejs", folder / "nodejs")
    install(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], copy)
    return ["node", copy / "failover.mjs"]


def python(folder):
    return {"redis-py": [_script("redis_py", "sentinel")], "boto3": [_script("boto3")]}


def queues(folder):
    programs = install_python(HERE / "requirements.txt", folder)
    worker = [programs / "celery", "--app", "with_celery", "worker", "--concurrency", "1"]
    return {
        "celery": [[programs / "python", HERE / "with_celery.py"], worker],
        "bullmq": [[*_node(folder), "bullmq"]],
    }


def go_and_node(folder):
    install(["go", "build", "-mod=readonly", "-o", f"{folder}/go", "."], HERE / "goredis")
    return {"go-redis": [[folder / "go"]], "node-redis": [[*_node(folder), "node-redis"]]}


def java(folder):
    command = install_java(HERE / "java", folder, "Failover")
    return {name: [[*command, name]] for name in ("jedis", "lettuce", "redisson")}


def cluster(folder):
    return {
        "redis-py": [_script("redis_py", "cluster")],
        "ioredis": [[*_node(folder), "ioredis-cluster"]],
    }


def drivers(folder):
    return {"cassandra-driver": [_script("cql")], "confluent-kafka": [_script("kafka")]}


GROUPS = {each.__name__: each for each in (python, queues, go_and_node, java, cluster, drivers)}
