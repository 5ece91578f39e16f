"""The objects of a restore storm: one of each kind that a restore must keep whole.

Each object holds a list of tokens. A token is the name of the history that wrote it, and a number.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any

from anel.doors.aws.errors import AwsError
from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.topics import CREATE_TOPICS, DELETE_TOPICS
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.groups.apis import OFFSET_COMMIT, OFFSET_FETCH
from anel.doors.kit.backups.objects import Wanted
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.ring import spawn
from anel.errors import AnelError, RequestFailed
from anel.flow import Signal
from anel.simulation.doors import backend_of
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.client_flows import TIMEOUT_MS, TRIES_MAX, Try
from anel.simulation.workloads.kafka_clients import Producer, Recorder
from anel.simulation.workloads.kafka_wire import batch_of, consume, error_in
from anel.simulation.workloads.redis_logs import RedisClients
from anel.simulation.world import MS

BUCKET = "bucket"
_OPEN_MS_MAX = 15_000  # Until a log ends a transaction whose record was not restored.


class RefusedError(Exception):
    """A request has failed, or its outcome is unknown."""


class Clients:
    """The connections to one ring. Writes are sent once, so that no token is ever repeated."""

    def __init__(self, ring: SimulatedRing) -> None:
        self.ring, self.sdk, self.recorder = ring, Sdk(ring), Recorder(ring)
        self._redis, self._random = RedisClients(ring), Random(ring.world.seed)

    @property
    def is_idle(self) -> bool:
        return self.sdk.is_idle and self.recorder.wire.is_idle

    async def aws(self, operation: str, **request: Any) -> Any:
        (response,) = await self.sdk.call(operation, request, [Try()], [])
        if response is None or isinstance(response, AwsError):
            raise RefusedError(f"{operation}: {response}")
        return response

    async def kafka(self, api: Api, version: int | None = None, **request: Any) -> Message:
        (response,) = await self.recorder.wire.call(api, request, [Try()], [], version)
        if response is None or error_in(response):
            raise RefusedError(f"{api.name}: {response}")
        return response

    async def redis(self, *words: object) -> Any:
        reply = await (await self._redis.connect(self._random)).send(words)
        if isinstance(reply, ConnectionError):
            raise RefusedError(f"{words[0]}: {reply}")
        return reply

    async def s3(self, request: Callable[[ObjectStore], Awaitable[Any]]) -> Any:
        if not (living := self.ring.living()):
            raise RefusedError("all nodes are down")
        node = self._random.choice(living).node
        assert node is not None
        store = ObjectStore(backend_of(node), self._random.randbytes)
        ended: Signal[Any] = Signal()
        timeout = partial(ended.fire, RequestFailed("no answer"))
        self.ring.world.schedule(TIMEOUT_MS * MS, timeout)
        spawn(partial(request, store), ended.fire, store.backend)
        if isinstance(outcome := await ended, AnelError):
            raise RefusedError(str(outcome))
        return outcome


class Subject:
    """An object under test. `read` raises RefusedError if it is missing or broken.

    Attributes:
        wanted: What selects this object alone, if an option does.
    """

    wanted: Wanted | None = None

    def __init__(self, clients: Clients, name: str) -> None:
        self.clients, self.name = clients, name

    async def create(self) -> None:
        """Create it, unless its first token does."""

    async def append(self, token: str) -> None:
        raise NotImplementedError

    async def delete(self) -> None:
        raise NotImplementedError

    async def read(self) -> list[str]:
        raise NotImplementedError


class Queue(Subject):
    """Reading it consumes it."""

    def __init__(self, clients: Clients, name: str) -> None:
        super().__init__(clients, name)
        self.wanted, self._is_fifo = Wanted("queue", name), name.endswith(".fifo")
        self._call = partial(clients.aws, QueueUrl=name)

    async def create(self) -> None:
        attributes = {"FifoQueue": "true"} if self._is_fifo else {}
        await self.clients.aws("CreateQueue", QueueName=self.name, Attributes=attributes)

    async def append(self, token: str) -> None:
        fifo = {"MessageGroupId": "g", "MessageDeduplicationId": token} if self._is_fifo else {}
        await self._call("SendMessage", MessageBody=token, **fifo)

    async def delete(self) -> None:
        await self._call("DeleteQueue")

    async def read(self) -> list[str]:
        described = await self._call("GetQueueAttributes", AttributeNames=["All"])
        counted = int(described["Attributes"]["ApproximateNumberOfMessages"])
        tokens: list[str] = []
        receive = partial(self._call, "ReceiveMessage", MaxNumberOfMessages=10)
        while messages := (await receive()).get("Messages"):
            tokens += (each["Body"] for each in messages)
            entries = [
                {"Id": str(number), "ReceiptHandle": each["ReceiptHandle"]}
                for number, each in enumerate(messages)
            ]
            await self._call("DeleteMessageBatch", Entries=entries)
        if counted != len(tokens):
            raise RefusedError(f"it counts {counted} messages, but delivers {tokens}")
        listed = (await self.clients.aws("ListQueues")).get("QueueUrls", ())
        if not any(url.endswith(f"/{self.name}") for url in listed):
            raise RefusedError("it is not listed")
        return tokens


class Topic(Subject):
    """Its tokens are in the second partition. One whose name says so keeps them in parts."""

    def __init__(self, clients: Clients, name: str) -> None:
        super().__init__(clients, name)
        self.wanted = Wanted("topic", name)

    async def create(self) -> None:
        settings = [{"name": "segment.bytes", "value": "14"}] if "parts" in self.name else []
        topic = {"name": self.name, "wanted_partitions": 2, "wanted_replication_factor": -1}
        await self.clients.kafka(CREATE_TOPICS, topics=[topic | {"settings": settings}])

    async def append(self, token: str) -> None:
        data = batch_of([token], (-1, -1), -1, is_transactional=False)
        await self.clients.kafka(PRODUCE, acks=-1, topics=self._at(index=1, records=data))

    async def delete(self) -> None:
        await self.clients.kafka(DELETE_TOPICS, 5, topics=[self.name])

    async def read(self) -> list[str]:
        tokens: list[str] = []
        offset = waited_ms = 0
        while True:
            topics = self._at(index=1, fetch_offset=offset, max_bytes=1 << 20)
            request: Message = {"max_bytes": 1 << 20, "isolation_level": 1, "topics": topics}
            (found,) = (await self.clients.kafka(FETCH, **request))["topics"][0]["partitions"]
            values, end = consume(found, offset)
            tokens += values.values()
            if end >= found["high_watermark"]:
                return tokens
            if end == offset:
                if waited_ms > _OPEN_MS_MAX:
                    raise RefusedError(f"its readers are stuck at offset {offset}")
                await self.clients.sdk.sleep(1_000)
                waited_ms += 1_000
            offset = end

    async def leave_transaction_open(self) -> None:
        producer = Producer(
            self.clients.recorder, lambda: [Try()] * TRIES_MAX, self.name, 26_000
        )
        await producer.begin_transaction([(self.name, 1)])
        await producer.produce((self.name, 1), ["undecided"])

    async def commit(self, group: str, offset: int) -> None:
        topics = self._at(partition_index=1, committed_offset=offset)
        await self.clients.kafka(OFFSET_COMMIT, group_id=group, generation_id=-1, topics=topics)

    async def committed(self, group: str) -> int:
        """Return the offset from which a group reads; one without an offset begins at 0."""
        topics = [{"name": self.name, "partition_indexes": [1]}]
        response = await self.clients.kafka(OFFSET_FETCH, 7, group_id=group, topics=topics)
        return max(0, int(response["topics"][0]["partitions"][0]["committed_offset"]))

    def _at(self, **partition: object) -> list[Message]:
        return [{"name": self.name, "partitions": [partition]}]


class Stream(Subject):
    """The stream of a DynamoDB table, whose items are the tokens."""

    async def create(self) -> None:
        await self.clients.aws(
            "CreateTable",
            TableName=self.name,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        )

    async def append(self, token: str) -> None:
        item = {"k": {"S": "one"}, "token": {"S": token}}
        await self.clients.aws("PutItem", TableName=self.name, Item=item)

    async def read(self) -> list[str]:
        aws = self.clients.aws
        tokens: list[str] = []
        arn = (await aws("DescribeTable", TableName=self.name))["Table"]["LatestStreamArn"]
        for shard in (await aws("DescribeStream", StreamArn=arn))["StreamDescription"][
            "Shards"
        ]:
            start = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
            place = (await aws("GetShardIterator", StreamArn=arn, **start))["ShardIterator"]
            while (page := await aws("GetRecords", ShardIterator=place))["Records"]:
                tokens += (
                    each["dynamodb"]["NewImage"]["token"]["S"] for each in page["Records"]
                )
                place = page["NextShardIterator"]
        return tokens


class S3Object(Subject):
    """It holds only the token that was written last."""

    wanted: Wanted | None = Wanted("bucket", BUCKET)

    async def create(self) -> None:
        with suppress(RefusedError):  # Another key may have created it.
            await self.clients.s3(lambda store: store.create_bucket(BUCKET))

    async def append(self, token: str) -> None:
        async def put(store: ObjectStore) -> None:
            await store.put(BUCKET, self.name, await store.write(token.encode()), token)

        await self.clients.s3(put)

    async def delete(self) -> None:
        await self.clients.s3(lambda store: store.delete(BUCKET, self.name))

    async def read(self) -> list[str]:
        async def get(store: ObjectStore) -> list[str]:
            found = await store.get(BUCKET, self.name)
            listed = {
                each.key: each.etag for each in (await store.list_objects(BUCKET)).entries
            }
            token = (await store.read(found).read_all()).decode()
            if not token == found.etag == listed.get(self.name):
                raise RequestFailed(f"it holds {token}, but is listed as {listed}")
            return [token]

        tokens: list[str] = await self.clients.s3(get)
        return tokens


class RedisList(Subject):
    async def append(self, token: str) -> None:
        await self.clients.redis("RPUSH", self.name, token)

    async def delete(self) -> None:
        await self.clients.redis("DEL", self.name)

    async def read(self) -> list[str]:
        tokens: list[str] = await self.clients.redis("LRANGE", self.name, 0, -1)
        if not tokens or int(await self.clients.redis("LLEN", self.name)) != len(tokens):
            raise RefusedError(f"it is missing, or its length is not that of {tokens}")
        return tokens


def subjects_of(clients: Clients) -> list[Subject]:
    kinds = {
        "jobs": Queue,
        "steps.fifo": Queue,
        "events": Topic,
        "parts": Topic,
        "items": Stream,
        "a/key": S3Object,
        "b/key": S3Object,
        "list": RedisList,
    }
    return [kind(clients, name) for name, kind in kinds.items()]
