"""Sixteen clients that run one recipe together, and a watch on their connections.

A default redis-py gives up on a reply after five seconds, and sends the command again. That breaks
most recipes on Redis too, and a busy machine can cause it. So the watch notes every such timeout,
without changing a setting of any library.
"""

import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from unittest import mock

import redis

from tests.process.kit.waiting import HANG_SECONDS

CLIENTS = 16


class StoppedError(Exception):
    """Ends a client after another has failed, since it may be waiting for that one."""


class Watch:
    """Sees every reply that redis-py reads, for whichever library.

    Attributes:
        tolerates_errors: Timeouts and errors do not stop the clients, but count as `doubts`.
        doubts: How many commands may have run twice, or not at all.
        failure: The first exception that stopped the clients.
    """

    def __init__(self, *, tolerates_errors=False):
        self.tolerates_errors = tolerates_errors
        self.doubts = 0
        self.failure = None

    def note(self, error):
        if self.tolerates_errors and isinstance(error, redis.RedisError):
            self.doubts += 1
        elif self.failure is None:
            self.failure = error

    @contextmanager
    def watching(self):
        read, connections = redis.Connection.read_response, set()

        def watched(connection, *arguments, **options):
            connections.add(connection)
            if self.failure is not None:
                raise StoppedError
            try:
                return read(connection, *arguments, **options)
            except (redis.TimeoutError, redis.ConnectionError) as error:
                self.note(error)
                raise

        hung = AssertionError(f"the recipe has not ended within {HANG_SECONDS} s")
        deadline = threading.Timer(HANG_SECONDS, self.note, [hung])
        deadline.start()
        try:
            with mock.patch.object(redis.Connection, "read_response", watched):
                yield self
        except StoppedError:
            raise self.failure from None
        finally:
            deadline.cancel()
            for connection in connections:
                connection.disconnect()


class Client(redis.Redis):
    """One of the crowd; `url` is for libraries that make their own connections."""

    def __init__(self, number, address, options):
        super().__init__(*address, **options)
        self.number = number
        query = "&".join(f"{name}={value}" for name, value in options.items())
        self.url = f"redis://{address[0]}:{address[1]}/0?{query}".removesuffix("?")


class Crowd:
    """The clients of one run of a recipe, spread evenly over the servers.

    Attributes:
        first, last: Clients that prepare a run and check it. On a ring they use different nodes.
    """

    def __init__(self, addresses, watch, **options):
        self._watch = watch
        self._prefix = uuid.uuid4().hex[:8]
        self.clients = [
            Client(number, addresses[number % len(addresses)], options)
            for number in range(CLIENTS)
        ]
        self.first, self.last = self.clients[0], self.clients[-2]

    @property
    def is_certain(self):
        """Whether every command so far has run exactly once; only a flood leaves a doubt."""
        return not self._watch.doubts

    def key(self, name):
        """Return a key that no other run uses. Like most users' keys, it has no hash tag."""
        return f"{self._prefix}:{name}"

    def each(self, work):
        """Run `work(client)` for all at once, and return the results of those that got through."""
        start, results = threading.Barrier(CLIENTS), {}

        def run(client):
            start.wait()
            try:
                results[client.number] = work(client)
            except Exception as error:  # noqa: BLE001 - It is raised below.
                self._watch.note(error)

        with ThreadPoolExecutor(CLIENTS) as pool:
            pool.map(run, self.clients)
        if self._watch.failure is not None:
            raise self._watch.failure
        return [results[number] for number in sorted(results)]

    def gather(self, work):
        """Like `each`, for work that returns or yields several things; return them in one list."""
        return [
            thing for things in self.each(lambda client: list(work(client))) for thing in things
        ]
