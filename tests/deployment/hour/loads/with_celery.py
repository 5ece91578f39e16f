"""Celery: this program sends tasks, half of them with a countdown, and a worker runs them."""

import logging
import os
import time

import redis
from celery import Celery, signals

from tests.deployment.hour.loads import load
from tests.process.kit.waiting import HANG_SECONDS

app = Celery(broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])
app.conf.update(
    task_acks_late=True,
    broker_transport_options={
        "socket_timeout": load.TIMEOUT_S,
        # The tasks that a worker held come back after seconds, in place of an hour.
        "visibility_timeout": 20,
        "unacked_restore_throttle": 1,
        "unacked_mutex_expire": 10,
    },
    redis_socket_timeout=load.TIMEOUT_S,
    result_backend_always_retry=True,
)
task_ids = {}


def noting_errors(method):
    def call(*arguments, **options):
        began = time.time()
        try:
            return method(*arguments, **options)
        except redis.exceptions.NoScriptError:
            raise  # This is how redis-py learns that it must load a script.
        except redis.RedisError as error:
            # redis-py asks each server for an extension of Redis Enterprise.
            if "MAINT_NOTIFICATIONS" not in str(error).upper():
                load.note("error", f"{type(error).__name__}: {error}", began)
            raise

    return call


# Celery, Kombu and redis-py each retry in silence, so errors are noted below all of them.
for name in ("connect", "send_packed_command", "read_response"):
    setattr(redis.Connection, name, noting_errors(getattr(redis.Connection, name)))


@signals.after_setup_logger.connect
def note_logged_errors(logger, **_):
    logger.addHandler(load.NotingHandler(logging.ERROR))


@app.task(name="square")
def square(number):
    load.note("fired", number)
    return number**2


def send(number):
    delay_s = load.delay_of(number)
    with load.request("apply_async") as began:
        result = square.apply_async([number], countdown=delay_s or None)
    load.note(
        "set", number, began, timer="countdown" if delay_s else "delivery", delay_s=delay_s
    )
    load.note("written", number)
    task_ids[number] = result.id
    if not delay_s:
        load.expect(f"the result of {number}", result.get(load.TIMEOUT_S), number**2)


def is_drained():
    return not app.backend.client.exists("celery", "unacked")


def read_back():
    for number, task_id in task_ids.items():
        if app.backend.get_task_meta(task_id, cache=False)["result"] == number**2:
            yield number


if __name__ == "__main__":
    square.delay(-1).get(HANG_SECONDS)  # The worker has started.
    load.run(send, read_back, is_drained=is_drained)
