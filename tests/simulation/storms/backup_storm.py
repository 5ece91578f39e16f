"""Storms during which a backup is taken, which is then restored into another ring and judged.

The storm's own checker judges the restored ring. For that, every request that had not been answered
when the backup began counts as one of unknown outcome: it may be there or not, but only whole.

Source: CORRECTNESS 28.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from math import inf
from random import Random
from typing import Any

from anel.backup.reading.copies import Copies, NodeCopy
from anel.env import NodeId
from anel.errors import AnelError, CorruptData, DiskFailed
from anel.internode.messages import MessageType
from anel.node.checkpoints import Instant
from anel.node.node import Node
from anel.simulation.checkers.bank import Result
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.checkers.kafka import Fate
from anel.simulation.checkers.sequential import in_backup
from anel.simulation.ring import Machine
from anel.simulation.script import Kind, Script, Step, with_changes
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storms.dynamodb_storm import DynamoDbStorm
from anel.simulation.storms.kafka_storm import KafkaStorm
from anel.simulation.storms.object_storm import ObjectStorm
from anel.simulation.storms.queue_storm import NAMES, QueueStorm
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.storms.transfer_storm import TransferStorm
from anel.simulation.workloads.client_flows import Try
from anel.simulation.world import MS
from anel.storage.memory import MemoryStore
from anel.storage.store import Record, Store
from anel.storage.summary import after
from anel.storage.syncer import Done
from tests.simulation.storms.restores import SimulatedLink, plan_for, restore

DURATION_MS = 3_600
BEGINS_MS = (1_100, 2_600)  # When the first attempt at a backup begins.
EXTRA_CLIENTS = 24  # Around that moment, so that the backup meets transactions.
LAGS_MS = (0, 30, 100, 200, 500)  # Of a backup's messages, at most; the last outlasts pauses.
RESTORED_AFTER_MS = 30_000  # Whatever the backup holds open is overdue by then.
_LOOK_MS = 300
_ALL = 1 << 30


class MemoryCopy:
    """A `CopiedStore` in memory."""

    def __init__(self, store: Store) -> None:
        assert isinstance(store, MemoryStore)
        self.is_recovering = store.recovering
        self.files = dict(store._records.values), dict(store._states.values)  # For twins.
        self.part_files = dict(store.disk.files)
        self._states = dict(store.metas(b"", b"", _ALL))
        self._records = [
            record
            for table in sorted(store.tables())
            for record in store.page(table, after(table), _ALL, _ALL).records
        ]

    def get_meta(self, name: bytes) -> bytes | None:
        return self._states.get(name)

    def metas(self, prefix: bytes) -> Iterator[Record]:
        return (each for each in self._states.items() if each[0].startswith(prefix))

    def records(self, start: bytes, end: bytes) -> Iterator[Record]:
        first, last = (bisect_left(self._records, (key,)) for key in (start, end))
        return iter(self._records[first:last])


class MemoryCheckpoints:
    """`anel.node.checkpoints.CheckpointFiles` of a simulated node; `kept` outlives it."""

    def __init__(self, node: Node, kept: dict[tuple[str, str], MemoryCopy]) -> None:
        self._node = node
        self._kept = kept
        self._taken: dict[str, MemoryCopy] = {}

    def prepare(self, id_: str, done: Done) -> None:
        self._node.env.set_timer(1, partial(done, None))

    def take(self, id_: str) -> None:
        try:
            self._taken[id_] = MemoryCopy(self._node.store)
        except CorruptData as error:
            raise DiskFailed(error.text) from error

    def keep(self, instant: Instant, done: Done) -> None:
        self._kept[instant.id, self._node.settings.node.hex()] = self._taken.pop(instant.id)
        self._node.env.set_timer(5, partial(done, None))

    def drop(self, id_: str) -> None:
        self._taken.pop(id_, None)


class BackedUp(ServiceStorm):
    """Takes one backup; to be put before a kind of storm, which must supply `judge_restored`.

    Attributes:
        backup_began_ns, backup_ended_ns: Of the attempt that succeeded.
    """

    def __init__(self, script: Script, **setup: Any) -> None:
        super().__init__(script, **setup)
        self.backup: Copies | None = None
        self.backup_began_ns = self.backup_ended_ns = 0
        self._chance = Random(f"backup {script.seed}")
        self._lag_ms = self._chance.choice(LAGS_MS)
        self._kept: dict[tuple[str, str], MemoryCopy] = {}
        self._coordinator: Any = None  # The environment of the node that is asked just now.
        self._figures = dict.fromkeys(("backups failed", "nodes left out", "pause ms"), 0)
        self.ring.bundles = self._chance.random() < 0.3
        self.ring.preparations.append(self._equip)

    def _equip(self, node: Node) -> None:
        node.checkpoints.participant.files = MemoryCheckpoints(node, self._kept)
        handle = node.handlers[MessageType.CHECKPOINT]

        def handle_late(*sent: Any) -> None:
            lag_ms = self._chance.randint(0, self._lag_ms if self._is_storm else 0)
            node.env.set_timer(lag_ms, partial(handle, *sent))

        node.handlers[MessageType.CHECKPOINT] = handle_late

    def _begin(self) -> None:
        super()._begin()
        self._schedule_backup()

    def _schedule_backup(self) -> None:
        self.world.schedule(int(_begins_ms(self.seed) * MS), self._look)

    def _look(self) -> None:
        """Ask any node for a backup, unless one is at it; a node that dies never answers."""
        if self.backup is not None:
            return
        self.world.schedule(_LOOK_MS * MS, self._look)
        living = self.ring.living()
        if living and not (self._coordinator and self._coordinator.is_alive):
            machine = self._chance.choice(living)
            self._coordinator, self.backup_began_ns = machine.env, self.world.now_ns
            self.take_backup(machine)

    def take_backup(self, machine: Machine) -> None:
        def taken(instant: Instant | AnelError) -> None:
            if isinstance(instant, AnelError):
                self.finish_backup({})
                return
            self._figures["nodes left out"] = len(instant.missing)
            self._figures["pause ms"] = instant.pause_ms
            self.finish_backup({node: self._kept[instant.id, node] for node in instant.nodes})

        assert machine.node is not None
        machine.node.checkpoints.take(taken)

    def finish_backup(self, stores: dict[str, Any]) -> None:
        """Keep the copies by their nodes' ids, unless a restore would refuse them."""
        self._coordinator = None
        copies = [
            NodeCopy.of(NodeId(bytes.fromhex(node)), store) for node, store in stores.items()
        ]
        backup = Copies(copies) if copies else None
        if backup is not None and not any(map(backup.gap, backup.tables())):
            self.backup, self.backup_ended_ns = backup, self.world.now_ns
            return
        self._figures["backups failed"] += 1
        if backup is not None and not any(store.is_recovering for store in stores.values()):
            self.ring.complaints.append("a backup looks good, but cannot be restored")

    def _is_at_rest(self) -> bool:
        return self.backup is not None and super()._is_at_rest()

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        return super().judge_history(checker) + self._judge_backup()

    def _judge_backup(self) -> list[str]:
        if self.backup is None:
            return ["no backup succeeded, not even in the liveness phase"]
        restored = self._restored(self.backup)
        found = [*restored.judge_restored(self), *restored.ring.complaints]
        return [f"restored: {complaint}" for complaint in found]

    def _restored(self, backup: Copies) -> BackedUp:
        """Return a storm of this kind that has not begun, on a new ring with the backup's rows."""
        nodes = self._chance.choice((1, 1, 1, 3))
        options = replace(self.options, nodes=nodes, replication=nodes)
        other = type(self)(replace(self.script, options=options, datacenters=1, racks=1))
        other.world.now_ns = self.world.now_ns + RESTORED_AFTER_MS * MS
        other.ring.start_all()
        other.world.run(DDL_MS_MAX, other._knows_all_peers)
        other.backup = backup
        plan = plan_for("backup", self.ring.now_ms())
        restore(backup, plan, SimulatedLink(other.ring, self._chance))
        return other

    @property
    def backup_span(self) -> tuple[int, int]:
        return self.backup_began_ns, self.backup_ended_ns

    def judge_restored(self, original: Any) -> list[str]:
        """Judge this ring, which holds the backup of another storm, by that storm's history."""
        raise NotImplementedError

    def as_of_backup(self, request: Any) -> Any:
        """Return a bank's request as it may be in the backup."""
        if request.ended_ns < self.backup_began_ns:
            return request
        result = Result.REFUSED if request.began_ns > self.backup_ended_ns else Result.UNKNOWN
        return replace(request, result=result, ended_ns=inf)

    def counts(self) -> dict[str, int]:
        in_storm = self.backup is not None and self.backup_ended_ns < self.liveness_ns
        own = super().counts()
        return {key: own[key] for key in ("writes", "reads", "refused")} | {
            **self._figures,
            "taken in the storm": in_storm,
        }


class BackedUpTransfers(BackedUp, TransferStorm):
    def judge_restored(self, original: Any) -> list[str]:
        self.bank.requests = list(map(original.as_of_backup, original.bank.requests))
        return self.bank.wait(self.bank.audit)


class BackedUpDynamoDb(BackedUp, DynamoDbStorm):
    def judge_restored(self, original: Any) -> list[str]:
        self.requests = [
            replace(request, seen={}) if request.result is not Result.DONE else request
            for request in map(original.as_of_backup, original.requests)
        ]
        for request in self.requests:  # Without what it saw, its reason cannot be judged.
            if request.result is Result.CANCELLED:
                self.requests[request.number] = replace(request, result=Result.REFUSED)
        self.world.run(DDL_MS_MAX, self._now_and_then(self._is_at_rest))
        return DynamoDbStorm.judge_history(self, HistoryChecker(self.clients.history))


class BackedUpKafka(BackedUp, KafkaStorm):
    def judge_restored(self, original: Any) -> list[str]:
        began_ns, history = original.backup_began_ns, original.history
        late = [call for call in original.recorder.calls if not 0 < call.ended_ns < began_ns]
        late_commits = [call.subject for call in late]
        for call in late:
            call.fate, call.is_settled = Fate.UNKNOWN, False
        for transaction in history.transactions:
            if transaction.fate is Fate.DONE and f"commit {transaction.name}" in late_commits:
                transaction.fate = Fate.UNKNOWN
        self.history.transactions += history.transactions
        self.history.commits += history.commits
        self.history.reads += (read for read in history.reads if read.call.fate is Fate.DONE)
        self.history.batches += (
            batch if batch.call.fate is Fate.DONE else replace(batch, offset=None)
            for batch in history.batches
        )
        return KafkaStorm.judge_history(self, HistoryChecker(self.clients.history))


class BackedUpQueues(BackedUp, QueueStorm):
    has_functions = False

    def judge_restored(self, original: Any) -> list[str]:
        self._bodies = original._bodies
        # A publish also relays the messages of its group that were under way during the backup.
        complaints = [
            f"the restored topic takes no message of g{group}"
            for group in range(self.options.keys)
            if not self.sdk.wait(
                partial(self.publish, f"g{group}", [Try()] * 3, is_urgent=False)
            )
        ]
        complaints += (complaint for queue in NAMES for complaint in self._empty(queue))
        copies = {
            (it.body, it.id) for it in self.history.deliveries if it.queue == "copies.fifo"
        }
        counts = Counter(body for body, _ in sorted(copies))
        new = {it.body for it in self.history.sendings}
        return [
            *complaints,
            *(
                f"copies.fifo has {counts[it]} of {it}"
                for it in sorted(new.union(counts))
                if counts[it] != 1
            ),
            *original.history.lost_by_restore(self.history, *original.backup_span),
        ]


class BackedUpObjects(BackedUp, ObjectStorm):
    def judge_restored(self, original: Any) -> list[str]:
        self.contents = original.contents
        self.history = in_backup(original.history, *original.backup_span)
        return ObjectStorm.judge_history(self, HistoryChecker(self.clients.history))


KINDS = (BackedUpTransfers, BackedUpDynamoDb, BackedUpKafka, BackedUpTransfers, BackedUpQueues)


def kind_of(seed: int) -> type[BackedUp]:
    return BackedUpObjects if seed % 10 == 9 else KINDS[seed % len(KINDS)]


def _begins_ms(seed: int) -> float:
    return Random(f"begins {seed}").uniform(*BEGINS_MS)


def backup_script(seed: int) -> Script:
    """Draw a storm; the rings of two in seven change, and in one of three a node dies meanwhile."""
    random, changes = Random(f"script {seed}"), seed % 7 in (3, 6)
    nodes = random.choice((3, 3, 4, 5)) + changes
    script = kind_of(seed).draw_script(seed, nodes=nodes, duration_ms=DURATION_MS)
    begins_ms = _begins_ms(seed)
    steps = [
        Step(round(begins_ms + random.uniform(-300, 600), 3), Kind.CLIENT, (3 << 32) + number)
        for number in range(EXTRA_CLIENTS)
    ]
    if random.random() < 1 / 3:
        at_ms = round(begins_ms + random.uniform(-100, 300), 3)
        steps.append(Step(at_ms, Kind.CRASH, 4 << 32, node=random.randrange(nodes), ms=1_000))
    steps = sorted([*script.steps, *steps], key=lambda step: (step.at_ms, step.number))
    script = replace(script, steps=tuple(steps))
    return with_changes(script) if changes else script


def backup_storm(seed: int) -> BackedUp:
    return kind_of(seed)(backup_script(seed))
