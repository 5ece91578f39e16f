"""Small functions on Redis and S3, some with a race and some that only look as if."""

import asyncio
import functools
import io
import itertools
import json
import random
import secrets
import signal
import threading
import time
import uuid
from datetime import UTC, datetime

import redis

_thread_lock = threading.Lock()
_task_lock = asyncio.Lock()
_serials = itertools.count()


class BusyError(Exception):
    pass


def count(store):
    number = int(store.get("count") or 0) + 1
    store.set("count", number)
    return number


async def count_async(store):
    number = int(await store.get("count") or 0) + 1
    await store.set("count", number)
    return number


async def count_blocking(store):
    return count(store)


async def count_in_thread(store):
    return await asyncio.to_thread(count, store)


async def count_in_task(store):
    return (await asyncio.gather(count_async(store), store.get("other")))[0]


def logged(function):
    @functools.wraps(function)
    def wrapper(*arguments):
        return function(*arguments)

    return wrapper


@logged
def count_decorated(store):
    return count(store)


def token_of(store, user):
    if (token := store.get(f"token:{user}")) is None:
        store.set(f"token:{user}", token := secrets.token_hex().encode())
    return token


def rebuild(store, names):
    store.delete("names")
    store.rpush("names", *names)


def names(store):
    return store.lrange("names", 0, -1)


def transfer(store):
    store.decr("left")
    store.incr("right")


def total(store):
    return int(store.get("left")) + int(store.get("right"))


def count_or_forget(store):
    with store.pipeline() as pipe:
        pipe.watch("count")
        number = int(pipe.get("count") or 0) + 1
        try:
            pipe.multi()
            pipe.set("count", number).execute()
        except redis.WatchError:
            return


def count_after_setnx(store):
    store.setnx("count", 0)
    return count(store)


def charge_once_or_crash(store):
    if store.set("charge", "{}", nx=True):
        store.set("charge", json.dumps({"cents": 5}))
    return json.loads(store.get("charge"))["cents"]


def announce(store):
    if not store.exists("announced"):
        store.publish("news", "open")
        store.set("announced", 1)


def append_line(s3, line):
    old = s3.get_object(Bucket="logs", Key="log")["Body"].read()
    s3.upload_fileobj(io.BytesIO(old + line), "logs", "log")


class Orders:
    def __init__(self, store):
        self.store = store

    def create(self):
        order = uuid.uuid4().hex
        self.store.set(order, "new")
        return order

    def cancel(self, order):
        return self.store.set(order, "cancelled", get=True) == b"new"

    def ship(self, order):
        return self.store.get(order) == b"new" and self.store.set(order, "shipped")


def redeem(store):
    if not store.exists("code"):
        raise LookupError("no such code")
    store.delete("code")


def limited(view):
    def check(store):
        store.incr("requests")
        return view(store)

    return check


@logged
def redeem_decorated(store):
    remove_code(store)


def _define_redeem():
    def delete_it(store):
        redeem(store)

    def redeem_nested(store):
        delete_it(store)

    return redeem_nested


redeem_nested = _define_redeem()


def create_or_500(store):
    is_lost = not store.exists("user") and not store.set("user", 1, nx=True)
    return {"statusCode": 500 if is_lost else 200}


# Correct code.


def create_or_503(store):
    is_lost = not store.exists("user") and not store.set("user", 1, nx=True)
    return {"statusCode": 503 if is_lost else 200}


@logged
@limited
def remove_decorated(store):
    redeem(store)


def remove_code(store):
    redeem(store)


def register(store):
    if store.exists("email"):
        raise ValueError("the address is taken")
    if not store.msetnx({"name": 1, "email": 1}):
        raise LookupError("the name is taken")


def serve(store):
    signal.signal(signal.SIGINT, signal.getsignal(signal.SIGINT))
    count(store)


def count_under_redis_lock(store):
    with store.lock("lock", sleep=0.01):
        return count(store)


def count_under_thread_lock(store):
    with _thread_lock:
        return count(store)


async def count_under_task_lock(store):
    async with _task_lock:
        return await count_async(store)


async def count_blocking_under_task_lock(store):
    async with _task_lock:
        return count(store)


def count_under_list_lock(store):
    store.blpop("free")
    number = count(store)
    store.rpush("free", 1)
    return number


def count_with_retries(store):
    def add(pipe):
        number = int(pipe.get("count") or 0) + 1
        pipe.multi()
        pipe.set("count", number)
        return number

    return store.transaction(add, "count", value_from_callable=True)


def count_or_report(store):
    with store.pipeline() as pipe:
        pipe.watch("count")
        number = int(pipe.get("count") or 0) + 1
        pipe.multi()
        pipe.set("count", number).execute()
    return number


def count_unless_busy(store):
    if not store.set("lock", 1, nx=True):
        raise BusyError
    number = count(store)
    store.delete("lock")
    return number


def sweep_unless_running(store):
    if store.set("lock", 1, nx=True):
        count(store)
        store.delete("lock")


def charge_once(store):
    if store.set("charge", "pending", nx=True):
        store.incr("cents", 5)
        store.set("charge", "done")
    return store.get("charge")


def post(store, text):
    entry = {
        "id": str(uuid.uuid4()),
        "token": secrets.token_urlsafe(),
        "serial": next(_serials),
        "at": datetime.now(UTC).isoformat(timespec="seconds"),
        "second": int(time.time()),
        "took": random.random(),
        "text": text,
    }
    store.set(f"post:{entry['id']}", json.dumps(entry), ex=60)
    store.rpush("posts", entry["id"])
    store.zadd("latest", {entry["id"]: time.time()})
    return entry


def enqueue(store):
    number = store.incr("next")
    store.rpush("queue", number)
    return number


def cached(store):
    if (page := store.get("page")) is None:
        store.set("page", page := b"computed", ex=60)
    return page


def work(store):
    store.set("job", "running")
    store.set("job", "done")


def status(store):
    return store.get("job")


def acquire(store):
    while not store.set("held", 1, nx=True):
        time.sleep(0.001)
    store.set("held", 2)


class Draft:
    """Keeps a request's state in itself, so two requests would not share one."""

    def __init__(self, store):
        self.store, self.number = store, None

    def save(self):
        self.number = self.store.incr("next")
        self.store.sadd("drafts", self.number)
        self.store.set(f"draft:{self.number}", "text")
        self.store.sadd("drafts", self.number)
        return self.number


def use_up(store, request):
    request.META["tries"] -= 1
    store.incr("used")
    store.incr("used", request.META["tries"])


def consume(store, event):
    store.incr("seen")
    store.incr("seen", event.pop("weight"))
