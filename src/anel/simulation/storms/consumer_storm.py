"""Storms over Kafka consumer groups whose members mix the classic and KIP-848 protocols.

The groups and their checks are those of `kafka_storm`. Members come, stall, vanish and restart,
so that a group changes its protocol in both directions. After the liveness phase a new member must get
all partitions: none may stay with a member that is gone.

Source: CORRECTNESS 27.
"""

from contextlib import suppress
from functools import partial
from random import Random
from typing import Any, ClassVar, Unpack

from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import apis
from anel.doors.kafka.groups.assignors import ASSIGNORS
from anel.limits import KAFKA_SESSION_MS_MIN
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.checkers.kafka import COPIERS, SOURCE
from anel.simulation.checkers.kafka_owners import OwnerHistory
from anel.simulation.script import Script
from anel.simulation.scripted import Setup
from anel.simulation.storms.kafka_storm import (
    READERS,
    KafkaPurgeStorm,
    KafkaStorm,
    until_refused,
)
from anel.simulation.workloads.client_flows import draw_tries
from anel.simulation.workloads.kafka_clients import Producer, RefusedError
from anel.simulation.workloads.kafka_consumers import ClassicConsumer, Consumer, Owner

_LAST_POLLS_MAX = 12  # A second apart: more than the longest session.


class ConsumerStorm(KafkaStorm):
    """A run with members of both protocols. The arguments are those of `Scripted`."""

    service = "consumers"
    key_counts: ClassVar[tuple[int, ...]] = (2, 3, 5)
    quiet_ms = 0  # `KafkaStorm` watches the ring at rest, which would be much of a seed's cost.

    def __init__(self, script: Script, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self.owners = OwnerHistory()
        self._classic_share = Random(script.seed).choice((0.2, 0.5, 0.8))

    def _client(self) -> None:
        roles = self._produce, self._consume, self._copy
        (role,) = self._random.choices(roles, (1, 5, 2))
        self.wire.start(partial(until_refused, role, self._random))

    async def _consume(self, random: Random) -> None:
        instance_id = f"static{random.randrange(2)}" if random.random() < 0.25 else None
        member = self._draw_owner(random, READERS, instance_id)
        for _ in range(random.randint(2, 9)):
            await member.poll()
            await self._pause(random, member)
            if member.owned and random.random() < 0.6:
                with suppress(RefusedError):
                    await member.commit(
                        random.choice(list(member.owned)), random.randrange(100)
                    )
        if random.random() < 0.9:
            await member.leave()

    async def _copy(self, random: Random) -> None:
        member = self._draw_owner(random, COPIERS)
        producer = Producer(
            self.recorder, member.tries, self.recorder.new_name("copier"), 3_000
        )
        for _ in range(random.randint(2, 6)):
            await member.poll()
            await self._pause(random, member)
            if member.owned:
                partition = random.choice(list(member.owned))
                with suppress(RefusedError):
                    await self.copy(
                        member, producer, partition, partial(self._dawdle, random, 0.2)
                    )
                    continue
                # It begins again with a new epoch, which ends the transaction.
                producer.name = ""
        if random.random() < 0.9:
            await member.leave()

    async def _pause(self, random: Random, member: Owner) -> None:
        """Wait between two polls; a few members stall until they are expelled."""
        longest_ms = random.choices((300, 1_500, KAFKA_SESSION_MS_MIN * 1.5), (80, 18, 2))[0]
        await self.wire.sleep(longest_ms * random.uniform(0.1, 1))
        if isinstance(member, Consumer) and random.random() < 0.2:
            await member.heartbeat()  # It is slow to take and give up partitions.

    def _draw_owner(self, random: Random, group: str, instance_id: str | None = None) -> Owner:
        common = self.recorder, partial(draw_tries, random), group, self.owners
        options: dict[str, Any] = {
            "partitions": len(self._partitions),
            "rebalance_ms": random.choice((300, 1_000, 2_000)),
            "instance_id": instance_id,
        }
        if random.random() < self._classic_share:
            classic = ClassicConsumer(*common, **options)
            classic.is_cooperative = instance_id is None and random.random() < 0.6
            return classic
        consumer = Consumer(*common, **options)
        topics = random.choice(({"topic_names": [SOURCE]}, {"topic_pattern": f"{SOURCE[0]}.*"}))
        consumer.subscription = topics | {"assignor": random.choice((None, *ASSIGNORS))}
        return consumer

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        complaints = super().judge_history(checker)
        return [*complaints, *self.wire.wait(self._find_stranded), *self.owners.check()]

    def _inspect(self) -> list[str]:
        return []

    async def _find_stranded(self) -> list[str]:
        count = len(self._partitions)
        last = Consumer(
            self.recorder,
            self._retrying_client.tries,
            READERS,
            self.owners,
            partitions=count,
            rebalance_ms=60_000,
        )
        for _ in range(_LAST_POLLS_MAX):
            await last.poll()
            if len(last.owned) == count:
                return []
            await self.wire.sleep(1_000)
        return [f"the only member gets no more than the partitions {sorted(last.owned)}"]

    def counts(self) -> dict[str, int]:
        calls = self.recorder.calls
        beats = [
            each.outcome for each in calls if each.api == apis.CONSUMER_GROUP_HEARTBEAT.name
        ]
        expelled = Code.FENCED_MEMBER_EPOCH.name, Code.UNKNOWN_MEMBER_ID.name
        synced = [each for each in self.owners.grants if each.call.api == apis.SYNC_GROUP.name]
        counts = super().counts() | {
            "grants": len(self.owners.grants),
            "grants to classic members": len(synced),
            "confirmations": len(self.owners.confirmations),
            "expelled": sum(each in expelled for each in beats),
        }
        return {name: n for name, n in counts.items() if name not in ("generations", "fenced")}


class ConsumerPurgeStorm(ConsumerStorm, KafkaPurgeStorm):
    """A `ConsumerStorm` with continuous purges."""
