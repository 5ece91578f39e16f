"""The DynamoDB storm with a script in place of chance: a test decides when each program is sent."""

from dataclasses import replace
from functools import partial

import msgspec

from anel.doors.aws.dynamodb import evaluator
from anel.doors.aws.dynamodb.catalog import Catalog
from anel.doors.kit.changes import shards
from anel.doors.kit.ring import Ring
from anel.programs.program import Language
from anel.programs.transactions import steps
from anel.simulation.checkers.bank import Account, Expect, Result
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.doors import backend_of
from anel.simulation.script import Kind, Step
from anel.simulation.storm import Verdict
from anel.simulation.storms.dynamodb_storm import DynamoDbPurgeStorm
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.dynamodb_bank import read_parameters

A, B, C = "checking/p0/0", "savings/p0/0", "checking/p1/0"  # In three partitions.
SETTLE_MS = 80  # Whatever is not held has happened by then.
TIMEOUT_MS = 200_000
_PAYLOADS = {
    Language.TRANSACTION: steps.Step,
    Language.DYNAMODB: evaluator.Read | evaluator.Write,
    Language.STREAM: shards.Append | shards.ReadRecords | shards.Clear,
}


class Gate:
    """Holds back the programs of one kind that a node sends, to any partition or to one."""

    def __init__(self, schedule, through, kind, prefix):
        self._schedule, self._kind, self._prefix = schedule, kind, prefix
        self._node = node = schedule.node(through)
        self._submit, node.programs.engine.submit = node.programs.engine.submit, self._on_submit
        self._is_open = False
        self.held = []

    def _on_submit(self, table, request):
        language, prefix, _, payload, *_ = request.program
        if (
            not self._is_open
            and language in _PAYLOADS
            and self._prefix in (None, prefix)
            and isinstance(
                msgspec.msgpack.decode(payload, type=_PAYLOADS[language]), self._kind
            )
        ):
            self.held.append((table, request))
        else:
            self._submit(table, request)

    def send(self, table, request):
        self._node.env.post(partial(self._submit, table, request))
        self._schedule.wait()

    def step(self):
        """Send the oldest program that is held, and keep holding others."""
        self.send(*self.held.pop(0))

    def open(self):
        self._is_open = True
        while self.held:
            self.step()


class Schedule(DynamoDbPurgeStorm):
    """Three nodes in good weather, on which `scenario` runs. Nothing is purged unless it says so."""

    liveness_ms_max = 10_000

    def __init__(self, scenario, copies=3):
        script = self.draw_script(0, nodes=3, duration_ms=1, faults=())
        options = replace(script.options, keys=6, replication=copies)
        super().__init__(replace(script, options=options, steps=(Step(0, Kind.CLIENT, 0),)))
        self.ring.purge_interval_s = 0
        self._scenario = scenario

    def _client(self):
        self.sdk.wait(partial(self.write, self._warm_up(), [Try(0)] * 3))
        self.wait(500)
        self._scenario(self)

    def _warm_up(self):
        """Return a transfer that starts the groups of all tables, and is cancelled."""
        return {key: Expect(Account(1, 0)) for key in self.accounts}

    def _judge(self, healed_ms):
        """Judge the bank alone, which saves the storm's half minute at rest."""
        complaints = self.ring.complaints + self.judge_history(
            HistoryChecker(self.clients.history)
        )
        return Verdict(self.seed, self.options, complaints, 0, 0, 0, 0, healed_ms)

    def node(self, index):
        return self.ring.machines[index].node

    def wait(self, duration_ms=SETTLE_MS):
        self.world.run(duration_ms)

    def hold(self, through, kind, account=None):
        prefix = None
        if account is not None:
            address = read_parameters("GetItem", [account])
            table = Catalog(Ring(backend_of(self.node(through)))).find(address["TableName"])
            prefix = table.prefix(address["Key"])
        return Gate(self, through, kind, prefix)

    def send(self, actions, *tries):
        """Start a write; a try may be just the index of its node."""
        tries = [Try(each, TIMEOUT_MS) if isinstance(each, int) else each for each in tries]
        return self._started(partial(self.write, actions, tries))

    def look(self, operation, keys, through):
        """Start a read."""
        return self._started(partial(self.read, operation, keys, [Try(through, TIMEOUT_MS)]))

    def _started(self, client):
        self.sdk.start(client)
        self.wait()
        return self.requests[-1]

    def expect_answer(self, request, within_ms):
        if not self.world.run(
            within_ms, lambda: request.result in (Result.DONE, Result.CANCELLED)
        ):
            self.ring.complaints.append(f"request {request.number} is starved")

    def purge(self):
        """Purge what has been deleted or has expired until now."""
        now_us = self.node(0).env.wall_us()
        self._let_purge(1)
        nodes = [machine.node for machine in self.ring.machines]
        assert self.world.run(
            30_000, lambda: all(n.replica.bounds.dropped_to > now_us for n in nodes)
        )
        self._let_purge(0)
