"""Adds up the size of one copy of some tables, of which every node counts its own part.

Calls between nodes must be answered at once. So the first call starts a node's count, and the node
that asks repeats the call until the result is there. A node that runs out of time reports what it
has found, and goes on from there in the next survey.
"""

from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

import msgspec

from anel.coordinator.fault import fault
from anel.data.schema.keyspace import Keyspace, Table
from anel.derived.table_bytes import TableBytes
from anel.doors.kit.peer_calls import SELF, DoorCalls, PeerCalls
from anel.doors.kit.ring import Ring, call
from anel.env import Env, NodeId
from anel.flow import Flow, pause
from anel.limits import NS_PER_MS
from anel.storage.store import Store

_NAME = "table_survey"
_COUNT_MS = 3_000  # For all tables of one survey.
_PAUSE_MS = 1  # After each slice, for the node's clients.
_RESUME_MS = 60_000  # An unfinished count that has rested for longer is outdated.
_RUNNING_MAX = 2  # Other surveys wait.
_KEPT_MAX = 16  # Results, for those who still wait for other nodes.
_RETRY_MS = 100
_WAIT_MS = 10_000  # Then a live node without a result counts as late.


class _Figures(NamedTuple):
    """One node's part of a table."""

    rows: int = 0
    size_bytes: int = 0
    is_complete: bool = True


type _Part = dict[bytes, _Figures | None]
"""A node's figures by table id; None for a table that it could not read."""


class Stored(NamedTuple):
    """One copy of a table as it is stored, with the deleted rows that await the purge.

    Attributes:
        is_partial: So many nodes gave no figures that they may hold all copies of some rows.
        is_counting: A node has run out of time, so the size is a lower bound.
    """

    rows: int
    size_bytes: int
    is_partial: bool
    is_counting: bool


class Survey(NamedTuple):
    """What is stored of each table that could be measured, by its id.

    Attributes:
        silent: How many nodes gave nothing.
        late: How many of those are up, but took too long.
    """

    tables: dict[bytes, Stored]
    silent: int
    late: int


class Surveyor:
    """Counts this node's part of the tables that a node asks for."""

    def __init__(self, env: Env, store: Store, calls: DoorCalls) -> None:
        self._env = env
        self._store = store
        self._running: dict[str, None] = {}
        self._results: dict[str, _Part] = {}
        self._counts: dict[bytes, TableBytes] = {}
        self._counted_ns: dict[bytes, int] = {}  # When each count last went on.
        PeerCalls(_NAME, calls).functions["measure"] = self._answer

    def _answer(self, _: NodeId, survey: str, tables: list[bytes]) -> _Part | None:
        is_new = survey not in self._results and survey not in self._running
        if is_new and len(self._running) < _RUNNING_MAX:
            self._running[survey] = None
            Flow(self._env, partial(self._measure, survey, tables))
        return self._results.get(survey)

    async def _measure(self, survey: str, tables: list[bytes]) -> None:
        try:
            self._results[survey] = await self._count(tables)
        finally:
            del self._running[survey]
        if len(self._results) > _KEPT_MAX:
            del self._results[next(iter(self._results))]

    async def _count(self, tables: list[bytes]) -> _Part:
        """Give each table a slice in turn, so that a large one does not keep the others waiting."""
        env, present = self._env, dict.fromkeys(self._store.tables())
        for dropped in [each for each in self._counts if each not in present]:
            del self._counts[dropped], self._counted_ns[dropped]
        counts = {each: self._count_of(each) for each in tables if each in present}
        found: _Part = {each: self._figures(each, count) for each, count in counts.items()}
        waiting = deque(each for each, count in counts.items() if not count.is_complete)
        end_ns = env.now_ns() + _COUNT_MS * NS_PER_MS
        while waiting and env.now_ns() < end_ns:
            table = waiting.popleft()
            count = counts[table]
            try:
                count.go_on()
            except Exception as error:  # noqa: BLE001 - It fails this table, nothing else.
                fault(error)
                count.restart()
                found[table] = None
                continue
            found[table] = self._figures(table, count)
            if not count.is_complete:
                waiting.append(table)
            await pause(env, _PAUSE_MS)
        return found

    def _figures(self, table: bytes, count: TableBytes) -> _Figures:
        return _Figures(self._store.summary(table).rows, count.size_bytes, count.is_complete)

    def _count_of(self, table: bytes) -> TableBytes:
        """Return a table's count, which begins anew if it is outdated."""
        now_ns = self._env.now_ns()
        if table not in self._counts:
            self._counts[table] = TableBytes(self._store, table)
        count, rested_ns = self._counts[table], now_ns - self._counted_ns.get(table, now_ns)
        if (count.is_complete or rested_ns > _RESUME_MS * NS_PER_MS) and count.has_changed():
            count.restart()
        self._counted_ns[table] = now_ns
        return count


async def survey(ring: Ring, tables: Sequence[Table]) -> Survey:
    backend = ring.backend
    parts, late = await _parts_of(ring, [each.id for each in tables])
    nodes = max(len(backend.liveness()), len(parts) + late)  # Not those that are out.
    found = {}
    for table in tables:
        keyspace = backend.schema.keyspace(table.keyspace)
        figures = [it for part in parts if (it := part.get(table.id, _Figures())) is not None]
        if keyspace and figures:
            found[table.id] = _one_copy(keyspace, figures, nodes)
    return Survey(found, nodes - len(parts), late)


async def _parts_of(ring: Ring, tables: list[bytes]) -> tuple[list[_Part], int]:
    """Return the results of the live nodes, and how many gave none in time.

    A busy node may miss a call, so only the failure detector ends the wait for it early.
    """
    backend, calls = ring.backend, ring.backend.door_calls
    began_ns = backend.now_ns()
    question = msgspec.msgpack.encode(("measure", f"{backend.now_ms()}/{began_ns}", tables))
    parts: dict[NodeId, _Part] = {}
    while True:
        replies = {SELF: calls.answerers[_NAME](SELF, question)}
        replies |= await call(partial(calls.ask, _NAME, question))
        for node, reply in replies.items():
            if reply and (part := msgspec.msgpack.decode(reply, type=_Part | None)) is not None:
                parts[node] = part
        late = sum(node not in parts for node in (SELF, *calls.live_peers()))
        if not late or backend.now_ns() - began_ns > _WAIT_MS * NS_PER_MS:
            return list(parts.values()), late
        await ring.sleep(_RETRY_MS)


def _one_copy(keyspace: Keyspace, figures: Sequence[_Figures], nodes: int) -> Stored:
    copies, silent = min(keyspace.replication_factor, nodes), nodes - len(figures)
    is_partial, is_counting = silent >= copies, not all(each.is_complete for each in figures)
    rows, sizes = [each.rows for each in figures], [each.size_bytes for each in figures]
    if keyspace.replication.has_one_group or copies == nodes:  # A node has all rows, or none.
        return Stored(max(rows), max(sizes), is_partial, is_counting)
    if is_partial:  # No row that was counted has more copies than this.
        counted: float = min(copies, len(figures))
    else:  # The silent nodes are taken to hold as much as the others.
        counted = copies * len(figures) / nodes
    return Stored(
        round(sum(rows) / counted), round(sum(sizes) / counted), is_partial, is_counting
    )
