"""Sends one query to enough nodes that every token range has a quorum among them.

::

    split the ring into spans with the same replicas, each with the quorum that the level asks for
      -> ask the fewest nodes that suffice, this one first; each answers for all that it holds
      -> after a refusal or a delay, ask all the others
      -> wrong epoch, or an index that is being built: begin again, until the timeout

So a page costs one message for each node, not one for each of its ranges.

Source: CORRECTNESS 10, 20 and 21; docs/design/cql.md#materialized-views.
"""

from bisect import bisect_left
from collections.abc import Callable, Collection
from functools import partial
from typing import Any, NamedTuple

import msgspec

from anel.coordinator.services import RETRY_MS, Failure, Services, refusal_text
from anel.data.consistency import ConsistencyLevel, Joint, Quorum
from anel.data.mutation import TOKEN_BIAS, token_of_key
from anel.data.schema.keyspace import Keyspace, Table
from anel.data.token import TOKEN_MAX, TOKEN_MIN
from anel.env import NodeId
from anel.errors import AnelError, ReadFailed, ReadTimeout, UnknownTable
from anel.flow import Signal, pause
from anel.internode.messages import MessageType, Status
from anel.internode.poll import Poll, body
from anel.storage.summary import after

WHOLE_RING = (TOKEN_MIN, TOKEN_MAX)
_PASSING = (Status.WRONG_EPOCH, Status.NOT_INDEXED, Status.UNKNOWN_TABLE)


class Question[Q](msgspec.Struct, frozen=True, array_like=True):
    """A query on one index of a table, as it is sent to each node."""

    epoch: int
    table: bytes
    index: bytes
    query: Q


class Share[A](msgspec.Struct, frozen=True, array_like=True):
    """One node's reply to a `Question`. `answer` is None unless the status is OK."""

    status: Status
    answer: A | None = None


class Method(NamedTuple):
    """Describes one kind of `Question`: its message type, and how it is answered.

    Attributes:
        serve: Answers such a question on this node.
        share: The `Share` type of its replies.
        hedge_ms: How long the first nodes may take before the others are asked too.
    """

    message: MessageType
    serve: Callable[[Question[Any], Callable[[Share[Any]], None]], None]
    share: type
    hedge_ms: int


class _Span(NamedTuple):
    """A run of tokens that ends at `last`, with its quorum and the replicas that can count."""

    last: int
    quorum: Quorum | Joint
    able: list[NodeId]


class Survey[A]:
    """Sends one query to a quorum of the replicas of each token range, and collects the answers.

    Args:
        tokens: The first and the last token of the part of the ring to query.

    Attributes:
        answers: Each node's answer, once `run` has succeeded.
    """

    def __init__(
        self,
        services: Services,
        method: Method,
        table: Table,
        level: ConsistencyLevel,
        tokens: tuple[int, int],
    ) -> None:
        self.answers: dict[NodeId, A] = {}
        self._services = services
        self._method = method
        self._table = table
        self._level = level
        self._tokens = tokens
        self._spans: list[_Span] = []
        self._ends: list[int] = []
        self._refusals: list[tuple[NodeId, Status]] = []
        self._datacenter_of = services.ring.token_map.datacenter_of.get

    def voters(self, key: bytes) -> list[NodeId]:
        """Return the replicas of a store key that have answered."""
        token = token_of_key(key)
        if not self._tokens[0] <= token <= self._tokens[1]:
            return []
        span = self._spans[bisect_left(self._ends, token)]
        return [node for node in span.able if node in self.answers]

    async def run(self, index: bytes, query: object) -> Failure | None:
        """Collect the answers, or return why there are too few."""
        services, env = self._services, self._services.env
        deadline_ns = env.now_ns() + services.read_timeout_ms * 1_000_000
        while True:
            epoch = services.ring.epoch
            self.answers, self._refusals = {}, []
            failure = await self._split()
            if epoch == services.ring.epoch:
                if failure is not None:
                    return failure
                left_ms = max((deadline_ns - env.now_ns()) // 1_000_000, 1)
                await self._collect(Question(epoch, self._table.id, index, query), left_ms)
                if self._short_span(self.answers) is None:
                    return None
                statuses = [status for _, status in self._refusals]
                if statuses and not any(status in _PASSING for status in statuses):
                    return self._failure()
            if env.now_ns() + RETRY_MS * 1_000_000 >= deadline_ns:
                return self._failure()
            await pause(env, RETRY_MS)

    # ------------------------------------------------------------------ whom to ask

    async def _split(self) -> Failure | None:
        """Split the tokens into spans that have the same replicas.

        For a serial table, also wait until each span's committed programs are applied.
        """
        services, table = self._services, self._table
        keyspace = services.keyspace_of(table.id)
        if keyspace is None:
            return UnknownTable(f"table {table.keyspace}.{table.name} is gone")
        self._spans = []
        finishing: list[tuple[_Span, Signal[tuple[NodeId, ...] | Failure]]] = []
        first = self._tokens[0]
        while first <= self._tokens[1]:
            located: Signal[Keyspace] = Signal()
            services.when_located(keyspace, first, located.fire)
            keyspace = await located
            self._datacenter_of = services.ring.token_map.datacenter_of.get
            span = self._span_at(keyspace, first)
            if isinstance(span, AnelError):
                return span
            self._spans.append(span)
            finished: Signal[tuple[NodeId, ...] | Failure] = Signal()
            keys = _key_at(table.id, first), _key_at(table.id, span.last + 1)
            if services.before_page(table, keys, self._level, finished.fire):
                finishing.append((span, finished))
            first = span.last + 1
        self._ends = [span.last for span in self._spans]
        for span, finished in finishing:
            applied = await finished
            if isinstance(applied, AnelError):
                return applied
            span.able[:] = [node for node in span.able if node in applied]
        return None

    def _span_at(self, keyspace: Keyspace, token: int) -> _Span | Failure:
        services, replication = self._services, keyspace.replication
        replicas = services.ring.replicas(token, replication)
        able = services.able(replicas)
        quorum: Quorum | Joint
        if keyspace.first_copy:
            quorum, able = Quorum(1), able[:1]
        else:
            quorum = services.quorums.at(token, replication, self._level)
        if quorum.each is not None:
            able = [node for node in able if self._datacenter_of(node) in quorum.each]
        if quorum.tally(able, self._datacenter_of) < quorum.required:
            return services.unavailable(quorum, self._level, replicas, able)
        _, last = services.ring.token_map.span(
            token, replication, is_ordered=keyspace.first_copy
        )
        return _Span(min(last, self._tokens[1]), quorum, able)

    def _tally(self, span: _Span, nodes: Collection[NodeId]) -> int:
        return span.quorum.tally(
            [node for node in span.able if node in nodes], self._datacenter_of
        )

    def _short_span(self, nodes: Collection[NodeId]) -> _Span | None:
        """Return a span in which these nodes are not a quorum, if there is one."""
        short = (
            span for span in self._spans if self._tally(span, nodes) < span.quorum.required
        )
        return next(short, None)

    def _fewest(self) -> dict[NodeId, None]:
        chosen: dict[NodeId, None] = {}
        self_id = self._services.self_id
        for span in self._spans:
            for node in sorted(span.able, key=lambda node: node != self_id):
                if self._tally(span, chosen) >= span.quorum.required:
                    break
                chosen[node] = None
        return chosen

    # ------------------------------------------------------------------ asking

    async def _collect(self, question: Question[object], timeout_ms: int) -> None:
        """Ask until the answers suffice, or cannot suffice any more, or time is up."""
        services, env, method = self._services, self._services.env, self._method
        asked: dict[NodeId, None] = {}
        hopeful = {node: None for span in self._spans for node in span.able}
        settled: Signal[None] = Signal()
        is_settled = False

        def settle() -> None:
            nonlocal is_settled
            is_settled = True
            settled.fire(None)

        def ask(nodes: Collection[NodeId]) -> None:
            for node in list(nodes):
                if node in asked or is_settled:
                    continue
                asked[node] = None
                if node == services.self_id:
                    method.serve(question, partial(take, node))
                    continue
                Poll(
                    env,
                    services.requests,
                    [node],
                    (method.message, question),
                    read=body(method.share),
                    timeout_ms=services.read_timeout_ms,
                    done=partial(take_reply, node),
                )

        def take_reply(node: NodeId, replies: dict[NodeId, Any]) -> None:
            take(node, replies.get(node))

        def take(node: NodeId, share: Share[A] | None) -> None:
            if is_settled:
                return
            if share is not None and share.answer is not None:
                self.answers[node] = share.answer
                if self._short_span(self.answers) is None:
                    settle()
                return
            del hopeful[node]
            if share is not None and share.status is not Status.RECOVERING:
                self._refusals.append((node, share.status))
                if share.status is Status.WRONG_EPOCH and node != services.self_id:
                    services.ring.pull(node)
            if self._short_span(hopeful) is None:
                ask(hopeful)
            else:
                settle()

        if self._short_span(hopeful) is not None:
            return
        ask(self._fewest())
        if not is_settled:
            timers = (
                env.set_timer(method.hedge_ms, lambda: ask(hopeful)),
                env.set_timer(timeout_ms, settle),
            )
            await settled
            for timer in timers:
                timer.cancel()

    def _failure(self) -> Failure:
        span = self._short_span(self.answers)
        required = 1 if span is None else span.quorum.required
        received = 0 if span is None else self._tally(span, self.answers)
        refusals = [each for each in self._refusals if each[1] is not Status.WRONG_EPOCH]
        if not refusals:
            return ReadTimeout(self._level, required, received, data_present=received > 0)
        return ReadFailed(
            refusal_text([status for _, status in refusals]),
            self._level,
            required,
            received,
            failures=self._services.failures_of(refusals),
            data_present=received > 0,
        )


def _key_at(table: bytes, token: int) -> bytes:
    return (
        after(table) if token > TOKEN_MAX else table + (token + TOKEN_BIAS).to_bytes(8, "big")
    )
