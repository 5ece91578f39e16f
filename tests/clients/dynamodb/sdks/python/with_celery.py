"""Runs tasks through Celery with SQS as its broker. Arguments: endpoint, a folder for results."""

import subprocess
import sys
import time
from pathlib import Path

from celery import Celery

ENDPOINT, FOLDER, *ROLE = sys.argv[1:]
TASKS = 20

app = Celery(broker=ENDPOINT.replace("http://", "sqs://dummy:dummy@"))
app.conf.broker_transport_options = {"region": "us-east-1", "is_secure": False}
app.conf.task_acks_late = True


@app.task(name="work", autoretry_for=(RuntimeError,), default_retry_delay=1)
def work(number):
    """Leave a file behind; every tenth task fails when it runs first."""
    if number % 10 == 0 and not work.request.retries:
        raise RuntimeError(f"task {number} fails once")
    Path(FOLDER, f"done-{number}").touch()


if ROLE:
    app.worker_main(["worker", "--concurrency=2", "--queues=celery,orders.fifo"])
else:
    with subprocess.Popen([sys.executable, *sys.argv, "worker"], stdout=sys.stderr) as worker:
        try:
            for number in range(TASKS - 1):
                work.apply_async((number,), countdown=1 if number % 10 == 1 else None)
            work.apply_async((TASKS - 1,), queue="orders.fifo")
            print("sent")
            deadline = time.monotonic() + 120
            while len(list(Path(FOLDER).glob("done-*"))) < TASKS:
                assert worker.poll() is None
                assert time.monotonic() < deadline
                time.sleep(0.1)
            print("done")
        finally:
            worker.terminate()
