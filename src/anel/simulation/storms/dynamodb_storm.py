"""Storms over DynamoDB: a bank whose transfers conflict, are retried, and lose their nodes.

Clients come in bursts, so that they meet each other's locks, and most trouble strikes within a
burst. The calm lasts until no lock, committed record or outbox is left on any disk. Then the
tables, indexes and streams are read and checked against the history (`checkers.bank`).

Source: CORRECTNESS 19; decisions 0046, 0047 and 0049.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from random import Random

from anel.data.consistency import ConsistencyLevel
from anel.data.dynamodb_rows import KEYSPACE
from anel.data.mutation import FIRST_ROW_KIND, STATIC, suffix_in
from anel.data.schema.schema import AWS
from anel.doors.aws.dynamodb.streams.outbox import outbox_in
from anel.doors.aws.errors import AwsError
from anel.doors.aws.shapes import Json
from anel.node.node import Node
from anel.node.own_states import Feature, nodes_without
from anel.programs.transactions.coordinator import TransactionCounters
from anel.programs.transactions.locks import lock_in
from anel.programs.transactions.steps import State, status_in
from anel.ring.ring_view import RingView
from anel.simulation.checkers.bank import Action, Add, Key, Request, Result
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.ring import SYNC_MS_MAX, Machine, Parts, view_of
from anel.simulation.script import TROUBLE, WHOLE, Fault, Kind, Script, Step, draw_step
from anel.simulation.scripted import DDL_MS_MAX, Progress, Scripted
from anel.simulation.storm import Verdict, draw_options
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.workloads import dynamodb_bank as bank
from anel.simulation.workloads.dynamodb_sdk import THROTTLED, Response, Sdk, Try, is_final
from anel.simulation.world import Weather
from anel.storage.summary import after

DURATION_MS = 6_000
BURST_EVERY_MS = 1_200
BURST_MAX = 10  # Clients.
TROUBLE_EVERY_MS = (1_000, 1_500, 3_000)
TRIES_MAX = 6
TIMEOUTS_MS = (30, 400, 3_000, 3_000, 3_000, 6_000)  # After a short one, tries overlap.
LATE = 0.05  # The share of tries that take up to LATE_MS_MAX to reach their node.
LATE_MS_MAX = 2_000
_ALL = 1 << 30


@dataclass(frozen=True, slots=True)
class DynamoDbScript(Script):
    """A storm over a bank with `options.keys` accounts, before it is played."""

    def __str__(self) -> str:
        options = self.options
        sites = "one site" if self.sites == 1 else f"{self.sites} sites"
        parts = [
            f"{options.nodes} nodes at {sites}, replication {options.replication}",
            f"{self.duration_ms / 1000:g} s, {self.clients_per_s:g} clients/s in bursts",
            f"{options.keys} accounts in DynamoDB",
            f"trouble: {', '.join(self.faults) or 'none'}",
            f"clocks off by {options.skew_ms} ms",
        ]
        return "; ".join(
            parts + ["nodes come and go"] * self.changes + ["purges"] * self.purges
        )


def draw_dynamodb_script(
    seed: int,
    *,
    nodes: int | None = None,
    duration_ms: int | None = None,
    faults: tuple[Fault, ...] | None = None,
) -> DynamoDbScript:
    """Draw a run from its seed; what is given is not drawn."""
    random, drawn = Random(seed ^ 0xD1A40), draw_options(seed)
    if faults is None:
        faults = tuple(fault for fault in Fault if random.random() < 0.6) or tuple(Fault)
    nodes, duration_ms = nodes or drawn.nodes, duration_ms or DURATION_MS
    # A transaction needs dozens of messages, and few would end if a tenth were always lost.
    weather = replace(drawn.weather, drop=drawn.weather.drop / 10, late=drawn.weather.late / 10)
    options = replace(
        drawn,
        nodes=nodes,
        replication=min(random.choice((1, 3, 3, 3, 3)), nodes),
        keys=random.choice((4, 10, 12)),
        operations=0,
        level=ConsistencyLevel.QUORUM,
        skew_ms=drawn.skew_ms if Fault.CLOCKS in faults else 0,
        shared=False,
        weather=weather if Fault.NETWORK in faults else Weather(),
        sync_ms=SYNC_MS_MAX,
        anti_entropy=True,
    )
    sites = random.choice((1,) * 7 + (2,)) if Fault.NETWORK in faults else 1
    spread_ms = random.choice((5, 50, 300))
    clients = [
        burst_ms + random.random() * spread_ms
        for burst_ms in range(0, duration_ms, BURST_EVERY_MS)
        for _ in range(random.randint(2, BURST_MAX))
    ]
    steps = [Step(round(at_ms, 3), Kind.CLIENT, number) for number, at_ms in enumerate(clients)]
    kinds = [kind for fault in faults for kind in TROUBLE[fault]]
    if options.replication < 3:  # No other replica could refill a damaged disk.
        kinds = [WHOLE.get(kind, kind) for kind in kinds]
    for number in range(duration_ms // random.choice(TROUBLE_EVERY_MS) if kinds else 0):
        at_ms = round(random.choice(clients) + random.random() * 60, 3)
        when = at_ms, (1 << 32) + number
        steps.append(draw_step(random, when, random.choice(kinds), nodes))
    return DynamoDbScript(
        seed,
        options,
        faults,
        duration_ms,
        round(len(clients) * 1000 / duration_ms, 1),
        min(sites, nodes),
        first_copy=False,
        cql=False,
        steps=tuple(sorted(steps, key=lambda step: (step.at_ms, step.number))),
    )


@dataclass(slots=True)
class DynamoDbVerdict(Verdict):
    """How a run ended; `counts` has the requests by result, and the coordinators' counters."""

    counts: dict[str, int] = field(default_factory=dict)


class DynamoDbStorm(Scripted):
    """One run. The arguments are those of `Scripted`.

    Attributes:
        requests: The history; a request's number is its index.
    """

    def __init__(
        self, script: Script, *, parts: Parts | None = None, progress: Progress | None = None
    ) -> None:
        given = parts or Parts()
        self._counters: list[TransactionCounters] = []

        def prepare(node: Node) -> None:
            self._counters.append(node.transactions.counters)
            given.prepare(node)

        super().__init__(script, parts=Parts(given.store, prepare), progress=progress)
        self.sdk = Sdk(self.ring)
        self.accounts = bank.account_keys(script.options.keys)
        self.requests: list[Request] = []

    def _ring_view(self) -> RingView:
        # One token for each node: idle groups would be most of a storm's cost.
        return view_of(self.world, self.options.nodes, 1, locations=self._locations())

    def _begin(self) -> None:
        self.world.run(DDL_MS_MAX, self._knows_all_releases)
        for table in bank.TABLES:
            self._call("CreateTable", bank.table_definition(table))
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)

    def _knows_all_releases(self) -> bool:
        ids = [machine.settings.node for machine in self.ring.machines]
        return not any(
            nodes_without(Feature.DYNAMODB, ids, machine.node.membership)
            for machine in self.ring.machines
            if machine.node is not None
        )

    def _call(self, operation: str, request: Json) -> Json:
        """Send a request in good weather, where it must succeed."""
        call = partial(self.sdk.call, operation, request, [Try()] * TRIES_MAX, [])
        response = self.sdk.wait(call)[-1]
        if not isinstance(response, dict):
            raise response or TimeoutError(f"{operation} was not answered")
        return response

    # ------------------------------------------------------------------ the storm

    def _client(self) -> None:
        self.sdk.start(partial(self._customer, self._random))

    async def _customer(self, random: Random) -> None:
        keys, key, share = self.accounts, random.choice(self.accounts), random.random()
        if share < 0.35:
            count = 1 if share < 0.04 else TRIES_MAX
            await self.write(bank.draw_transfer(random, keys, {}), _draw_tries(random)[:count])
        elif share < 0.6:
            read = await self.read("GetItem", [key], _draw_tries(random))
            await self.write(bank.draw_transfer(random, keys, read.seen), _draw_tries(random))
        elif share < 0.75:  # A single write has no token, so a retry might be applied again.
            await self.write({key: Add(0, random.choice((None, 0)))}, _draw_tries(random)[:1])
        else:
            some = keys if share < 0.93 else random.sample(keys, 2)
            await self.read("TransactGetItems", some, _draw_tries(random))
        if share < 0.2:
            partition = [each for each in keys if each[:-1] == key[:-1]]
            await self.read("Query", partition, _draw_tries(random))

    async def write(self, actions: dict[Key, Action], tries: Sequence[Try]) -> Request:
        """Send one action as an UpdateItem, or several as a transaction; retries need a token."""
        request = self._record("UpdateItem" if len(actions) == 1 else "TransactWriteItems")
        request.actions = actions
        parameters = bank.write_parameters(request, has_token=len(tries) > 1)
        return await self._send(request, parameters, (), tries)

    async def read(self, operation: str, keys: Sequence[Key], tries: Sequence[Try]) -> Request:
        request = self._record(operation)
        return await self._send(request, bank.read_parameters(operation, keys), keys, tries)

    def _record(self, operation: str) -> Request:
        self.requests.append(Request(len(self.requests), operation, self.world.now_ns))
        return self.requests[-1]

    async def _send(
        self, request: Request, parameters: Json, keys: Sequence[Key], tries: Sequence[Try]
    ) -> Request:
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
        return request

    # ------------------------------------------------------------------ afterwards

    def _is_healed(self) -> bool:
        return self.sdk.is_idle and not self._unfinished() and super()._is_healed()

    def _unfinished(self) -> list[str]:
        """List the locks, committed records and outboxes in the stores of the running nodes."""
        return [
            f"node {machine.index} keeps {work} in {keyspace.name}.{table.name} after the calm"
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
        return complaints + bank.audit(self._call, self.accounts, self.requests)

    def _judge(self, healed_ms: float) -> Verdict:
        return self._counted(super()._judge(healed_ms))

    def _broken_off(self, error: Exception) -> Verdict:
        return self._counted(super()._broken_off(error))

    def _counted(self, verdict: Verdict) -> DynamoDbVerdict:
        counts = Counter({result.value: 0 for result in Result})
        counts.update(request.result.value for request in self.requests)
        counts["retried"] = sum(len(request.through) > 1 for request in self.requests)
        for counters in self._counters:
            counts.update(asdict(counters))
        done = [request for request in self.requests if request.result is Result.DONE]
        writes = sum(bool(request.actions) for request in done)
        return DynamoDbVerdict(
            verdict.seed,
            verdict.options,
            verdict.complaints,
            verdict.digest,
            acknowledged=writes,
            reads=len(done) - writes,
            refused=counts[Result.REFUSED],
            healed_ms=verdict.healed_ms,
            counts=dict(counts),
        )


class DynamoDbPurgeStorm(Purged, DynamoDbStorm):
    """The same, while deleted items and released locks are purged all the time."""

    def _purged_tables(self, machine: Machine) -> list[bytes]:
        """Leave out tokens and stream records, which expire long after the run."""
        keyspace = machine.node and machine.node.schema.keyspace(KEYSPACE)
        return [table.id for table in keyspace.tables] if keyspace else []


def _draw_tries(random: Random) -> list[Try]:
    return [
        Try(
            timeout_ms=random.choice(TIMEOUTS_MS),
            delay_ms=random.random() * LATE_MS_MAX if random.random() < LATE else 0.0,
        )
        for _ in range(TRIES_MAX)
    ]


def _is_throttled(response: Response) -> bool:
    return isinstance(response, AwsError) and response.code == THROTTLED


def _work_in(suffix: bytes, value: bytes) -> str:
    """Name the work that a raw row still waits for, if any."""
    if suffix == STATIC:
        return "a lock" if lock_in(value) else ""
    if suffix[0] < FIRST_ROW_KIND:
        return ""
    if (status := status_in(value)) is not None and status.state is State.COMMITTED:
        return "a committed record"
    return "an outbox" if outbox_in(value) else ""
