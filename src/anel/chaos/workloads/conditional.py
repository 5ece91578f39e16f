"""Put, update, get and delete of `anel.AsyncClient` over Redis, on keys that clients share.

The history of each key must be linearizable (`anel.simulation.checkers.linearizability`).
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from itertools import count

from anel.chaos.links.link import Failed
from anel.chaos.workloads.registers import Registers
from anel.chaos.workloads.workload import Site, Turn, insist
from anel.client.asynchronous import AsyncClient
from anel.client.contacts import NoNodeAnswers
from anel.env import Address
from anel.errors import AnelError, NotReady, Overloaded, RequestRefused, Unavailable
from anel.simulation.checkers.sequential import (
    Get,
    GetAndDelete,
    PutIfAbsent,
    PutIfPresent,
)

CLIENTS = 6
SHARERS = 3
REQUESTS_PER_KEY = 60
TIMEOUT_MS = 10_000
_NOTHING_DONE = (Unavailable, NotReady, Overloaded, RequestRefused, NoNodeAnswers)


class _Contacts:
    """An `AsyncClient` for the ring's current nodes; each instance prefers a different node."""

    def __init__(self, doors: Sequence[Address], first: int) -> None:
        self._doors, self._first = doors, first % len(doors)
        self._known: list[Address] = []
        self.client = AsyncClient()

    def forget(self) -> None:
        self._known = []

    async def update(self) -> AsyncClient:
        if self._known != list(self._doors):
            await self.client.close()
            self._known = known = list(self._doors)
            ordered = [*known[self._first :], *known[: self._first]]
            contacts = [f"{host}:{port}" for host, port in ordered]
            self.client = AsyncClient(*contacts, timeout_ms=TIMEOUT_MS)
        return self.client


class Conditional(Registers):
    """A workload in which groups of three clients share a key, then move to the next key."""

    name = "conditional"
    door = "resp"
    turns_per_s = 40

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self._contacts = [_Contacts(site.doors, each) for each in range(CLIENTS)]

    async def prepare(self) -> list[Turn]:
        return [partial(self._turn, each, count()) for each in range(CLIENTS)]

    async def audit(self) -> None:
        client = await self._contacts[0].update()
        self.judgement.unread = len(self._operations)
        for key in self._operations:
            await insist(partial(self._ask, key, Get(), partial(_call, client.get, key)))
            self._check(key)

    async def clean_up(self) -> None:
        client = await self._contacts[0].update()
        for key in self._operations:
            await client.delete(key.encode())

    def go_home(self) -> None:
        for contacts in self._contacts:
            contacts.forget()

    async def close(self) -> None:
        for contacts in self._contacts:
            await contacts.client.close()

    async def _turn(self, number: int, turns: Iterator[int]) -> None:
        client, turn = await self._contacts[number].update(), next(turns)
        key = f"{self.site.name}:{number // SHARERS}:{SHARERS * turn // REQUESTS_PER_KEY}"
        value, chance = b"%d-%d" % (number, turn), self._random.random()
        if chance < 0.4:
            await self._ask(key, Get(), partial(_call, client.get, key))
        elif chance < 0.6:
            await self._ask(key, PutIfAbsent(value), partial(_call, client.put, key, value))
        elif chance < 0.9:
            await self._ask(key, PutIfPresent(value), partial(_call, client.update, key, value))
        else:
            await self._ask(key, GetAndDelete(), partial(_call, client.delete, key))


async def _call(
    method: Callable[..., Awaitable[bytes | None]], key: str, *value: bytes
) -> bytes | None:
    try:
        return await method(key.encode(), *value)
    except AnelError as error:
        is_nothing_done = isinstance(error, _NOTHING_DONE)
        raise Failed(type(error).__name__, is_nothing_done=is_nothing_done) from error
