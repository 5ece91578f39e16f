"""Kafka's storm in good weather, with clients that follow a scenario instead of a seed."""

from contextlib import suppress
from dataclasses import replace
from functools import partial

from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.flow import Signal
from anel.simulation.checkers.kafka import SOURCE
from anel.simulation.script import Kind, Step
from anel.simulation.storm import Verdict
from anel.simulation.storms.kafka_storm import KafkaStorm
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.kafka_clients import Client, Member, Producer, RefusedError

FIRST, SECOND = (SOURCE, 0), (SOURCE, 1)


class Scenario(KafkaStorm):
    """Three nodes and two partitions; node 0 takes every request, unless `tries` is changed."""

    def __init__(self, scenario, monkeypatch):
        script = self.draw_script(0, nodes=3, duration_ms=1, faults=())
        options = replace(script.options, replication=3, keys=2)
        super().__init__(replace(script, options=options, steps=(Step(0, Kind.CLIENT, 0),)))
        self._scenario, self.patch = scenario, monkeypatch
        self.tries = [Try(0)]
        self.reader = Client(self.recorder, lambda: self.tries)

    def _client(self):
        async def tell():
            with suppress(RefusedError):
                await self._scenario(self)

        self.wire.wait(tell)

    def _judge(self, healed_ms):
        """Judge Kafka alone, which saves the storm's half minute at rest."""
        complaints = self.judge_history(None) + self.ring.complaints
        return Verdict(self.seed, self.options, complaints, 0, 0, 0, 0, healed_ms)

    def producer(self, transactional_id=None, timeout_ms=2_000, **options):
        return Producer(
            self.recorder, lambda: self.tries, transactional_id, timeout_ms, **options
        )

    async def create(self, topic):
        """Create a topic with one partition that the checkers do not look at."""
        topics = [{"name": topic, "wanted_partitions": 1, "wanted_replication_factor": -1}]
        call = self.reader.begin(CREATE_TOPICS, topic)
        await self.reader.send(call, CREATE_TOPICS, {"topics": topics})

    def member(self, group):
        return Member(self.recorder, lambda: self.tries, group, partitions=2, rebalance_ms=100)

    async def write(self, producer, *logs, group=""):
        """Begin a transaction with one new record in each log."""
        await producer.begin_transaction(logs, group)
        for log in logs:
            await producer.produce(log, [self.recorder.new_name("v")])

    def die_before(self, step):
        """Kill node 0 when it is next about to take a step of `Coordinator`."""
        original = getattr(Coordinator, step)

        async def dying(*arguments):
            if getattr(Coordinator, step) is original:
                return await original(*arguments)
            self.patch.setattr(Coordinator, step, original)
            self.world.schedule(50_000_000, partial(self.ring.crash, 0))
            return await Signal()

        self.patch.setattr(Coordinator, step, dying)
