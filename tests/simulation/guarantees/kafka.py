"""A client of one Kafka topic, and a transactional producer. Neither retries."""

from functools import partial

from anel.doors.kafka.logs import batches
from tests.kit.kafka import (
    _settings,
    batch,
    checked,
    first_partition,
    on_partition,
    records_in,
    request_frame,
)
from tests.simulation.pairs.scenes.kafka import _APIS

FETCH_BYTES = 1 << 20


def encode(name, version=None, /, **request):
    """Return a request's frame, and the function that reads its response from a stream."""
    api = _APIS[name]
    version = version or api.usual_version

    async def receive(reader):
        data = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
        return api.response.decode(version, data, 4 + (version >= api.flexible))

    return request_frame(api, version, request), receive


async def ask(ring, name, version=None, /, *, node=None, **request):
    """Send a request; by default to another node than the last one."""
    frame, receive = encode(name, version, **request)
    async with ring.connection("kafka", node) as (reader, write):
        write(frame)
        return await receive(reader)


class Topic:
    def __init__(self, ring, name="orders"):
        self.ring, self.name, self.ask = ring, name, partial(ask, ring)

    async def try_to_create(self, partitions=1, **settings):
        """Return the error code; underscores in a setting stand for dots."""
        topic = {
            "name": self.name,
            "wanted_partitions": partitions,
            "wanted_replication_factor": -1,
            "settings": _settings(settings),
        }
        response = await self.ask("CreateTopics", topics=[topic], timeout_ms=5_000)
        return response["topics"][0]["error_code"]

    async def create(self, partitions=1, **settings):
        assert await self.try_to_create(partitions, **settings) == 0
        return self

    async def delete(self):
        response = await self.ask("DeleteTopics", 5, topics=[self.name], timeout_ms=5_000)
        checked(response["topics"][0])

    async def produce(self, data, index=0, version=None, **request):
        topics = on_partition(self.name, index, records=data)
        response = await self.ask(
            "Produce", version, acks=-1, timeout_ms=5_000, topics=topics, **request
        )
        return first_partition(response)

    async def append(self, *items, index=0, node=None, **options):
        """Produce one batch, and return its offset."""
        answer = await self.produce(batch(*items, **options), index, node=node)
        return checked(answer)["base_offset"]

    async def fetch(self, offset, index=0, **request):
        topics = on_partition(self.name, index, fetch_offset=offset, max_bytes=FETCH_BYTES)
        sizes = {"min_bytes": 1, "max_bytes": FETCH_BYTES}
        return first_partition(await self.ask("Fetch", topics=topics, **sizes, **request))

    async def search(self, timestamp, index=0, **request):
        topics = on_partition(self.name, index, wanted_timestamp=timestamp)
        return checked(first_partition(await self.ask("ListOffsets", topics=topics, **request)))

    async def start(self, index=0):
        return (await self.search(-2, index))["offset"]

    async def end(self, index=0, **request):
        return (await self.search(-1, index, **request))["offset"]

    async def delete_records(self, offset, index=0):
        topics = on_partition(self.name, index, offset=offset)
        checked(
            first_partition(await self.ask("DeleteRecords", topics=topics, timeout_ms=5_000))
        )

    async def read(self):
        """Return all records of the first partition."""
        offset, end, found = await self.start(), await self.end(), []
        while offset < end:
            data = bytes(checked(await self.fetch(offset))["records"])
            found += [each for each in records_in(data) if offset <= each.offset < end]
            offset = max(header.last_offset for header, _ in batches.split(data)) + 1
        return found


class Transactions:
    """A transactional producer for one partition."""

    def __init__(self, topic, name, index=0):
        self._topic, self._name, self._index, self._sequence = topic, name, index, 0
        self._producer = None

    async def begin(self):
        ask = partial(self._topic.ask, transactional_id=self._name)
        if self._producer is None:
            made = checked(await ask("InitProducerId", transaction_timeout_ms=60_000))
            self._producer = {name: made[name] for name in ("producer_id", "producer_epoch")}
        topics = [{"name": self._topic.name, "partitions": [self._index]}]
        checked(
            first_partition(await ask("AddPartitionsToTxn", topics=topics, **self._producer))
        )

    async def append(self, *items):
        sender = *self._producer.values(), self._sequence
        self._sequence += len(items)
        data = batch(*items, producer=sender, attributes=batches.TRANSACTIONAL)
        answer = await self._topic.produce(data, self._index, transactional_id=self._name)
        return checked(answer)["base_offset"]

    async def end(self, *, commits):
        own = {"transactional_id": self._name, **self._producer}
        checked(await self._topic.ask("EndTxn", committed=commits, **own))
