"""Storms over Kafka: producers and group members that stall, vanish and replace each other.

::

    idempotent producers, transactions --> events --+--> the group "readers" commits offsets
                                                    +--> the group "copiers" --> copies

The copiers write their copies and their offsets in one transaction. After the liveness phase nobody
uses any transactional id again, and yet every transaction must end. Then the history is checked
against all logs and offsets (`checkers.kafka`). With every fourth seed the topics have tiny
segments, so their batches move into parts all the time.

Source: CORRECTNESS 27.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from random import Random
from typing import ClassVar, Unpack

from anel.data.schema.schema import KAFKA
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.logs.parts import LOG_PARTS
from anel.doors.kafka.topics.catalog import TOPICS
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.checkers.kafka import (
    COPIERS,
    COPIES,
    COPY_OF,
    SOURCE,
    Fate,
    LogName,
    Records,
    Remains,
)
from anel.simulation.ring import Machine
from anel.simulation.script import Script
from anel.simulation.scripted import DDL_MS_MAX, Setup
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.client_flows import TRIES_MAX, Try, draw_tries
from anel.simulation.workloads.kafka_clients import (
    Client,
    Member,
    Producer,
    Recorder,
    RefusedError,
)

READERS = "readers"
SEGMENT_BYTES = (14, 700)  # Every batch moves at once; a part has about two batches.
REST_MS_MAX = 30_000  # For the last transactions to time out and notify their participants.


class KafkaStorm(ServiceStorm):
    """A run with Kafka clients. The arguments are those of `Scripted`.

    Attributes:
        topic_settings: The settings with which both topics are created.
    """

    service = "kafka"
    subject = "partitions in each of Kafka's topics"
    key_counts: ClassVar[tuple[int, ...]] = (1, 2, 3)

    def __init__(self, script: Script, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self.recorder = Recorder(self.ring)
        self.wire, self.history = self.recorder.wire, self.recorder.history
        self._retrying_client = Client(self.recorder, lambda: [Try()] * TRIES_MAX)
        self._partitions = range(script.options.keys)
        self.topic_settings: dict[str, str] = {}
        if script.seed % 4 == 3:
            self.topic_settings["segment.bytes"] = str(SEGMENT_BYTES[script.seed // 4 % 2])

    def _begin(self) -> None:
        super()._begin()
        shape = {"wanted_partitions": len(self._partitions), "wanted_replication_factor": -1}
        settings = [{"name": name, "value": text} for name, text in self.topic_settings.items()]
        topics = [{"name": name, "settings": settings, **shape} for name in (SOURCE, COPIES)]
        request = {"topics": topics}
        call = self._retrying_client.begin(CREATE_TOPICS, f"{SOURCE} {COPIES}")
        self.wire.wait(partial(self._retrying_client.send, call, CREATE_TOPICS, request))
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)

    # ------------------------------------------------------------------ the storm

    def _client(self) -> None:
        roles = (self._produce, self._transact, self._read, self._consume, self._copy)
        (role,) = self._random.choices(roles, (4, 5, 2, 3, 4))
        self.wire.start(partial(until_refused, role, self._random))

    async def _produce(self, random: Random) -> None:
        producer = Producer(self.recorder, partial(draw_tries, random))
        await producer.init()
        for _ in range(random.randint(1, 3)):
            log = self._draw_log(random)
            await producer.produce(log, self._draw_values(random))
            if random.random() < 0.4:
                await producer.pipeline(log, [self._draw_values(random) for _ in range(3)])

    async def _transact(self, random: Random) -> None:
        name, timeout_ms = f"writer{random.randrange(4)}", random.choice((500, 2_000, 5_000))
        producer = Producer(
            self.recorder,
            partial(draw_tries, random),
            name,
            timeout_ms,
            renews_epoch=random.random() < 0.5,
        )
        for _ in range(random.randint(1, 3)):
            logs = [self._draw_log(random) for _ in range(random.randint(1, 3))]
            await producer.begin_transaction(list(dict.fromkeys(logs)))
            try:
                for log in logs:
                    await self._dawdle(random, 0.1)
                    await producer.produce(log, self._draw_values(random))
            except RefusedError:  # The batch may still arrive, during the next transaction.
                await producer.end_transaction(commits=False)
                continue
            if random.random() < 0.1:
                return
            await producer.end_transaction(commits=random.random() < 0.7)

    async def _read(self, random: Random) -> None:
        client, offset = Client(self.recorder, partial(draw_tries, random)), 0
        log = random.choice((SOURCE, SOURCE, COPIES)), random.choice(self._partitions)
        is_committed, size = random.random() < 0.8, random.choice((1, 300, 1 << 20))
        for _ in range(random.randint(2, 5)):
            read, _ = await client.fetch(
                log, offset, is_committed=is_committed, wait_ms=300, size=size
            )
            offset = random.choice((read.end, read.end, random.randint(offset, read.end)))

    async def _consume(self, random: Random) -> None:
        member = self._draw_member(random, READERS)
        partitions = await member.join()
        for _ in range(random.randint(1, 4)):
            await self._dawdle(random, 0.4)
            with suppress(RefusedError):
                for partition in partitions:
                    await member.commit(partition, random.randrange(100))
            if not await member.is_current():
                partitions = await member.join()
        if random.random() < 0.8:
            await member.leave()

    async def _copy(self, random: Random) -> None:
        member = self._draw_member(random, COPIERS)
        # Each copier has an id of its own, so only the group's generation fences it (KIP-447).
        producer = Producer(
            self.recorder,
            member.tries,
            self.recorder.new_name("copier"),
            3_000,
            renews_epoch=random.random() < 0.5,
        )
        for _ in range(random.randint(1, 3)):
            for partition in await member.join():
                await self.copy(member, producer, partition, partial(self._dawdle, random, 0.2))
        if random.random() < 0.8:
            await member.leave()

    async def copy(
        self,
        member: Member,
        producer: Producer,
        partition: int,
        stall: Callable[[], Awaitable[None]],
    ) -> None:
        """Copy the next records of a partition, in one transaction with the group's offset."""
        offset, _ = await member.committed(COPIERS, partition)
        read, _ = await member.fetch((SOURCE, partition), offset, is_committed=True, size=500)
        if not read.records:
            return
        await producer.begin_transaction([(COPIES, partition)], COPIERS)
        name = self.recorder.new_name("c")
        await producer.produce(
            (COPIES, partition), [name + COPY_OF + v for v in read.records.values()]
        )
        await stall()
        try:
            await member.commit(partition, read.end, producer)
        except RefusedError:
            await producer.end_transaction(commits=False)
            raise
        await stall()
        await producer.end_transaction(commits=True)

    def _draw_member(self, random: Random, group: str) -> Member:
        # A restart under the same instance id keeps the generation, so a copier has none.
        is_static = group == READERS and random.random() < 0.2
        return Member(
            self.recorder,
            partial(draw_tries, random),
            group,
            partitions=len(self._partitions),
            rebalance_ms=random.choice((200, 500)),
            instance_id=f"static{random.randrange(2)}" if is_static else None,
        )

    def _draw_log(self, random: Random) -> LogName:
        return SOURCE, random.choice(self._partitions)

    def _draw_values(self, random: Random) -> list[str]:
        return [self.recorder.new_name("v") for _ in range(random.choice((1, 1, 3)))]

    async def _dawdle(self, random: Random, chance: float) -> None:
        if random.random() < chance:
            await self.wire.sleep(random.random() * 1_500)

    # ------------------------------------------------------------------ afterwards

    def _is_at_rest(self) -> bool:
        return self.wire.is_idle

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        if not self.wire.is_idle:
            return ["a request was never answered"]
        complaint = ""
        for _ in range(REST_MS_MAX // 2_000):
            try:
                return self.history.check(self.wire.wait(self._remains))
            except RefusedError as refusal:
                complaint = f"a transaction never ends: {refusal}"
            self.world.run(2_000)
        return [complaint]

    async def _remains(self) -> Remains:
        """Read all logs and offsets; raise `RefusedError` while a transaction is open."""
        offsets = {
            (group, partition): await self._retrying_client.committed(group, partition)
            for group in (COPIERS, READERS)
            for partition in self._partitions
        }
        logs = [
            (topic, partition) for topic in (SOURCE, COPIES) for partition in self._partitions
        ]
        committed = {log: await self._read_all(log, is_committed=True) for log in logs}
        stored = {log: await self._read_all(log, is_committed=False) for log in logs}
        return Remains(stored, committed, offsets)

    async def _read_all(self, log: LogName, *, is_committed: bool) -> Records:
        found: Records = {}
        offset = 0
        while True:
            read, bounds = await self._retrying_client.fetch(
                log, offset, is_committed=is_committed
            )
            if bounds["last_stable_offset"] < bounds["high_watermark"]:
                raise RefusedError(f"{log} is stable up to {bounds['last_stable_offset']}")
            found, offset = found | read.records, read.end
            if offset >= bounds["high_watermark"]:
                return found

    def counts(self) -> dict[str, int]:
        calls = [
            call for call in self.recorder.calls if not 0 < self.liveness_ns < call.began_ns
        ]
        done = Counter(call.api for call in calls if call.fate is Fate.DONE)
        fates = Counter(each.fate for each in self.history.transactions)
        commits = self.history.commits
        return {
            "writes": done["Produce"],
            "reads": done["Fetch"],
            **{fate.value: sum(call.fate is fate for call in calls) for fate in Fate},
            "retried": sum(len(call.through) > 1 for call in calls),
            "committed": fates[Fate.DONE],
            "aborted": fates[Fate.REFUSED],
            "fenced": sum("PRODUCER_" in call.outcome for call in self.recorder.calls),
            "parts": max(map(_stored_parts, self.ring.living()), default=0),
            "generations": len({each[1:3] for each in self.history.memberships}),
            "offsets": sum(each.fate is Fate.DONE for each in commits),
            "stale commits": sum(each.call.fate is Fate.REFUSED for each in commits),
            "copies": sum(each.fate is Fate.DONE and each.group == COPIERS for each in commits),
        }

    def events(self) -> Iterator[tuple[int, str]]:
        calls = self.recorder.calls
        return ((call.began_ns, f"client at nodes {call.through}, {call}") for call in calls)


class KafkaPurgeStorm(Purged, KafkaStorm):
    """A Kafka run in which the rows of departed members are purged continuously."""

    def _purged_tables(self, machine: Machine) -> list[bytes]:
        """List only the table of topics; the rows of producers expire long after the run."""
        table = machine.node and machine.node.schema.table(KAFKA, TOPICS)
        return [table.id] if table else []


def _stored_parts(machine: Machine) -> int:
    table = machine.node and machine.node.schema.table(KAFKA, LOG_PARTS)
    return machine.store.summary(table.id).rows if table else 0


async def until_refused(role: Callable[[Random], Awaitable[None]], random: Random) -> None:
    with suppress(RefusedError):
        await role(random)
