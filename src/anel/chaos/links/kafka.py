"""A minimal Kafka client, which finds its brokers by the same rules as the Java client.

It follows Metadata and FindCoordinator, and repeats them only after a broken connection, a
timeout, or an error code that requires it. It returns to the bootstrap servers only when no
known broker can be reached. A node that keeps clients it cannot serve therefore starves this
client, as it would a real one.
"""

import struct
from collections.abc import Collection, Sequence
from random import Random

from anel.chaos.links.link import Failed, Link, Unexpected
from anel.doors.kafka.apis.metadata import METADATA
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups.apis import FIND_COORDINATOR
from anel.env import Address
from anel.simulation.workloads.kafka_wire import error_in

_HEADER = struct.Struct(">hhih")
_STALE_METADATA = (
    Code.UNKNOWN_TOPIC_OR_PARTITION,
    Code.LEADER_NOT_AVAILABLE,
    Code.NOT_LEADER_OR_FOLLOWER,
    Code.FENCED_LEADER_EPOCH,
)
_STALE_COORDINATOR = (Code.COORDINATOR_NOT_AVAILABLE, Code.NOT_COORDINATOR)
_RETRIABLE = (
    *_STALE_METADATA,
    *_STALE_COORDINATOR,
    Code.REQUEST_TIMED_OUT,
    Code.COORDINATOR_LOAD_IN_PROGRESS,
)


class _Broker(Link):
    async def send(self, api: Api, request: Message, waits_s: float) -> Message:
        version = api.usual_version
        tags = b"\0" * (version >= api.flexible)
        header = _HEADER.pack(api.key, version, 0, 0)
        frame = b"".join((header, tags, *api.request.encode(version, request)))
        async with self._exchange(self.timeout_s + waits_s) as (reader, writer):
            writer.write(len(frame).to_bytes(4) + frame)
            answer = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
        return api.response.decode(version, answer, 4 + len(tags))


class KafkaLink:
    """One client's connections to the brokers of a topic, and to the coordinator of its group."""

    def __init__(self, bootstrap: Sequence[Address], topic: str, random: Random) -> None:
        self._bootstrap = bootstrap
        self._topic = topic
        self._random = random
        self._connections: dict[Address, _Broker] = {}
        self._brokers: dict[int, Address] = {}
        self._reachable: list[Address] = []  # Known brokers that have not failed since.
        self._leaders: dict[int, tuple[int, int]] = {}  # Broker and epoch, by partition.
        self._is_stale = True
        self._coordinator: Address | None = None

    def go_home(self) -> None:
        """Ask for the leaders and the coordinator again, as after `metadata.max.age.ms`."""
        self._is_stale, self._coordinator = True, None

    def close(self) -> None:
        """Close all connections."""
        for connection in self._connections.values():
            connection.close()

    async def to_any(
        self, api: Api, request: Message, expected: Collection[Code] = ()
    ) -> Message:
        """Send a request to any broker; raise `Failed` for an error not in `expected`."""
        address = self._random.choice(self._reachable or self._bootstrap)
        return _checked(api, await self._send(address, api, request), expected)

    async def leader_epoch(self, partition: int) -> int:
        """Return the epoch of a partition's leader, asking for Metadata if that is due."""
        if self._is_stale:
            await self._refresh()
        leader, epoch = self._leaders.get(partition, (-1, -1))
        if leader not in self._brokers:
            self._is_stale = True
            raise Failed("no leader")
        return epoch

    async def to_leader(self, partition: int, api: Api, request: Message) -> Message:
        """Send a request about one partition, and return that partition's part of the response."""
        await self.leader_epoch(partition)
        response = await self._send(self._brokers[self._leaders[partition][0]], api, request)
        self._is_stale |= error_in(response) in _STALE_METADATA
        found: Message = _checked(api, response)["topics"][0]["partitions"][0]
        return found

    async def to_coordinator(
        self, api: Api, request: Message, expected: Collection[Code] = (), waits_s: float = 0
    ) -> Message:
        """Send a request about the group, which is named like the topic."""
        if self._coordinator is None:
            response = await self.to_any(FIND_COORDINATOR, {"coordinator_keys": [self._topic]})
            (found,) = response["coordinators"]
            self._coordinator = found["host"], found["port"]
        response = await self._send(self._coordinator, api, request, waits_s)
        if error_in(response) in _STALE_COORDINATOR:
            self._coordinator = None
        return _checked(api, response, expected)

    async def _refresh(self) -> None:
        request = {"topics": [{"name": self._topic}], "allow_auto_topic_creation": False}
        response = await self.to_any(METADATA, request, _STALE_METADATA)
        if not response["brokers"]:
            raise Failed("no brokers")
        self._brokers = {
            each["id"]: (each["host"], each["port"]) for each in response["brokers"]
        }
        self._reachable = list(self._brokers.values())
        self._is_stale = False
        for each in response["topics"][0]["partitions"]:
            # A leader of an older epoch is ignored, and one without an epoch is not (KIP-320).
            epoch, (_, seen) = each["leader_epoch"], self._leaders.get(each["index"], (-1, -1))
            if not 0 <= epoch < seen:
                self._leaders[each["index"]] = each["leader_id"], epoch

    async def _send(
        self, address: Address, api: Api, request: Message, waits_s: float = 0
    ) -> Message:
        if address not in self._connections:
            self._connections[address] = _Broker([address])
        try:
            return await self._connections[address].send(api, request, waits_s)
        except Failed:
            self._is_stale = True
            self._reachable = [each for each in self._reachable if each != address]
            if address == self._coordinator:
                self._coordinator = None
            raise


def _checked(api: Api, response: Message, expected: Collection[Code] = ()) -> Message:
    code = Code(error_in(response))
    if not code or code in expected:
        return response
    raise Failed(code.name) if code in _RETRIABLE else Unexpected(f"{code.name} for {api.name}")
