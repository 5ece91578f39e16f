"""Implements `ring.verdict()`, which checks that a ring has kept every acknowledged write.

finish    the pending writes of conditional requests
read      each recorded row once, at QUORUM, through a coordinator as doors do
compare   each recorded record with what every one of its replicas holds, until all have it
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import batched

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


@dataclass
class Verdict:
    """The result of checking the writes that were acknowledged during a recording.

    Attributes:
        writes: The number of acknowledged writes that were recorded.
        unrecorded: The number of records that did not fit in the recording, and were not
            checked.
        lost: The partition keys of records for which a read at QUORUM shows neither an
            acknowledged write nor a later one.
        unread: The partition keys that could not be read.
        behind: The partition keys of records that a replica still lacks.
        stale_reads: The number of clients' single-row reads that missed a write acknowledged
            before they began.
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
        """Whether all acknowledged writes could be checked, and none is lost."""
        return not (self.lost or self.unread or self.unrecorded)

    def __str__(self) -> str:
        return (
            f"{'good' if self.is_good else 'BAD'}: {self.writes} writes acknowledged, "
            f"{len(self.lost)} lost {self.lost[:5] or ''}, {len(self.unread)} could not be "
            f"read, {self.unrecorded} not recorded, {len(self.behind)} not yet at every "
            f"replica; {self.stale_reads} stale reads, by up to {self.stale_ms:.0f} ms"
        )


class RecordingValidator:
    """Checks a recording against all nodes of a ring that has been restored."""

    def __init__(self, nodes: Sequence[Node], recording: Recording) -> None:
        self._nodes = {node.settings.node: node for node in nodes}
        self._first = nodes[0]
        self._recording = recording

    async def verdict(self, timeout_s: float) -> Verdict:
        """Run the check, giving the replicas `timeout_s` to catch up."""
        recording = self._recording
        verdict = Verdict(
            recording.writes,
            recording.unrecorded,
            stale_reads=recording.stale_count,
            stale_ms=max((read.ms for read in recording.stale), default=0.0),
        )
        until = asyncio.get_running_loop().time() + timeout_s
        verdict.unread = [keys_in(prefix)[0] for prefix in await self._unfinished(until)]
        standing = dict(self._standing())
        for some in batched(list(standing.items()), AT_ONCE, strict=False):
            shown = await asyncio.gather(*(self._read(key, until) for key, _ in some))
            for (key, promise), raw in zip(some, shown, strict=True):
                if isinstance(raw, AnelError):
                    verdict.unread.append(keys_in(key)[-1])
                elif not shows(raw, promise, self.covered_to(key, promise.suffix)):
                    verdict.lost.append(keys_in(key)[-1])
        lacking = standing
        until = asyncio.get_running_loop().time() + timeout_s
        while lacking := {key: one for key, one in lacking.items() if self._lacks(key, one)}:
            if asyncio.get_running_loop().time() > until:
                break
            await asyncio.sleep(STEP_S)
        verdict.behind = [keys_in(key)[-1] for key in lacking]
        return verdict

    def covered_to(self, key: bytes, suffix: bytes) -> int | None:
        """Return the timestamp up to which any node's tombstones cover a record."""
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
        """Yield the recorded writes whose table has not been dropped or truncated since."""
        for key, promise in self._recording.promises.items():
            table = self._table(key)
            if table is not None and table.truncated_at == promise.truncated_at:
                yield key, promise

    def _table(self, key: bytes) -> Table | None:
        return self._first.schema.table_by_id(key[KEY_TABLE])

    async def _unfinished(self, until: float) -> list[bytes]:
        """Commit pending conditional writes; return the partitions where that failed."""
        prefixes = [prefix for prefix in self._recording.conditional if self._table(prefix)]
        outcomes: list[AnelError | None] = []
        for some in batched(prefixes, AT_ONCE, strict=False):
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
        """Return whether any replica lacks part of the acknowledged writes."""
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


async def _asked[T](begin: Callable[[Callable[[T], None]], None], until: float) -> T:
    """Retry until success or `until`, since nodes need a while to reconnect."""
    loop = asyncio.get_running_loop()
    while True:
        taken: asyncio.Future[T] = loop.create_future()
        begin(taken.set_result)
        answer = await taken
        if not isinstance(answer, AnelError) or loop.time() > until:
            return answer
        await asyncio.sleep(STEP_S)
