"""Storms over DynamoDB: a bank whose transfers conflict, are retried, and lose their nodes.

The liveness phase lasts until no lock, committed record or outbox is left on any disk. Then the tables,
indexes and streams are read and checked against the history (`checkers.bank`).

Source: CORRECTNESS 19; docs/design/transactions.md#sorted-indexes-and-due-rows,
docs/design/transactions.md#transactions-with-locks and docs/design/aws.md#streams.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from functools import partial
from typing import ClassVar, Unpack

from anel.data.dynamodb_rows import KEYSPACE
from anel.data.mutation import FIRST_ROW_KIND, suffix_in
from anel.data.schema.schema import AWS
from anel.doors.aws.errors import AwsError
from anel.doors.aws.shapes import Json
from anel.doors.kit.changes.outbox import outbox_in
from anel.programs.transactions.locks import lock_in
from anel.programs.transactions.steps import State, status_in
from anel.simulation.checkers.bank import Key, Request, Result
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.ring import Machine
from anel.simulation.script import Script
from anel.simulation.scripted import DDL_MS_MAX, Setup
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.storms.service_storm import ServiceStorm, transaction_counters
from anel.simulation.workloads import dynamodb_bank as bank
from anel.simulation.workloads.aws_sdk import THROTTLED, Response, Sdk, is_final
from anel.simulation.workloads.client_flows import Try, draw_tries
from anel.storage.summary import after

_ALL = 1 << 30


class DynamoDbStorm(ServiceStorm, bank.Customers[Try]):
    """A run with DynamoDB clients. The arguments are those of `Scripted`."""

    service = "dynamodb"
    subject = "accounts in DynamoDB"
    key_counts: ClassVar[tuple[int, ...]] = (4, 10, 12)

    def __init__(self, script: Script, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self._counters = transaction_counters(self.ring)
        self.sdk = Sdk(self.ring)
        self.accounts = bank.account_keys(script.options.keys)
        self.requests = []

    def _begin(self) -> None:
        super()._begin()
        for table in bank.TABLES:
            self.sdk.succeed("CreateTable", bank.table_definition(table))
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)

    # ------------------------------------------------------------------ the storm

    def _client(self) -> None:
        self.sdk.start(partial(self.visit, self._random, partial(draw_tries, self._random)))

    def _now_ns(self) -> int:
        return self.world.now_ns

    async def _send(
        self, request: Request, parameters: Json, keys: Sequence[Key], tries: Sequence[Try]
    ) -> None:
        responses = await self.sdk.call(request.operation, parameters, tries, request.through)
        last = responses[-1]
        if isinstance(last, dict):
            bank.record_success(request, keys, last)
        elif last is not None and last.code in bank.CANCELLED:
            bank.record_cancellation(request, last.fields)
        elif all(map(_is_throttled, responses)):
            request.result = Result.REFUSED
        elif last is not None and is_final(last):
            self.ring.complaints.append(f"request {request.number} got {last.code}: {last}")
        if request.result is not Result.UNKNOWN:
            request.ended_ns = self.world.now_ns

    # ------------------------------------------------------------------ afterwards

    def _is_at_rest(self) -> bool:
        return self.sdk.is_idle and not self._unfinished()

    def _unfinished(self) -> list[str]:
        """List the locks, committed records and outboxes in the stores of the running nodes."""
        return [
            f"node {machine.index} keeps {work} in {keyspace.name}.{table.name} after the liveness phase"
            for machine in self.ring.present
            if machine.node is not None and not machine.store.found_corrupt
            for keyspace in machine.node.schema.keyspaces()
            if keyspace.name in (KEYSPACE, AWS)
            for table in keyspace.tables
            for key, value in machine.store.page(table.id, after(table.id), _ALL, _ALL).records
            if (work := _work_in(suffix_in(key), value))
        ]

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        complaints = self._unfinished()
        if not self.sdk.is_idle:
            complaints.append("a request was never answered")
        audit = partial(bank.audit, self.sdk.insist, self.accounts, self.requests)
        return complaints + self.sdk.wait(audit)

    def events(self) -> Iterator[tuple[int, str]]:
        for request in self.requests:
            yield request.began_ns, f"client at nodes {request.through}, {request}"

    def counts(self) -> dict[str, int]:
        counts = Counter({result.value: 0 for result in Result})
        counts.update(request.result.value for request in self.requests)
        counts["retried"] = sum(len(request.through) > 1 for request in self.requests)
        for counters in self._counters:
            counts.update(asdict(counters))
        done = [request for request in self.requests if request.result is Result.DONE]
        writes = sum(bool(request.actions) for request in done)
        return {"writes": writes, "reads": len(done) - writes, **counts}


class DynamoDbPurgeStorm(Purged, DynamoDbStorm):
    """A DynamoDB run in which deleted items and released locks are purged continuously."""

    def _purged_tables(self, machine: Machine) -> list[bytes]:
        """List the tables of items only; tokens and stream records expire long after the run."""
        keyspace = machine.node and machine.node.schema.keyspace(KEYSPACE)
        return [table.id for table in keyspace.tables] if keyspace else []


def _is_throttled(response: Response) -> bool:
    return isinstance(response, AwsError) and response.code == THROTTLED


def _work_in(suffix: bytes, value: bytes) -> str:
    """Name the unfinished work in a stored row, or return an empty string."""
    if suffix[0] < FIRST_ROW_KIND:
        return ""
    if lock_in(value):
        return "a lock"
    if (status := status_in(value)) is not None and status.state is State.COMMITTED:
        return "a committed record"
    return "an outbox" if outbox_in(value) else ""
