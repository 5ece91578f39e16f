"""The serial writes of a passing storm, and the checks that none is lost and none comes back.

An *item* is a Redis key, a field of a lasting hash, or a row of a serial table. It is written once,
and then deleted or left to expire, so each read can be judged by itself. It contains bytes that no
other item has, by which it is found in replies, stores and backups.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from math import inf
from random import Random
from typing import Any

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import Outcome, Rows
from anel.errors import AnelError
from anel.flow import Signal
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.workloads.client_flows import TIMEOUT_MS
from anel.simulation.workloads.cql_clients import KEYSPACE, CqlClients, decode_rows
from anel.simulation.workloads.redis_logs import RedisClients
from anel.simulation.world import MS
from anel.storage.store import Record

TABLE = "items"
LIVE = 6  # Each new item ends the oldest one beyond so many.
RECORDS_PER_ITEM_MAX = 5  # Those of a sorted set: its head, and two for each member.
TTL_S = 2
_HASH = "item-fields"
_MARK = re.compile(rb"<item (\d+)>")


class Kind(Enum):
    """The commands that write, read and delete an item; `{0}` is its number and `{1}` its mark."""

    STRING = "SET item{0} {1}", "GET item{0}", "DEL item{0}"
    LIST = "RPUSH item{0} {1} x", "LRANGE item{0} 0 -1", "DEL item{0}"
    HASH = "HSET item{0} a {1} b x", "HGETALL item{0}", "DEL item{0}"
    SORTED_SET = "ZADD item{0} 1 {1} 2 x", "ZRANGE item{0} 0 -1", "DEL item{0}"
    FIELD = f"HSET {_HASH} {{0}} {{1}}", f"HGET {_HASH} {{0}}", f"HDEL {_HASH} {{0}}"
    ROW = ()


@dataclass(slots=True)
class Item:
    """One item's life. A time is infinite until its event.

    Attributes:
        written_ns: When its write was acknowledged.
        ending_ns, ended_ns: It may be gone from the first on, and must be from the second on.
    """

    number: int
    kind: Kind
    expires: bool
    written_ns: float = inf
    ending_ns: float = inf
    ended_ns: float = inf

    @property
    def mark(self) -> str:
        return f"<item {self.number}>"

    def command(self, step: int) -> list[str]:
        return [word.format(self.number, self.mark) for word in self.kind.value[step].split()]

    def __str__(self) -> str:
        return f"item {self.number} ({self.kind.name.lower()})"


def marks_in(records: Iterable[Record]) -> set[int]:
    """Return the numbers of the items that some records contain."""
    return _numbers(b"".join(key + value for key, value in records))


def _numbers(data: bytes) -> set[int]:
    return set(map(int, _MARK.findall(data)))


def flaws(
    items: Iterable[Item], there: Collection[int], span: tuple[float, float]
) -> list[str]:
    """Judge a read that found the items `there`, as of some moment within a span of time."""
    found = []
    for item in items:
        if item.number in there and item.ended_ns < span[0]:
            found.append(
                f"{item} has returned after its {'expiry' if item.expires else 'deletion'}"
            )
        elif item.number not in there and item.written_ns < span[0] <= span[1] < item.ending_ns:
            found.append(f"{item} was acknowledged and is lost")
    return found


class ItemClients(RedisClients):
    """The clients of one ring, and their items.

    Args:
        skew_ms: By how much the nodes' clocks may differ.
    """

    def __init__(self, ring: SimulatedRing, skew_ms: int = 0) -> None:
        super().__init__(ring)
        self._cql = CqlClients(ring, ConsistencyLevel.QUORUM)
        self._doubt_ns = (1_000 + 2 * skew_ms) * MS  # A time to live counts whole seconds.
        self._deleting: set[int] = set()
        self.items: list[Item] = []
        self.counts: Counter[str] = Counter()

    async def create(self) -> None:
        text = f"""CREATE TABLE {KEYSPACE}.{TABLE} (p int, c int, v text, PRIMARY KEY (p, c))
                   WITH serial = true"""
        outcome = await self._run(self._ring.living()[0], text)
        assert not isinstance(outcome, AnelError), outcome

    def _run(
        self, machine: Machine, text: str, level: ConsistencyLevel | None = None
    ) -> Signal[Outcome]:
        answered: Signal[Outcome] = Signal()
        self._world.schedule(TIMEOUT_MS * MS, lambda: answered.fire(AnelError("no answer")))
        if machine.serves and machine.env is not None:
            machine.env.post(lambda: self._cql.run(machine, text, answered.fire, level=level))
        return answered

    async def _send(self, machine: Machine, *commands: list[str]) -> list[Any] | None:
        """Send commands to a Redis door; return their replies, or None if any has failed."""
        connection = await self.connect(Random(0), machine.index)
        await connection.send(*commands)
        replies = connection.replies
        is_failed = any(isinstance(each, ConnectionError) for each in replies)
        return replies if connection.is_answered and not is_failed else None

    # ------------------------------------------------------------------ writing

    @property
    def lasting(self) -> list[Item]:
        """The acknowledged items that neither expire nor are known to be deleted."""
        return [item for item in self.items if item.written_ns < inf == item.ended_ns]

    async def replace(self, machine: Machine, random: Random) -> bool:
        """Write an item, and delete the oldest; return whether the write was acknowledged."""
        kind = random.choice((*Kind, Kind.ROW, Kind.STRING))
        item = Item(len(self.items), kind, kind is not Kind.FIELD and random.random() < 0.3)
        self.items.append(item)
        if item.expires:
            item.ending_ns = self._world.now_ns + TTL_S * 1_000 * MS - self._doubt_ns
        if not await self._write(machine, item):
            self.counts["item writes that failed"] += 1
            return False
        self.counts["items"] += 1
        item.written_ns = self._world.now_ns
        if item.expires:
            item.ended_ns = self._world.now_ns + TTL_S * 1_000 * MS + self._doubt_ns
        lasting = [each for each in self.lasting if each.number not in self._deleting]
        # The first items stay, so that old rows can be lost.
        for old in lasting[LIVE // 2 : -LIVE // 2][:2]:
            await self._delete(machine, old)
        return True

    async def _write(self, machine: Machine, item: Item) -> bool:
        if item.kind is Kind.ROW:
            values = f"({item.number % 3}, {item.number}, '{item.mark}')"
            text = f"INSERT INTO {KEYSPACE}.{TABLE} (p, c, v) VALUES {values}"
            outcome = await self._run(machine, f"{text} USING TTL {TTL_S * item.expires}")
            return not isinstance(outcome, AnelError)
        commands = [item.command(0)]
        if item.expires:
            commands = [["MULTI"], *commands, ["EXPIRE", commands[0][1], str(TTL_S)], ["EXEC"]]
        return await self._send(machine, *commands) is not None

    async def _delete(self, machine: Machine, item: Item) -> None:
        if item.number in self._deleting or item.ended_ns < inf:
            return
        self._deleting.add(item.number)
        item.ending_ns = min(item.ending_ns, self._world.now_ns)
        if item.kind is Kind.ROW:
            where = f"p = {item.number % 3} AND c = {item.number}"
            outcome = await self._run(machine, f"DELETE FROM {KEYSPACE}.{TABLE} WHERE {where}")
            is_done = not isinstance(outcome, AnelError)
        else:
            is_done = await self._send(machine, item.command(2)) is not None
        self._deleting.remove(item.number)
        if is_done:
            item.ended_ns = self._world.now_ns

    # ------------------------------------------------------------------ reading

    async def scan(self, machine: Machine, as_of_ns: float | None = None) -> bool:
        """Scan the table and judge its rows; return whether the scan was answered.

        Args:
            as_of_ns: Read at ONE, which must show at least the state of this time.
        """
        began_ns = self._world.now_ns if as_of_ns is None else as_of_ns
        there = await self._scanned(machine, None if as_of_ns is None else ConsistencyLevel.ONE)
        rows = [item for item in self.items if item.kind is Kind.ROW]
        return self._judge(
            "a scan" if as_of_ns is None else "a weak scan", machine, rows, there, began_ns
        )

    async def read(self, machine: Machine, items: list[Item]) -> bool:
        """Read those of some items that are in Redis, and judge them; return as `scan` does."""
        began_ns, items = self._world.now_ns, [it for it in items if it.kind is not Kind.ROW]
        return self._judge("a read", machine, items, await self._read(machine, items), began_ns)

    async def found(self, machine: Machine, items: list[Item]) -> set[int]:
        """Return which of some items a ring at rest has."""
        keys = await self._read(machine, [it for it in items if it.kind is not Kind.ROW])
        rows = await self._scanned(machine, None)
        assert keys is not None, "Redis does not answer"
        assert rows is not None, "the serial table cannot be read"
        return keys | rows

    async def _scanned(
        self, machine: Machine, level: ConsistencyLevel | None
    ) -> set[int] | None:
        outcome = await self._run(machine, f"SELECT v FROM {KEYSPACE}.{TABLE}", level)
        return (
            _numbers(repr(decode_rows(outcome)).encode()) if isinstance(outcome, Rows) else None
        )

    async def _read(self, machine: Machine, items: list[Item]) -> set[int] | None:
        replies = await self._send(machine, *(it.command(1) for it in items)) if items else []
        return None if replies is None else _numbers(repr(replies).encode())

    def _judge(
        self,
        what: str,
        machine: Machine,
        items: list[Item],
        there: set[int] | None,
        began_ns: float,
    ) -> bool:
        if there is not None:
            self.counts[f"{what[2:]}s"] += 1
            found = flaws(items, there, (began_ns, self._world.now_ns))
            self._ring.complaints += (
                f"{what} through node {machine.index}: {it}" for it in found
            )
        return there is not None

    def unended(self, by_ns: float) -> Iterator[Item]:
        """Yield the items that may still have been there at some time."""
        return (item for item in self.items if item.ended_ns >= by_ns)
