"""Whether a ring kept what it acknowledged: what `ring.verdict()` finds out after a test.

finish    what conditional requests left half told is finished
read      each recorded row once, at QUORUM, through a coordinator as doors do
compare   each recorded record with what every one of its replicas holds, until all have it
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import (
    FIRST_ROW_KIND,
    KEY_TABLE,
    PARTITION_DELETION,
    STATIC,
    covered_to,
    merge_record,
    token_of_key,
)
from anel.data.schema.schema import Table
from anel.errors import AnelError
from anel.node.node import Node
from anel.testing.between import keys_in
from anel.testing.recording import Promise, Recording, shows

AT_ONCE = 100
STEP_S = 0.1
TOMBSTONES_MAX = 10_000

T = TypeVar("T")


@dataclass
class Verdict:
    """What came of everything that was acknowledged while the ring was recorded.

    Attributes:
        writes: How many acknowledged writes were recorded.
        unrecorded: For how many records there was no room: nothing is known of them.
        lost: Partition keys of records of which a read at QUORUM shows neither an acknowledged
            write nor a later one.
        unread: Partition keys that could not be read.
        behind: Partition keys of records that a replica still lacks.
        stale_reads: Reads of single rows, through the doors, that did not show a write
            acknowledged before they began.
        stale_ms: The longest time between such a write and such a read.
    """

    writes: int = 0
    unrecorded: int = 0
    lost: list[bytes] = field(default_factory=list)
    unread: list[bytes] = field(default_factory=list)
    behind: list[bytes] = field(default_factory=list)
    stale_reads: int = 0
    stale_ms: float = 0.0

    @property
    def is_good(self) -> bool:
        """No acknowledged write is lost, and all could be looked at."""
        return not (self.lost or self.unread or self.unrecorded)

    def __str__(self) -> str:
        """Say it in a line."""
        return (
            f"{'good' if self.is_good else 'BAD'}: {self.writes} writes acknowledged, "
            f"{len(self.lost)} lost {self.lost[:5] or ''}, {len(self.unread)} could not be "
            f"read, {self.unrecorded} not recorded, {len(self.behind)} not yet at every "
            f"replica; {self.stale_reads} stale reads, by up to {self.stale_ms:.0f} ms"
        )


class Judge:
    """Looks at a ring that is whole again.

    Args:
        nodes: All of its nodes.
        recording: What was promised.
    """

    def __init__(self, nodes: Sequence[Node], recording: Recording) -> None:
        self._nodes = {node.settings.node: node for node in nodes}
        self._first = nodes[0]
        self._recording = recording

    async def verdict(self, patience_s: float) -> Verdict:
        """Look; replicas have so many seconds to get what they lack."""
        recording = self._recording
        verdict = Verdict(
            recording.writes,
            recording.unrecorded,
            stale_reads=recording.stale_count,
            stale_ms=max((read.ms for read in recording.stale), default=0.0),
        )
        until = asyncio.get_running_loop().time() + patience_s
        verdict.unread = [keys_in(prefix)[0] for prefix in await self._unfinished(until)]
        standing = dict(self._standing())
        for some in _slices(list(standing.items())):
            shown = await asyncio.gather(*(self._read(key, until) for key, _ in some))
            for (key, promise), raw in zip(some, shown, strict=True):
                if isinstance(raw, AnelError):
                    verdict.unread.append(keys_in(key)[-1])
                elif not shows(raw, promise, self.covered_to(key, promise.suffix)):
                    verdict.lost.append(keys_in(key)[-1])
        lacking = standing
        until = asyncio.get_running_loop().time() + patience_s
        while lacking := {key: one for key, one in lacking.items() if self._lacks(key, one)}:
            if asyncio.get_running_loop().time() > until:
                break
            await asyncio.sleep(STEP_S)
        verdict.behind = [keys_in(key)[-1] for key in lacking]
        return verdict

    def covered_to(self, key: bytes, suffix: bytes) -> int | None:
        """Tell up to which timestamp tombstones, held anywhere, cover a record."""
        prefix = key[: len(key) - len(suffix)]
        tombstones = [
            (tombstone[len(prefix) :], value)
            for node in self._nodes.values()
            if node.store.has_tombstones(key[KEY_TABLE])
            for tombstone, value in node.store.page(
                prefix + PARTITION_DELETION, prefix + STATIC, TOMBSTONES_MAX, 1 << 62
            ).records
        ]
        return covered_to(suffix, tombstones) if suffix[0] >= FIRST_ROW_KIND else None

    def _standing(self) -> Iterator[tuple[bytes, Promise]]:
        """List the promises whose table was neither dropped nor truncated since."""
        for key, promise in self._recording.promises.items():
            table = self._table(key)
            if table is not None and table.truncated_at == promise.truncated_at:
                yield key, promise

    def _table(self, key: bytes) -> Table | None:
        return self._first.schema.table_by_id(key[KEY_TABLE])

    async def _unfinished(self, until: float) -> list[bytes]:
        """Bring what rounds decided into the rows of a quorum; list where that failed."""
        prefixes = [prefix for prefix in self._recording.conditional if self._table(prefix)]
        outcomes: list[AnelError | None] = []
        for some in _slices(prefixes):
            outcomes += await asyncio.gather(
                *(self._finish_pending(prefix, until) for prefix in some)
            )
        return [prefix for prefix, error in zip(prefixes, outcomes, strict=True) if error]

    async def _finish_pending(self, prefix: bytes, until: float) -> AnelError | None:
        table = self._table(prefix)
        assert table is not None
        level, finish_pending = ConsistencyLevel.SERIAL, self._first.programs.finish_pending

        def begin(done: Callable[[AnelError | None], None]) -> None:
            finish_pending(table, prefix, level, done)

        return await _asked(begin, until)

    async def _read(self, key: bytes, until: float) -> bytes | AnelError:
        table = self._table(key)
        assert table is not None
        level, read_row = ConsistencyLevel.QUORUM, self._first.coordinator.read_row

        def begin(done: Callable[[bytes | AnelError], None]) -> None:
            read_row(table, key, level, done)

        return await _asked(begin, until)

    def _lacks(self, key: bytes, promise: Promise) -> bool:
        """Return whether some replica lacks a part of what was promised."""
        covered = self.covered_to(key, promise.suffix)
        for held in self._held(key):
            if merge_record(promise.suffix, held, promise.record) == held:
                continue
            if promise.suffix[0] < FIRST_ROW_KIND or not shows(held, promise, covered):
                return True
        return False

    def _held(self, key: bytes) -> Iterable[bytes]:
        table = self._table(key)
        keyspace = None if table is None else self._first.schema.keyspace(table.keyspace)
        if keyspace is None:
            return []
        token = token_of_key(key)
        replicas = self._first.ring.replicas(token, keyspace.replication)
        return [self._nodes[node].store.get(key) or b"" for node in replicas]


def _slices(all_of_them: Sequence[T]) -> Iterator[Sequence[T]]:
    """Yield some at a time."""
    for first in range(0, len(all_of_them), AT_ONCE):
        yield all_of_them[first : first + AT_ONCE]


async def _asked(begin: Callable[[Callable[[T], None]], None], until: float) -> T:
    """Ask until there is an answer, or it is late: nodes find each other again in a while."""
    loop = asyncio.get_running_loop()
    while True:
        taken: asyncio.Future[T] = loop.create_future()
        begin(taken.set_result)
        answer = await taken
        if not isinstance(answer, AnelError) or loop.time() > until:
            return answer
        await asyncio.sleep(STEP_S)
