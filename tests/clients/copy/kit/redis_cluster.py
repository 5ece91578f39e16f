"""Starts a Redis Cluster of three shards on loopback."""

from contextlib import ExitStack, contextmanager

from redis.crc import key_slot

from tests.clients.copy.kit.redis_data import connect, send
from tests.clients.kit.redis_server import RedisServer
from tests.process.kit.node_process import free_ports
from tests.process.kit.waiting import wait_until

SLOTS = (range(5000), range(5000, 10_000), range(10_000, 16_384))


@contextmanager
def three_shards():
    """Yield the URLs of the primaries, in the order of `SLOTS`."""
    with ExitStack() as stack:
        urls, buses = [], stack.enter_context(free_ports(len(SLOTS)))
        for epoch, (slots, bus) in enumerate(zip(SLOTS, buses, strict=True), 1):
            options = "--cluster-enabled", "yes", "--cluster-port", str(bus)
            host, port = stack.enter_context(RedisServer(*options)).address
            send(url := f"redis://{host}:{port}", f"CLUSTER SET-CONFIG-EPOCH {epoch}")
            send(url, f"CLUSTER ADDSLOTSRANGE {slots[0]} {slots[-1]}")
            for other in urls:
                send(other, f"CLUSTER MEET {host} {port} {bus}")
            urls.append(url)
        wait_until(lambda: all(b"state:ok" in send(url, "CLUSTER INFO") for url in urls))
        yield urls


def shard_of(urls, name):
    """Return the URL of the shard that has a key, unless its slot has been moved."""
    return next(url for url, slots in zip(urls, SLOTS, strict=True) if key_slot(name) in slots)


def spread(source, urls):
    """Give a cluster the libraries of a server, and the keys of its database 0."""
    with connect(source) as old:
        for url in urls:
            with connect(url) as new:
                new.function_restore(old.function_dump())
                for name in old.keys("*"):
                    if shard_of(urls, name) == url:
                        expiry = max(old.pexpiretime(name), 0)
                        new.restore(name, expiry, old.dump(name), absttl=True)
