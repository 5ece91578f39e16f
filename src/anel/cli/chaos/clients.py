"""Clients of a ring that is being broken: they remember all that they did and were told.

    plain        CQL at QUORUM on a table of the last write wins; each key has one writer and
                 many readers
    conditional  put, update, get and delete of `anel.AsyncClient` over the Redis door, several
                 clients on each key

Every value is written once, so each read names the write that it saw. Keys are left after some
requests: what a checker has to look at stays small.
"""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Protocol

from anel.cli.chaos.cql_link import CqlLink, CqlRefusal
from anel.cli.chaos.seen import Patient, Seen
from anel.client.asynchronous import AsyncClient
from anel.client.contacts import NoNodeAnswers
from anel.env import Address
from anel.errors import AnelError, NotReady, Overloaded, RequestRefused, Unavailable
from anel.simulation.checkers.history import History, Read, Write
from anel.simulation.checkers.sequential import (
    Action,
    Get,
    GetAndDelete,
    Operation,
    PutIfAbsent,
    PutIfPresent,
)

CLIENTS = 6  # Of each kind.
REQUESTS_PER_S = 180  # Of all together: two cores run the nodes too.
REQUESTS_MAX = 500_000  # In memory until judged, some 200 bytes each: longer runs ask slower.
PATIENCE_S = 3.0  # Nodes give up on a write after 2 s.
WRITES_PER_KEY = 40
REQUESTS_PER_SHARED_KEY = 60
SHARERS = 3
RETRY_S = 0.05

INSERT = "INSERT INTO {}.t (k, v) VALUES (?, ?)"
SELECT = "SELECT v FROM {}.t WHERE k = ?"
DELETE = "DELETE FROM {}.t WHERE k = ?"
_NOTHING_DONE = (Unavailable, NotReady, Overloaded, RequestRefused, NoNodeAnswers)


class Client(Protocol):
    """One client."""

    async def turn(self) -> None:
        """Ask for one thing, and remember what came of it."""

    async def close(self) -> None:
        """End."""


class PlainClient:
    """Writes keys of its own and reads everybody's, over CQL, at one node until it fails."""

    def __init__(
        self,
        number: int,
        *,
        doors: Sequence[Address],
        keyspace: str,
        seed: int,
        history: History,
        recent: deque[bytes],
        seen: Seen,
    ) -> None:
        self._number = number
        self._doors = doors
        self._door = number % len(doors)
        self._insert, self._select, self._delete = (
            text.format(keyspace) for text in (INSERT, SELECT, DELETE)
        )
        self._random = Random(f"plain {seed} {number}")
        self._history = history
        self._recent = recent
        self._patient = Patient(seen)
        self._link: CqlLink | None = None
        self._writes = 0

    async def turn(self) -> None:
        """Write or read once."""
        if self._random.random() < 0.5 and self._recent:
            await self._read(self._random.choice(self._recent))
        else:
            await self._write()

    async def _read(self, key: bytes) -> None:
        began = time.monotonic_ns()
        try:
            value = await self._ask(self._select, key)
        except (CqlRefusal, OSError, EOFError) as error:
            self._patient.failed(began, self._name(error))
            return
        ended = time.monotonic_ns()
        self._patient.answered(began, ended)
        self._history.reads.append(Read(key, value, began, ended, through=self._door))

    async def _write(self) -> None:
        key = b"%d:%d" % (self._number, self._writes // WRITES_PER_KEY)
        if self._writes % WRITES_PER_KEY == 0:
            self._recent.append(key)
        self._writes += 1
        is_deletion = self._random.random() < 0.1
        value = None if is_deletion else b"%d-%d" % (self._number, self._writes)
        write = Write(key, value, time.monotonic_ns(), through=self._door)
        self._history.writes.append(write)
        try:
            if value is None:
                await self._ask(self._delete, key)
            else:
                await self._ask(self._insert, key, value)
        except (CqlRefusal, OSError, EOFError) as error:
            write.refused = isinstance(error, CqlRefusal) and error.is_nothing_done
            self._patient.failed(write.began, self._name(error))
            return
        write.ended, write.acknowledged = time.monotonic_ns(), True
        self._patient.answered(write.began, write.ended)

    async def _ask(self, text: str, *values: bytes) -> bytes | None:
        """Run a statement; after a failure the next node is asked from then on."""
        try:
            async with asyncio.timeout(PATIENCE_S):
                if self._link is None:
                    self._link = await CqlLink.open(self._doors[self._door])
                return await self._link.run(text, *values)
        except (CqlRefusal, OSError, EOFError):
            await self.close()
            self._door = (self._door + 1) % len(self._doors)
            raise

    @staticmethod
    def _name(error: Exception) -> str:
        if isinstance(error, CqlRefusal):
            return error.name
        if isinstance(error, TimeoutError):
            return f"no answer in {PATIENCE_S:.0f} s"
        return "no connection" if isinstance(error, ConnectionRefusedError) else "cut off"

    async def close(self) -> None:
        """Close the connection; the next request opens another."""
        link, self._link = self._link, None
        if link is not None:
            link.close()


class ConditionalClient:
    """Puts, updates, gets and deletes keys that it shares with others."""

    def __init__(
        self,
        number: int,
        *,
        doors: Sequence[Address],
        prefix: str,
        seed: int,
        operations: dict[bytes, list[Operation]],
        seen: Seen,
    ) -> None:
        self._doors = doors
        self._known: list[Address] = []
        self._client = AsyncClient()
        self._number = number
        self._key = f"{prefix}{number // SHARERS}:"
        self._random = Random(f"conditional {seed} {number}")
        self._operations = operations
        self._patient = Patient(seen)
        self._turns = 0

    async def turn(self) -> None:
        """Ask for one thing."""
        if self._known != list(self._doors):
            await self._meet()
        self._turns += 1
        key = f"{self._key}{SHARERS * self._turns // REQUESTS_PER_SHARED_KEY}".encode()
        value = b"%d-%d" % (self._number, self._turns)
        action, call = self._draw(key, value)
        began = time.monotonic_ns()
        history = self._operations.setdefault(key, [])
        try:
            answer = await call
        except AnelError as error:
            self._patient.failed(began, type(error).__name__)
            if not isinstance(action, Get) and not isinstance(error, _NOTHING_DONE):
                history.append(Operation(key, action, began))
            return
        ended = time.monotonic_ns()
        self._patient.answered(began, ended)
        history.append(Operation(key, action, began, ended, answer))

    async def _meet(self) -> None:
        """Know the nodes that are there now; each client begins with another one."""
        await self._client.close()
        self._known = known = list(self._doors)
        first = self._number % len(known)
        contacts = [f"{host}:{port}" for host, port in [*known[first:], *known[:first]]]
        self._client = AsyncClient(*contacts, timeout_ms=int(PATIENCE_S * 1000))

    def _draw(self, key: bytes, value: bytes) -> tuple[Action, Awaitable[bytes | None]]:
        chance = self._random.random()
        if chance < 0.4:
            return Get(), self._client.get(key)
        if chance < 0.6:
            return PutIfAbsent(value), self._client.put(key, value)
        if chance < 0.9:
            return PutIfPresent(value), self._client.update(key, value)
        return GetAndDelete(), self._client.delete(key)

    async def close(self) -> None:
        """Close the connections."""
        await self._client.close()


async def work(
    clients: Sequence[Client], lasts_s: float, tell: Callable[[float], None]
) -> None:
    """Let clients ask for things, at an even pace, for so long."""
    began = time.monotonic()
    pace_s = len(clients) * max(1 / REQUESTS_PER_S, lasts_s / REQUESTS_MAX)

    async def live(client: Client) -> None:
        try:
            while (now := time.monotonic()) < began + lasts_s:
                await client.turn()
                spent_s = time.monotonic() - now
                await asyncio.sleep(max(RETRY_S, pace_s - spent_s))
                tell(min(1.0, (time.monotonic() - began) / lasts_s))
        finally:
            await client.close()

    async with asyncio.TaskGroup() as group:
        for client in clients:
            group.create_task(live(client))
