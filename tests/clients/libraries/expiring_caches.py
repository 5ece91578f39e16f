"""django-redis, `limits` and redis-py's lock work on 5,000 expiring keys in databases 0 and 1.

    python expiring_caches.py SECONDS URL...

It prints "filled" once its clients run. A line on its input says that a restart of the nodes has ended.
For so many seconds from then on no request may fail, and at no time may two clients hold a lock.
"""

import sys
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise, product
from random import Random
from threading import Event

import redis
from django.conf import settings
from django_redis.cache import RedisCache
from limits import RateLimitItemPerSecond, strategies
from limits.storage import RedisStorage

SECONDS, *URLS = sys.argv[1:]
DATABASES = (0, 1)
KEYS, USERS, LOCKS = 5_000, 100, 20
PAUSE_S = 0.02

requests: list[tuple[float, float, Exception | None]] = []  # Each one's start, end and error.
tenures: dict[tuple[int, str], list[tuple[float, float]]] = defaultdict(list)
stopping = Event()


def lifetime_s(number: int) -> int:
    return 1 + number % 60


class Client:
    """One application process, which uses one database through one node."""

    def __init__(self, node_url: str, database: int, seed: int) -> None:
        url = f"{node_url}/{database}"
        self.database, self.random = database, Random(seed)
        self.cache = RedisCache(url, {})
        self.redis = redis.from_url(url)
        self.limiters = [each(RedisStorage(url)) for each in strategies.STRATEGIES.values()]

    def fill(self) -> None:
        for first in range(60):
            pages = {f"page{number}": 0 for number in range(first, KEYS, 60)}
            self.cache.set_many(pages, lifetime_s(first))

    def run(self) -> None:
        uses = (self.use_page, self.use_page, self.use_pages, self.use_limit, self.use_lock)
        while not stopping.wait(PAUSE_S):
            began, failure = time.monotonic(), None
            try:
                self.random.choice(uses)()
            except redis.RedisError as error:
                failure = error
            requests.append((began, time.monotonic(), failure))

    def use_page(self) -> None:
        number = self.random.randrange(KEYS)
        page = f"page{number}"
        match self.random.randrange(4):
            case 0:
                self.cache.get(page)
            case 1:
                self.cache.set(page, 0, lifetime_s(number))
            case 2:
                self.cache.add(page, 0, lifetime_s(number))
            case 3:
                self.cache.touch(page, lifetime_s(number))

    def use_pages(self) -> None:
        numbers = self.random.sample(range(KEYS), 20)
        pages = [f"page{number}" for number in numbers]
        match self.random.randrange(4):
            case 0:
                self.cache.get_many(pages)
            case 1:
                self.cache.delete_many(pages)
            case _:
                self.cache.set_many(dict.fromkeys(pages, 0), lifetime_s(numbers[0]))

    def use_limit(self) -> None:
        user = self.random.randrange(USERS)
        limiter = self.limiters[user % len(self.limiters)]
        limiter.hit(RateLimitItemPerSecond(5, lifetime_s(user)), f"user{user}")

    def use_lock(self) -> None:
        """Try a lock. Most holders keep it until its lease ends."""
        number = self.random.randrange(LOCKS)
        name, lease_s = f"lock{number}", lifetime_s(number)
        lock, asked = self.redis.lock(name, timeout=lease_s), time.monotonic()
        if not lock.acquire(blocking=False):
            return
        # The lease began after the request was sent, and is counted in whole milliseconds.
        granted, ends = time.monotonic(), asked + lease_s - 0.001
        if ends - granted > 5 and self.random.random() < 0.5:
            tenures[self.database, name].append((granted, time.monotonic()))
            lock.release()
        elif granted < ends:
            tenures[self.database, name].append((granted, ends))


def play() -> float:
    """Run the clients, and return when the restart ended."""
    places = enumerate(product(URLS, DATABASES))
    clients = [Client(url, database, seed) for seed, (url, database) in places]
    for client in clients[: len(DATABASES)]:
        client.fill()
    with ThreadPoolExecutor(len(clients)) as pool:
        runs = [pool.submit(client.run) for client in clients]
        print("filled", flush=True)
        sys.stdin.readline()
        restarted = time.monotonic()
        time.sleep(int(SECONDS))
        stopping.set()
    for run in runs:
        run.result()
    return restarted


def judge(restarted: float) -> None:
    judged = [each for each in requests if each[0] >= restarted]
    failures = [failure for _, _, failure in judged if failure]
    took_ms = sorted((ended - began) * 1000 for began, ended, _ in judged)
    print(
        f"{len(judged)} requests, {len(failures)} failed, "
        f"99 % within {took_ms[len(took_ms) * 99 // 100]:.0f} ms, all within {took_ms[-1]:.0f} ms, "
        f"{sum(map(len, tenures.values()))} locks granted"
    )
    assert not failures, failures[:5]
    assert tenures
    for lock, spans in tenures.items():
        for (_, ended), (next_granted, _) in pairwise(sorted(spans)):
            assert ended <= next_granted, f"two clients held {lock}"


if __name__ == "__main__":
    settings.configure()
    judge(play())
