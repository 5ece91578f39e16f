"""Reads materialized views and vector indexes across the ring, by asking several nodes.

Each node reads its share of a view's page at one moment, and `view_page` merges the shares. A vector
search merges distances and keys alone. In both cases the caller checks each row, which may have moved,
expired or been deleted.

Source: CORRECTNESS 10 and 11; docs/design/cql.md#materialized-views and
docs/design/cql.md#vector-search.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from anel.coordinator.ring_wide.survey import WHOLE_RING, Method, Question, Share, Survey
from anel.coordinator.ring_wide.view_page import Locate, ViewPage, ViewQuery
from anel.coordinator.services import RETRY_MS, SPECULATE_MS, Services
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import token_of_key
from anel.data.schema.keyspace import Table
from anel.derived.index_search import shown_row
from anel.derived.indexes import Indexes
from anel.derived.sorted_index import (
    SortedIndex,
    SortedPage,
    SortedRange,
    SortedRow,
    resume_after,
)
from anel.derived.vectors import Neighbours, VectorQuery, has_extra
from anel.env import NodeId
from anel.errors import AnelError, CorruptData
from anel.flow import Flow
from anel.internode.messages import (
    REPLY,
    MessageType,
    Status,
    body_of,
    pack_control,
    request_of,
)
from anel.limits import (
    CQL_RESULT_BYTES_MAX,
    LONG_READ_RECORDS_MAX,
    READ_TIMEOUT_MS,
    VECTOR_CANDIDATE_BYTES_MAX,
)
from anel.storage.store import Store

# Asking more nodes early would add load just when searches queue up.
_SEARCH_HEDGE_MS = 1_000


class RingWideReads:
    """Coordinates reads of views and vector indexes, and serves this node's part of each."""

    def __init__(self, services: Services, indexes: Indexes) -> None:
        self._services = services
        self._indexes = indexes
        self._view = Method(
            MessageType.READ_VIEW, self._serve_view, Share[SortedPage], SPECULATE_MS
        )
        self._search = Method(
            MessageType.READ_NEAREST, self._serve_search, Share[Neighbours], _SEARCH_HEDGE_MS
        )

    def read_view(
        self,
        table: Table,
        index: bytes,
        wanted: ViewQuery,
        locate: Locate,
        level: ConsistencyLevel,
        done: Callable[[SortedPage | AnelError], None],
    ) -> None:
        """Read a page of a table's rows in the order of a view; see `CqlBackend`."""
        self._start(partial(self._read_view, table, index, wanted, locate, level), done)

    def find_nearest(
        self,
        table: Table,
        index: bytes,
        query: VectorQuery,
        level: ConsistencyLevel,
        done: Callable[[Neighbours | AnelError], None],
    ) -> None:
        """Find the keys of the rows that are nearest to a vector; see `CqlBackend`."""
        self._start(partial(self._find_nearest, table, index, query, level), done)

    def _start[T](
        self,
        read: Callable[[], Awaitable[T | AnelError]],
        done: Callable[[T | AnelError], None],
    ) -> None:
        if (permit := self._services.permits.admit("pages", done)) is None:
            return

        async def run() -> None:
            permit(await read())

        Flow(self._services.env, run)

    async def _read_view(
        self,
        table: Table,
        index: bytes,
        wanted: ViewQuery,
        locate: Locate,
        level: ConsistencyLevel,
    ) -> SortedPage | AnelError:
        token = token_of_key(wanted.partition) if wanted.partition else None
        tokens = WHOLE_RING if token is None else (token, token)
        survey: Survey[SortedPage] = Survey(self._services, self._view, table, level, tokens)
        if (failure := await survey.run(index, wanted)) is not None:
            return failure
        return await ViewPage(self._services, table, level, wanted, locate).merge(survey)

    async def _find_nearest(
        self, table: Table, index: bytes, query: VectorQuery, level: ConsistencyLevel
    ) -> Neighbours | AnelError:
        survey: Survey[Neighbours] = Survey(
            self._services, self._search, table, level, query.tokens
        )
        if (failure := await survey.run(index, query)) is not None:
            return failure
        answers = survey.answers.values()
        horizon = min(answer.horizon for answer in answers)
        found = sorted(
            each for answer in answers for each in answer.found if each[0] <= horizon
        )
        return Neighbours(found, horizon)

    # ------------------------------------------------------------------ this node's share

    def on_read_view(self, peer: NodeId, message: bytes) -> None:
        self._on_question(self._view, body_of(message, Question[ViewQuery]), peer, message)

    def on_read_nearest(self, peer: NodeId, message: bytes) -> None:
        self._on_question(self._search, body_of(message, Question[VectorQuery]), peer, message)

    def _on_question(
        self, method: Method, question: Question[Any], peer: NodeId, message: bytes
    ) -> None:
        services, request = self._services, request_of(message)

        def reply(share: Share[Any]) -> None:
            services.env.send(peer, pack_control(method.message | REPLY, request, share))

        if question.epoch > services.ring.epoch:
            services.ring.pull(peer)
        method.serve(question, reply)

    def _serve_view(
        self, question: Question[ViewQuery], done: Callable[[Share[SortedPage]], None]
    ) -> None:
        self._services.replica.scans.run(partial(self._read_share, question, done))

    def _read_share(
        self,
        question: Question[ViewQuery],
        done: Callable[[Share[SortedPage]], None],
        tries: int = 0,
    ) -> None:
        replica, wanted = self._services.replica, question.query
        store = replica.store
        index = self._indexes.sorted(question.table, question.index)
        status = replica.readiness(question.epoch, question.table)
        if status is not Status.OK or index is None:
            done(Share(status or replica.index_refusal(question.table, question.index)))
            return
        # Half an entry may have moved some of its rows in the view (CORRECTNESS 11).
        if any(
            each.startswith(wanted.partition or question.table) for each in replica.half_applied
        ):
            if tries * RETRY_MS < READ_TIMEOUT_MS:
                again = partial(self._read_share, question, done, tries + 1)
                self._services.env.set_timer(RETRY_MS, partial(replica.scans.run, again))
            else:
                done(Share(Status.OVERLOADED))
            return
        try:
            share = Share(Status.OK, _stored_page(store, index, wanted))
        except CorruptData as error:
            store.triage.dismiss(error)
            done(Share(Status.DAMAGED))
            return
        if store.is_synced:
            done(share)
        else:  # If an unsynced write were lost, an omitted row could be in the view again.
            store.when_durable(partial(done, share))

    def _serve_search(
        self, question: Question[VectorQuery], done: Callable[[Share[Neighbours]], None]
    ) -> None:
        replica, query = self._services.replica, question.query
        index = self._indexes.vector(question.table, question.index)
        status = replica.readiness(question.epoch, question.table)
        if status is not Status.OK or index is None:
            refusal = replica.index_refusal(question.table, question.index)
            done(Share(status or (refusal if has_extra() else Status.NEEDS_NUMPY)))
            return
        if query.lookup and not self._indexes.is_built(question.table, query.lookup.index_id):
            query = query._replace(lookup=None)

        def searched(neighbours: Neighbours | None) -> None:
            if neighbours is None:
                done(Share(Status.OVERLOADED))
            elif (status := replica.readiness(question.epoch, question.table)) is not Status.OK:
                done(Share(status))  # Rows may have been handed over meanwhile.
            else:
                done(Share(Status.OK, _bounded(neighbours)))

        index.search(query, searched)


def _stored_page(store: Store, index: SortedIndex, wanted: ViewQuery) -> SortedPage:
    """Read this node's rows of a view, each with the tombstones over it."""
    records_max = max(min(wanted.records_max, LONG_READ_RECORDS_MAX), 1)
    room_bytes = min(wanted.bytes_max, CQL_RESULT_BYTES_MAX)
    has_tombstones = store.has_tombstones(index.table)
    rows: list[SortedRow] = []
    for start, end in wanted.ranges:
        part = SortedRange(start, end, records_max - len(rows) + 1, wanted.backward)
        for position, key in index.positions(store, part):
            if rows and (len(rows) == records_max or room_bytes <= 0):
                return SortedPage(
                    rows, resume_after(rows[-1].position, backward=wanted.backward)
                )
            _, value = shown_row(store, key, store.get(key) or b"", has_tombstones)
            rows.append(SortedRow(position, key, value))
            room_bytes -= len(position) + len(key) + len(value)
    return SortedPage(rows, None)


def _bounded(neighbours: Neighbours) -> Neighbours:
    """Cut off an answer whose keys are too long for one message."""
    size = 0
    for at, (distance, key) in enumerate(neighbours.found):
        size += len(key)
        if size > VECTOR_CANDIDATE_BYTES_MAX:
            return Neighbours(neighbours.found[:at], distance)
    return neighbours
