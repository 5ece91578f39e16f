"""A program that uses one client in one of the surroundings in which Python programs run.

    python surroundings.py SURROUNDING KIND URL

Each worker reads a key of its own, again and again. A wrong value ends the program with an error.
"""

import sys

if sys.argv[1] == "gevent":
    import gevent.monkey

    gevent.monkey.patch_all()
elif sys.argv[1] == "eventlet":
    import eventlet

    eventlet.monkey_patch()

import asyncio
import multiprocessing
import os
import threading
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

import anel
from anel import services
from anel.client import registration
from anel.errors import NotAuthorised

SURROUNDING, KIND, URL = sys.argv[1:]
USERS = range(4)
READS = 25
SERVICE = f"{SURROUNDING}-{KIND}"
client = (anel.AsyncClient if KIND == "async" else anel.Client)(URL, timeout_ms=60_000)
carts = client.bucket("carts") if KIND == "bucket" else None


def value_of(user):
    return f"{SERVICE} {user}".encode()


def write(user):
    if carts:
        carts.put(f"{SERVICE}{user}", value_of(user))
    elif KIND == "async":
        asyncio.run(client.set(f"{SERVICE}{user}", value_of(user)))
    else:
        client.set(f"{SERVICE}{user}", value_of(user))


async def read_in_loop(user, through):
    return [await through.get(f"{SERVICE}{user}") for _ in range(READS)]


def read(user, through=client):
    if carts:
        values = [carts.get(f"{SERVICE}{user}").values[0] for _ in range(READS)]
    elif KIND == "async":
        values = asyncio.run(read_in_loop(user, through))
    else:
        values = [through.get(f"{SERVICE}{user}") for _ in range(READS)]
    assert values == [value_of(user)] * READS, values


def in_children(work):
    """Fork a child for each user, which ends as a program does: with its finalizers."""
    children = []
    for user in USERS:
        if not (pid := os.fork()):
            work(user)
            sys.exit(0)
        children.append(pid)
    assert [os.waitpid(pid, 0)[1] for pid in children] == [0] * len(USERS)


def fork():
    in_children(read)


def fork_beside_threads():
    is_over = threading.Event()

    def keep_reading():
        while not is_over.is_set():
            read(0)

    with ThreadPoolExecutor(2) as pool:
        readers = [pool.submit(keep_reading) for _ in range(2)]
        with multiprocessing.get_context("fork").Pool(4) as workers:
            workers.map(read, USERS, 1)
        is_over.set()
        for reader in readers:
            reader.result()


def fork_beside_a_loop():
    """The children close what they inherit, which must not deafen the parent's loop."""

    def work(user):
        read(user)
        asyncio.run(client.close())

    loop = asyncio.new_event_loop()
    loop.run_until_complete(read_in_loop(0, client))
    in_children(work)
    assert loop.run_until_complete(read_in_loop(1, client)) == [value_of(1)] * READS


def refused(_):
    with anel.Client(URL.replace("root:secret", "reader:other")) as reader:
        reader.set("k", "v")


def spawned_pool():
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        list(pool.map(read, USERS, [client] * len(USERS)))
        assert isinstance(pool.submit(refused, 0).exception(), NotAuthorised)


def threads():
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(read, USERS))


def many_tasks():
    import resource

    async def gathered():
        users = [number % len(USERS) for number in range(2_000)]
        values = await asyncio.gather(*(client.get(f"{SERVICE}{user}") for user in users))
        assert values == list(map(value_of, users))

    resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))
    asyncio.run(gathered())
    asyncio.run(gathered())


def greenlets():
    # A thread has one running event loop, whatever its greenlets.
    if KIND == "async":
        for user in USERS:
            read(user)
    else:
        threads()
    in_children(read)


def check_registration():
    """Children neither end their parent's registration, nor register it again."""
    registration.RENEW_S = 0.02
    leases = [f"anel/services/{SERVICE}/{slot}" for slot in (0, 1)]
    route = f"traefik/http/services/{SERVICE}/loadbalancer/servers/0/url"

    def await_renewals():
        first = int(client.get(leases[0]).split()[1])
        while int(client.get(leases[0]).split()[1]) < first + 3:
            time.sleep(0.01)

    def work(_):
        await_renewals()
        copy.close()
        assert client.get(route) == b"http://a"

    with services.register(SERVICE, "http://a", URL) as copy:
        in_children(work)  # They also leave this block.
        await_renewals()
        assert (client.get(route), client.get(leases[1])) == (b"http://a", None)
    assert client.get(route) is None


if __name__ == "__main__":
    if KIND == "registration":
        check_registration()
    else:
        for each in USERS:
            write(each)
        globals()["greenlets" if SURROUNDING in {"gevent", "eventlet"} else SURROUNDING]()
        read(0)
    print("done")
