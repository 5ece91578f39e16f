"""Storms over Redis's spread database: pipelines, MULTI, WATCH, LMOVE and scripts on several tags.

The liveness phase lasts until no lock or committed record is left on any disk. Then all logs are
read and checked against the history (`checkers.appends`).

Source: CORRECTNESS 19; docs/design/transactions.md#transactions-with-locks,
docs/design/redis-commands.md#keys-of-several-hash-tags and
docs/design/redis-commands.md#pipelines.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from functools import partial
from typing import ClassVar, Unpack

from anel.data.mutation import STATIC, suffix_in
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.derived.due_index import by_due_cell
from anel.simulation.checkers.bank import Result
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.groupings import Grouping, grouping_of
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.script import Script
from anel.simulation.scripted import Setup
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.storms.service_storm import ServiceStorm, transaction_counters
from anel.simulation.workloads.redis_logs import LogClients, open_scripts
from anel.simulation.workloads.redis_pipelines import PipelineClients
from anel.storage.summary import after

_ALL = 1 << 30


class RedisStorm(ServiceStorm):
    """A run with Redis clients. The arguments are those of `Scripted`."""

    service = "redis"
    subject = "strings and as many lists in Redis"
    key_counts: ClassVar[tuple[int, ...]] = (2, 3, 6)

    def __init__(self, script: Script, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self._counters = transaction_counters(self.ring)
        self.ring.preparations.append(open_scripts)
        self.logs: LogClients = PipelineClients(self.ring, script.options.keys)

    def _grouping(self) -> Grouping:
        return grouping_of(self.seed)

    def _begin(self) -> None:
        super()._begin()
        self.logs.wait(self.logs.prepare)

    def _client(self) -> None:
        self.logs.start(partial(self.logs.visit, self._random))

    def _is_at_rest(self) -> bool:
        return self.logs.is_idle and not unfinished(self.ring)

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        return unfinished(self.ring) + self.logs.wait(self.logs.audit)

    def events(self) -> Iterator[tuple[int, str]]:
        for request in self.logs.requests:
            yield request.began_ns, f"client at node {request.through}, {request}"

    def counts(self) -> dict[str, int]:
        requests = self.logs.requests
        counts = Counter({result.value: 0 for result in Result})
        counts.update(request.result.value for request in requests)
        for counters in self._counters:
            counts.update(asdict(counters))
        done = [request for request in requests if request.result is Result.DONE]
        writes = sum(bool(request.appends) for request in done)
        return {"writes": writes, "reads": len(done) - writes, **counts}


class RedisPurgeStorm(Purged, RedisStorm):
    """A Redis run in which expired keys and released locks are purged continuously."""

    def _purged_tables(self, machine: Machine) -> list[bytes]:
        """Return no tables: transaction records expire long after the run."""
        return []


def unfinished(ring: SimulatedRing) -> list[str]:
    """List the locks and committed records of Redis's keys in the stores of the running nodes."""
    table = REDIS_TABLE_ID
    return [
        f"node {machine.index} keeps a lock or a committed record after the liveness phase"
        for machine in ring.present
        if machine.node is not None and not machine.store.found_corrupt
        for key, value in machine.store.page(table, after(table), _ALL, _ALL).records
        if suffix_in(key) == STATIC and by_due_cell(key, value)
    ]
