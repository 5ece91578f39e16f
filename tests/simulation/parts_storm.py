"""Kafka's storm with logs that move their batches into parts at once, so that faults meet moves.

It has two more topics, one compacted and one with retention. In the end every stored part must be
one that a log uses.
"""

from contextlib import suppress
from functools import partial

from anel.data import row
from anel.data.mutation import PREFIX_HEAD_SIZE, prefix_of_key
from anel.data.schema.schema import KAFKA
from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.offsets import LIST_OFFSETS
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.logs import batches, evaluator, large_appends, moving, rows
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.logs.commands import Part
from anel.doors.kafka.logs.parts import LOG_PARTS, place_of
from anel.doors.kit.object_rows import object_in
from anel.simulation.storms.kafka_storm import SEGMENT_BYTES, KafkaStorm
from anel.simulation.workloads.client_flows import draw_tries
from anel.simulation.workloads.kafka_clients import Client, Producer, RefusedError
from anel.storage.summary import after
from tests.kit.kafka import batch, first_partition, on_partition, records_in

TOPICS = {
    "compacted": {"cleanup.policy": "compact", "max.compaction.lag.ms": "300"},
    "retained": {"retention.bytes": "600"},
}
_ALL = 1 << 30


def hurry(patch):
    patch.setattr(evaluator, "_UPKEEP_DELAY_MS", 15)
    patch.setattr(moving, "_WRITE_US", 10_000)


def count_all_appends_as_large(patch):
    patch.setattr(large_appends, "KAFKA_LARGE_BYTES", 0)
    patch.setattr(large_appends, "KAFKA_LARGE_STREAK", 0)


def count_appended_parts(patch):
    """Return a list that gets the number of parts of each `AppendParts` that a log takes."""
    counts, append_parts = [], moving.append_parts

    def counted(log, command):
        names = append_parts(log, command)
        counts.append(len(command.parts))
        return names

    patch.setattr(moving, "append_parts", counted)
    return counts


class PartsStorm(KafkaStorm):
    def __init__(self, script, **setup):
        super().__init__(script, **setup)
        self.topic_settings = {"segment.bytes": str(SEGMENT_BYTES[script.seed % 2])}
        self._acknowledged = {topic: {} for topic in TOPICS}  # Pairs by offset.
        self._sent = set()

    def _begin(self):
        super()._begin()
        topics = [
            {
                "name": topic,
                "wanted_partitions": 1,
                "wanted_replication_factor": -1,
                "settings": [
                    {"name": name, "value": value}
                    for name, value in (settings | {"segment.bytes": "300"}).items()
                ],
            }
            for topic, settings in TOPICS.items()
        ]
        self.wire.wait(partial(self._ask, self._retrying_client, CREATE_TOPICS, topics=topics))

    async def _ask(self, client, api, **request):
        return await client.send(client.begin(api, "for parts"), api, request)

    def _client(self):
        super()._client()
        self.wire.start(partial(self._write_pairs, self._random))

    async def _write_pairs(self, random):
        client = Client(self.recorder, partial(draw_tries, random))
        for _ in range(3):
            topic, name = random.choice(list(TOPICS)), self.recorder.new_name("").encode()
            pairs = [
                (b"%d" % key, name) for key in random.sample(range(30), random.randint(1, 2))
            ]
            self._sent.update(pairs)
            records = batch(*pairs, producer=(int(name), 0, 0))
            with suppress(RefusedError):
                topics = on_partition(topic, records=records)
                response = await self._ask(client, PRODUCE, acks=-1, topics=topics)
                offset = first_partition(response)["base_offset"]
                self._acknowledged[topic].update(enumerate(pairs, offset))

    def judge_history(self, checker):
        complaints = super().judge_history(checker)
        for topic in TOPICS:
            try:
                complaints += self.wire.wait(partial(self._judge_topic, topic))
            except RefusedError as refusal:
                complaints.append(f"{topic} cannot be read: {refusal}")
        if not self.world.run(10_000, self._now_and_then(lambda: not self._strays())):
            complaints += self._strays()
        return complaints

    async def _judge_topic(self, topic):
        topics = on_partition(topic, wanted_timestamp=-2)
        response = await self._ask(self._retrying_client, LIST_OFFSETS, topics=topics)
        start = offset = first_partition(response)["offset"]
        found = {}
        while True:
            topics = on_partition(topic, fetch_offset=offset, max_bytes=1 << 20)
            response = await self._ask(
                self._retrying_client, FETCH, max_bytes=1 << 20, topics=topics
            )
            if not (data := first_partition(response)["records"]):
                break
            found |= {each.offset: (each.key, each.value) for each in records_in(data)}
            offset = max(header.last_offset for header, _ in batches.headers(data)) + 1
        last = {key: at for at, (key, _) in found.items()} if topic == "compacted" else {}
        complaints = [
            f"{topic} has {pair}" for pair in found.values() if pair not in self._sent
        ]
        if start and (topic == "compacted" or len(found) < 4):
            complaints.append(f"{topic} has lost the records before {start}")
        return complaints + [
            f"{topic} has lost {pair} at {at}"
            for at, pair in self._acknowledged[topic].items()
            if at >= start and found.get(at) != pair and last.get(pair[0], -1) <= at
        ]

    def _merged(self, name):
        """Return the live rows that any node has in a table, by partition key and suffix."""
        merged = {}
        for machine in self.ring.living():
            if table := machine.node.schema.table(KAFKA, name):
                for key, raw in machine.store.page(
                    table.id, after(table.id), _ALL, _ALL
                ).records:
                    prefix = prefix_of_key(key)
                    place = prefix[PREFIX_HEAD_SIZE:], key[len(prefix) :]
                    merged[place] = row.merge(merged.get(place, b""), raw)
        return {at: raw for at, raw in merged.items() if row.live(row.decode(raw), 0).exists}

    def _strays(self):
        used = {
            place_of(key, object_in(raw, Part, 0).name)
            for (key, suffix), raw in self._merged(LOGS).items()
            if rows.part_row(0) <= suffix < rows.writer_row(0)
        }
        stored = self._merged(LOG_PARTS).keys()
        return [
            *(f"no log uses the part {place}" for place in sorted(stored - used)),
            *(f"no node has the part {place}" for place in sorted(used - stored)),
        ]


class BurstStorm(PartsStorm):
    """Its producers also send bursts through one node, so that a program has several parts."""

    def _client(self):
        super()._client()
        self.wire.start(partial(self._send_bursts, self._random))

    async def _send_bursts(self, random):
        through = random.randrange(len(self.ring.machines))

        def tries():
            first, *others = draw_tries(random)
            return [first._replace(through=through), *others]

        producer, log = Producer(self.recorder, tries), self._draw_log(random)
        with suppress(RefusedError):
            await producer.init()
            await producer.produce(log, self._draw_values(random))
            for _ in range(2):
                await producer.pipeline(log, [self._draw_values(random) for _ in range(5)])
