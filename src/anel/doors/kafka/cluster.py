"""The ring as Kafka's clients see it: brokers, and a leader for each partition.

Every node serves every request, so a leader is only advice. It is the first living replica, which
Raft prefers too, and a wrong guess costs one hop between nodes.

A broker that dies leads nothing from then on, but Metadata lists it a little longer, as Kafka does.
librdkafka drops a broker that is not listed, and a transactional producer that knows it as a group's
coordinator then waits for it forever. While it is listed, a failed connection makes it ask again.
"""

from base64 import urlsafe_b64encode
from collections import Counter
from typing import NamedTuple

from anel.data.schema.schema import KAFKA
from anel.data.token import murmur3_token
from anel.doors.kit.backend import Backend
from anel.env import Address, NodeId
from anel.limits import KAFKA_DEAD_BROKER_LISTED_MS

DOOR = "kafka"
_HASHED_IDS = 1 << 29  # Ids from here on stand for nodes without a unique number.


class BrokerPlace(NamedTuple):
    id: int
    host: str
    port: int
    is_up: bool
    down_ms: int = 0


class Cluster:
    """A snapshot of the nodes whose Kafka port is open; take a new one for each request.

    Attributes:
        brokers: The living ones, in order of id.
        own: This node.
        lookups: How often `replicas` was called.
    """

    def __init__(self, backend: Backend, own_address: Address) -> None:
        self._backend = backend
        self.lookups = 0
        places = backend.places(DOOR)
        numbers = Counter(place.number for place in places)
        self._by_node: dict[NodeId, BrokerPlace] = {}
        # A node that is joining or leaving owns no tokens, but it still answers its clients.
        self.own = BrokerPlace(2 * _HASHED_IDS, *own_address, is_up=True)
        for place in places:
            number = place.number
            if number is None or numbers[number] > 1:
                number = _HASHED_IDS + murmur3_token(place.node) % _HASHED_IDS
            self._by_node[place.node] = BrokerPlace(
                number, *place.address, place.is_up, place.down_ms
            )
            if place.is_self:
                self.own = self._by_node[place.node]
        self.brokers = sorted(each for each in self._by_node.values() if each.is_up) or [
            self.own
        ]

    @property
    def id(self) -> str:
        """The ring's id in the form of a cluster id."""
        return urlsafe_b64encode(self._backend.ring_id[:16]).decode().rstrip("=")

    @property
    def listed(self) -> list[BrokerPlace]:
        """The living brokers and those that have just died, in order of id."""
        dead = [each for each in self._by_node.values() if not each.is_up]
        recent = [each for each in dead if each.down_ms < KAFKA_DEAD_BROKER_LISTED_MS]
        return sorted(self.brokers + recent)

    @property
    def known_ids(self) -> list[int]:
        """The ids of all brokers, living or not."""
        return sorted(each.id for each in self._by_node.values()) or [self.own.id]

    @property
    def controller(self) -> BrokerPlace:
        """The broker to which clients should send admin requests."""
        return self.own if self.own in self.brokers else self.brokers[0]

    def replicas(self, key: bytes) -> list[BrokerPlace]:
        """List the brokers that hold a partition of the door's tables; at least one is up."""
        self.lookups += 1
        token = murmur3_token(key)
        keyspace = self._backend.schema.keyspace(KAFKA)
        nodes = self._backend.replicas(keyspace, token) if keyspace else ()
        found = [self._by_node[node] for node in nodes if node in self._by_node]
        if not any(each.is_up for each in found):
            found.append(self.brokers[token % len(self.brokers)])
        return found

    def leader(self, key: bytes) -> BrokerPlace:
        """Return the leader of a log, or the coordinator of a group or a transaction."""
        return next(each for each in self.replicas(key) if each.is_up)
