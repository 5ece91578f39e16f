"""A plain table over CQL at QUORUM, in which each key has one writer and many readers.

No acknowledged write may be lost. No read may be stale, be older than an earlier read, or
return a value that was never written (`anel.simulation.checkers.history`).
"""

import time
from collections import deque
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import count

from anel.chaos.links.cql import CqlLink
from anel.chaos.links.link import Failed
from anel.chaos.workloads.workload import Site, Span, Turn, Workload, insist
from anel.simulation.checkers.history import History, HistoryChecker, Read, Write

CLIENTS = 6
WRITES_PER_KEY = 40


class CqlWorkload(Workload):
    """A workload of plain writes, in a keyspace of its own."""

    door = "cql"

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self._keyspace = f"{site.name}_{self.name}"
        self._history = History()
        self._auditor = self._link(0)

    async def clean_up(self) -> None:
        await insist(partial(self._auditor.run, f"DROP KEYSPACE IF EXISTS {self._keyspace}"))

    def _writes_in(self, backup: Span) -> list[Write]:
        return [
            write
            if write.ended < backup.began_ns
            else Write(write.key, write.value, write.began)
            for write in self._history.writes
            if write.began < backup.ended_ns
        ]

    def _link(self, first: int) -> CqlLink:
        return self._own(CqlLink(self.site.doors, first))

    async def _create(self, *statements: str) -> None:
        keyspace = f"{self._keyspace} WITH replication = {self.site.replication}"
        for statement in (f"CREATE KEYSPACE IF NOT EXISTS {keyspace}", *statements):
            await insist(partial(self._auditor.run, statement))

    async def _write(
        self, link: CqlLink, effects: dict[bytes, bytes | None], text: str, *values: bytes
    ) -> None:
        """Run a statement, and record the value that it gives to each key of the history."""
        began = time.monotonic_ns()
        writes: Sequence[Write] = [Write(*each, began) for each in effects.items()]
        self._history.writes += writes
        try:
            await link.run(text, *values)
        except Failed as failure:
            for write in writes:
                write.refused = failure.is_nothing_done
            raise
        self.acknowledged += 1
        for write in writes:
            write.ended, write.acknowledged = time.monotonic_ns(), True


class Plain(CqlWorkload):
    """A workload in which each client writes and deletes its own keys, and reads all keys."""

    name = "plain"
    turns_per_s = 40

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self._table = f"{self._keyspace}.t"
        self._recent: deque[bytes] = deque(maxlen=2 * CLIENTS)

    async def prepare(self) -> list[Turn]:
        await self._create(
            f"CREATE TABLE IF NOT EXISTS {self._table} (k blob PRIMARY KEY, v blob)"
        )
        return [partial(self._turn, each, self._link(each), count()) for each in range(CLIENTS)]

    async def audit(self) -> None:
        keys = dict.fromkeys(write.key for write in self._history.writes)
        held = {}
        self.judgement.unread = len(keys)
        for key in keys:
            held[key] = await insist(partial(self._read, self._auditor, key))
            self.judgement.unread -= 1
        checker = HistoryChecker(self._history)
        self.complain(*checker.reads(), *checker.final(held, now_ms=0))

    def as_restored(self, site: Site, backup: Span) -> Workload:
        restored = Plain(site)
        restored._history.writes = self._writes_in(backup)
        return restored

    async def _turn(self, client: int, link: CqlLink, numbers: Iterator[int]) -> None:
        if self._random.random() < 0.5 and self._recent:
            key, began = self._random.choice(self._recent), time.monotonic_ns()
            seen = await self._read(link, key)
            self._history.reads.append(Read(key, seen, began, time.monotonic_ns()))
            return
        number = next(numbers)
        key = b"%d:%d" % (client, number // WRITES_PER_KEY)
        if number % WRITES_PER_KEY == 0:
            self._recent.append(key)
        if self._random.random() < 0.1:
            await self._write(link, {key: None}, f"DELETE FROM {self._table} WHERE k = ?", key)
        else:
            value = b"%d-%d" % (client, number)
            insert = f"INSERT INTO {self._table} (k, v) VALUES (?, ?)"
            await self._write(link, {key: value}, insert, key, value)

    async def _read(self, link: CqlLink, key: bytes) -> bytes | None:
        return next(iter(await link.run(f"SELECT v FROM {self._table} WHERE k = ?", key)), None)
