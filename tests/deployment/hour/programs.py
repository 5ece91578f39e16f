"""Starts the loads. As a program, it installs Celery, BullMQ and the previous release."""

import json
import os
import sys
from contextlib import ExitStack
from urllib.parse import quote

from tests.acceptance.old_release import RELEASE_0_14, is_in_history, sources
from tests.clients.failover.programs import running
from tests.clients.kit.installing import install_node, install_python
from tests.process.kit.up_process import ROOT

INSTALLED = ROOT / ".venv" / "hour"
OLD_SOURCES = INSTALLED / RELEASE_0_14 / "src"
_CELERY = [INSTALLED / "environment/bin/python", "-m"]
_TASKS = "tests.deployment.hour.loads.with_celery"
_WORKER = [*_CELERY, "celery", "--app", _TASKS, "worker", "--concurrency", "2"]
_COMMANDS = {
    "celery": [*_CELERY, _TASKS],
    "bullmq": ["node", ROOT / "tests/deployment/hour/loads/with_bullmq.mjs"],
    "cache": [sys.executable, "-m", "tests.deployment.hour.loads.with_cache"],
    "s3": [sys.executable, "-m", "tests.deployment.hour.loads.with_s3"],
    "sqs": [sys.executable, "-m", "tests.deployment.hour.loads.with_sqs"],
    "kafka": [sys.executable, "-m", "tests.deployment.hour.loads.with_kafka"],
}


def start_loads(folder, access, stack):
    """Start each load in a folder of its name, and Celery's worker.

    Returns:
        The loads' processes by name, and a function that restarts the worker.
    """
    brokers = ",".join(f"{host}:{access.port('kafka')}" for host in access.hosts)
    # Not the caller's variables: CELERY_BROKER_URL, for one, would lead to another server.
    variables = {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": str(ROOT),
        "NODE_PATH": str(INSTALLED / "node_modules"),
        "REDIS_URL": f"redis://{access.user}:{quote(access.password)}@127.0.0.1:{access.port('resp')}",
        "AWS_URL": f"http://127.0.0.1:{access.port('aws')}",
        "AWS_KEY": " ".join(access.key),
        "AWS_EC2_METADATA_DISABLED": "true",
        "KAFKA": json.dumps(access.kafka(access.hosts[0]) | {"bootstrap.servers": brokers}),
    }
    processes = {}
    for name, command in _COMMANDS.items():
        (folder / name).mkdir()
        processes[name] = stack.enter_context(running(command, folder / name, variables))
    worker = stack.enter_context(ExitStack())

    def restart_worker():
        worker.close()
        worker.enter_context(running(_WORKER, folder / "celery", variables))

    restart_worker()
    return processes, restart_worker


if __name__ == "__main__":
    if not is_in_history(RELEASE_0_14):
        sys.exit("This clone lacks the previous release: run git fetch --unshallow.")
    sources(INSTALLED, RELEASE_0_14)
    install_python(ROOT / "tests/clients/failover/requirements.txt", INSTALLED)
    install_node(INSTALLED)
