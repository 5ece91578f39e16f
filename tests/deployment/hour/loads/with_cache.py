"""A Redis cache: pages that expire within seconds, and sessions that outlast the run."""

import os
import time
from collections import deque

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.deployment.hour.loads import load
from tests.deployment.hour.validator import ROUNDING_S

SESSION_S = 24 * 3600
client = redis.Redis.from_url(
    os.environ["REDIS_URL"],
    socket_timeout=load.TIMEOUT_S,
    retry=Retry(NoBackoff(), 0),
    decode_responses=True,
)
events = client.pubsub(ignore_subscribe_messages=True)
sessions = []
# The last keys, each with the earliest and the latest time of its expiry.
pages = deque(maxlen=3)


def value_of(key):
    return key * 20


def visit(number):
    session, page, lifetime_s = f"session:{number}", f"page:{number}", 1 + number % 4
    with load.request("SET"):
        client.set(session, value_of(session), ex=SESSION_S)
    load.note("written", session)
    sessions.append(session)
    with load.request("SET") as began:
        client.set(page, value_of(page), ex=lifetime_s)
    load.note("set", page, began, timer="expired event", delay_s=lifetime_s)
    pages.append((page, began + lifetime_s - ROUNDING_S, time.time() + lifetime_s + ROUNDING_S))
    for each in pages:
        check_page(*each)


def check_page(key, earliest, latest):
    with load.request("GET") as began:
        found = client.get(key)
    if began > latest:
        load.expect(f"{key}, {began - latest:.3f} s after its expiry,", found, None)
    elif found is not None or time.time() < earliest:
        load.expect(key, found, value_of(key))


def listen():
    message = events.get_message(timeout=1)
    if message and message["data"].startswith("page:"):
        load.note("fired", message["data"])


def read_back():
    load.expect("the list of pages", list(client.scan_iter("page:*", 1000)), [])
    return (key for key in sessions if client.get(key) == value_of(key))


if __name__ == "__main__":
    events.subscribe("__keyevent@0__:expired")
    client.ping()
    load.run(visit, read_back, listen)
