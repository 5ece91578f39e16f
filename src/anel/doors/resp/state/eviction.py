"""Evicts keys from a database that is above its size limit, at the node that leads them.

Keys are stored in the order of their hashes, so the next few hundred are a random sample. The fifth
of them that was used longest ago is evicted. A key's last use is its last write, or the last command
on it that this node has heard of (`anel.derived.recent_use`).

An eviction is a program that deletes a key unless it was written after the sample. So a former
leader or an outdated sample can evict nothing that the policy spares.

Source: CORRECTNESS 34.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from anel.coordinator.fault import fault
from anel.data import row
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.data.size_limits import Policy
from anel.derived.limited import Limited
from anel.derived.live_bytes import Span
from anel.derived.recent_use import RecentUse
from anel.doors.kit.backend import Backend
from anel.doors.kit.peer_calls import broadcast, tell_own_door
from anel.doors.kit.ring import Ring, spawn
from anel.doors.resp.databases import DATABASES, SINGLE, program_on
from anel.doors.resp.element_rows import own_expiry_of
from anel.doors.resp.layout import LEASES, head_of
from anel.doors.resp.plan import items_of
from anel.doors.resp.programs.payload import one_command
from anel.doors.resp.protocol.reply import ONE
from anel.doors.resp.state.sizes import DatabaseBytes
from anel.errors import AnelError
from anel.flow import Signal
from anel.limits import MIB
from anel.programs.due_job import DueJob
from anel.storage.store import Record
from anel.storage.summary import leaf_bounds

_SAMPLE_KEYS = 640
_SAMPLE_KEYS_MIN = 40  # Enough once so many pages were read, where few rows can be evicted:
_SAMPLE_PAGES = 128
_PAGES_PER_TURN = 4  # About a millisecond.
_EVICTED_ONE_IN = 5  # As Redis, which takes the oldest of five.
_BATCH_BYTES = 16 * MIB  # Of the victims of one round, whose strings the leader loads together.
_DOOR = "resp"

log = logging.getLogger("anel.resp")


class _Candidate(NamedTuple):
    used_ms: int
    key: bytes
    stamp: int
    size_bytes: int


class Evictor:
    """Evicts the keys of one database; calling it begins that, unless it is under way.

    Args:
        led_leaves: Lists the spans of leaves that this node leads.
    """

    def __init__(
        self,
        backend: Backend,
        limited: Limited,
        recent_use: RecentUse,
        led_leaves: Callable[[], Sequence[tuple[int, int]]],
    ) -> None:
        self._backend, self._ring = backend, Ring(backend)
        self._limited, self._recent_use, self._led_leaves = limited, recent_use, led_leaves
        self._database = (SINGLE if backend.is_database_0_single else DATABASES)[
            int(limited.name)
        ]
        self._cursor = b""
        self._victims: list[_Candidate] = []  # The least recently used last.
        self._policy = limited.limit.policy  # By which they were chosen.
        self._is_running = False
        self._job = DueJob.of(backend.jobs, "evict Redis's keys", backend.now_ns)

    def __call__(self) -> None:
        if not self._is_running:
            self._is_running = True
            spawn(self._run, partial(self._ended, self._job.begin_run()), self._backend)

    def _ended(self, end_run: Callable[[], int], error: AnelError | None) -> None:
        self._is_running, name = False, self._limited.name
        if error is None:
            self._job.note_success(name.encode())
        else:
            self._job.note_failure(name.encode(), f"in database {name}: {error}")
        end_run()

    async def _run(self) -> None:
        while self._limited.excess_bytes and (spans := self._led_spans()):
            caught_up: Signal[None] = Signal()
            if self._backend.door_calls.postpones(partial(caught_up.fire, None)):
                await caught_up  # The limit may have been raised while the node was away.
                continue
            if self._policy is not self._limited.limit.policy:
                self._policy, self._victims = self._limited.limit.policy, []
            if not self._victims:
                sample = sorted(await self._sample(spans))
                self._victims = sample[: len(sample) // _EVICTED_ONE_IN or 1][::-1]
                if not self._victims:
                    return
            elif (chosen := self._choose()) and not await self._evict(chosen):
                return  # They were written meanwhile. The next write or tick tries others.

    def _led_spans(self) -> list[Span]:
        led = [
            (leaf_bounds(REDIS_TABLE_ID, first)[0], leaf_bounds(REDIS_TABLE_ID, last)[1])
            for first, last in sorted(self._led_leaves())
        ]
        spans = self._limited.count.spans
        both = (
            (max(one[0], other[0]), min(one[1], other[1])) for one in spans for other in led
        )
        return [(start, end) for start, end in both if start < end]

    async def _sample(self, spans: list[Span]) -> list[_Candidate]:
        """Read on from where the last sample has ended, at most once around the database."""
        cursor = self._cursor
        ahead = [(max(start, cursor), end) for start, end in spans]
        behind = [(start, min(end, cursor)) for start, end in spans]
        found: list[_Candidate] = []
        pages = 0
        for start, end in ahead + behind:
            self._cursor = start if start < end else self._cursor
            while start < end:
                records, resume = self._limited.count.page(start, end)
                found += self._candidates(records)
                past = self._database.past(records[-1][0]) if records else b""
                self._cursor = start = max(resume or end, past)
                pages += 1
                if len(found) >= (_SAMPLE_KEYS if pages < _SAMPLE_PAGES else _SAMPLE_KEYS_MIN):
                    return found
                if pages % _PAGES_PER_TURN == 0:
                    await self._ring.let_others_run()
        return found

    def _candidates(self, records: list[Record]) -> Iterator[_Candidate]:
        for store_key, raw in records:
            try:
                if candidate := self._candidate(store_key, raw):
                    yield candidate
            except Exception as error:  # noqa: BLE001 - The other keys can still be evicted.
                self._job.note_failure(
                    store_key, f"in database {self._limited.name}: {fault(error)}"
                )

    def _candidate(self, store_key: bytes, raw: bytes) -> _Candidate | None:
        key, count = self._database.key_of(store_key), self._limited.count
        head = None if key in (None, LEASES) else head_of(raw, self._backend.now_ms())
        if head is None or (self._policy is Policy.VOLATILE and own_expiry_of(head) is None):
            return None
        assert key is not None
        assert isinstance(count, DatabaseBytes)
        stamp = row.stamp_of(raw)
        used_ms = max(stamp // 1000, self._recent_use.used_ms(self._database.name(key)))
        return _Candidate(used_ms, key, stamp, count.size_of_key(store_key, raw, head))

    def _choose(self) -> list[_Candidate]:
        """Take the victims of one round, but none that was used after the sample."""
        chosen, excess_bytes = [], min(self._limited.excess_bytes, _BATCH_BYTES)
        while self._victims and excess_bytes > 0:
            victim = self._victims.pop()
            if self._recent_use.used_ms(self._database.name(victim.key)) <= victim.used_ms:
                chosen.append(victim)
                excess_bytes -= victim.size_bytes
        return chosen

    async def _evict(self, victims: list[_Candidate]) -> bool:
        """Delete keys and announce that; return whether any was deleted."""
        database, table = self._database, self._backend.table_by_id(REDIS_TABLE_ID)
        assert table is not None
        by_tag: dict[bytes, list[_Candidate]] = {}
        for victim in victims:
            by_tag.setdefault(database.tag_of(victim.key), []).append(victim)
        outcomes: list[Signal[int]] = []
        for tag, some in by_tag.items():
            words = [word for each in some for word in (each.key, b"%d" % each.stamp)]
            payload = one_command([b"anel.evict", *words], protocol=2, is_read=False)
            keys = [each.key for each in some]
            program = program_on(table.id, database, tag, keys, payload, writes=True)
            outcome: Signal[int] = Signal()
            outcomes.append(outcome)
            self._ring.submit(table, program, partial(self._announce, keys, outcome.fire))
        count = sum([await each for each in outcomes])
        if count:
            broadcast(_DOOR, self._backend.door_calls, "count_evicted", database.number, count)
        return count > 0

    def _announce(
        self, keys: list[bytes], done: Callable[[int], None], answer: bytes | AnelError
    ) -> None:
        """Announce one program's evictions at once, so that no later write's event overtakes them."""
        evicted, doubtful = [], []
        if isinstance(answer, bytes) and answer.startswith(b"*"):
            outcomes = zip(keys, items_of(answer), strict=True)
            evicted = [key for key, outcome in outcomes if outcome == ONE]
        else:
            log.debug("an eviction has failed, and is tried again: %s", answer)
            doubtful = keys
        if evicted or doubtful:
            calls, number = self._backend.door_calls, self._database.number
            tell_own_door(_DOOR, calls, "evicted", number, evicted, doubtful)
        done(len(evicted))
