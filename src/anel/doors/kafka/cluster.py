"""The ring as Kafka's clients see it: brokers, and a leader for each partition.

Every node serves every request, so a leader is only advice. It is the living replica that the
partition's Raft group prefers, and a wrong guess costs one hop between nodes. If most of the replicas
seem dead, it is the first of those: they may be serving behind a network partition, and nobody else
can.

A broker that dies leads nothing from then on, but producers and consumers are still told of it.
librdkafka drops a broker that is not listed, and a transactional producer that knows it as a group's
coordinator then waits for it forever. While it is listed, a failed request makes it ask again.
That also goes for a node that is out, since it loses its tokens without any operator's knowledge.
"""

from base64 import urlsafe_b64encode
from collections import Counter
from collections.abc import Collection
from hashlib import blake2b
from typing import NamedTuple

from anel.data.schema.schema import KAFKA
from anel.data.token import murmur3_token
from anel.doors.kit.backend import Backend
from anel.env import Address, NodeId
from anel.limits import KAFKA_DEAD_BROKER_LISTED_MS

DOOR = "kafka"
_SETTLING_MS = (
    60_000  # For news of a node to reach all others, and tools to ask for the brokers.
)
_HASHED_IDS = 1 << 29  # Ids from here on stand for nodes without a unique number.


class BrokerPlace(NamedTuple):
    id: int
    host: str
    port: int
    is_up: bool
    down_ms: int = 0


class Replicas(NamedTuple):
    """The brokers that hold a partition.

    Attributes:
        in_sync: Those that can serve it, the leader first; never empty.
    """

    all: list[BrokerPlace]
    in_sync: list[BrokerPlace]


class Cluster:
    """A snapshot of the nodes whose Kafka port is open; take a new one for each request.

    Args:
        told: Replaces `own_address`, the advertised one, for a client that came another way.

    Attributes:
        brokers: The live brokers, in order of id.
        own: This node.
        lookups: How often `replicas` was called.
    """

    def __init__(
        self, backend: Backend, own_address: Address, told: Address | None = None
    ) -> None:
        self._backend = backend
        self.lookups = 0
        self._is_up = backend.liveness()
        places = [*backend.places(DOOR), *backend.out_places(DOOR)]
        numbers = Counter(place.number for place in places)
        self._by_node: dict[NodeId, BrokerPlace] = {}
        # A node that is joining or leaving owns no tokens, but it still answers its clients.
        self.own = BrokerPlace(2 * _HASHED_IDS, *(told or own_address), is_up=True)
        for place in places:
            number = place.number
            if number is None or numbers[number] > 1:
                number = _HASHED_IDS + murmur3_token(place.node) % _HASHED_IDS
            address = told if told and place.is_self else place.address
            self._by_node[place.node] = BrokerPlace(
                number, *address, place.is_up, place.down_ms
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
    def is_cut_off(self) -> bool:
        """Most of the ring seems dead, so clients are better off at any other node."""
        return self._are_most_down(self._is_up)

    @property
    def is_settled(self) -> bool:
        """No broker has come or gone lately, so all nodes should name the same leaders."""
        backend = self._backend
        return not (backend.awaits_gossip or backend.has_liveness_changed(_SETTLING_MS))

    @property
    def fingerprint(self) -> bytes:
        """A hash of all inputs to the choice of leaders; equal hashes mean equal leaders."""
        backend = self._backend
        keyspace = backend.schema.keyspace(KAFKA)
        ids = sorted((node, broker.id) for node, broker in self._by_node.items())
        placement = backend.ring_id, backend.ring_epoch, keyspace and keyspace.replication
        facts = repr((placement, ids, sorted(self._is_up.items())))
        return blake2b(facts.encode(), digest_size=16).digest()

    @property
    def listed(self) -> list[BrokerPlace]:
        """The brokers to which admin requests should go, in order of id."""
        if self.is_cut_off:
            return self.known
        dead = [each for each in self._by_node.values() if not each.is_up]
        recent = [each for each in dead if each.down_ms < KAFKA_DEAD_BROKER_LISTED_MS]
        return sorted(self.brokers + recent)

    @property
    def known(self) -> list[BrokerPlace]:
        """All brokers, living or not, in order of id."""
        return sorted(self._by_node.values()) or [self.own]

    @property
    def size(self) -> int:
        """The number of the ring's nodes, with those whose port gossip has not announced yet."""
        return max(len(self._is_up), 1)

    @property
    def copies(self) -> int:
        """The number of each partition's replicas, whether or not they are brokers."""
        keyspace = self._backend.schema.keyspace(KAFKA)
        return len(self._backend.leaders(keyspace, 0)) if keyspace else self.size

    @property
    def controller(self) -> BrokerPlace:
        """The broker to which clients should send admin requests."""
        if self.is_cut_off and (beyond := [each for each in self.known if not each.is_up]):
            return beyond[0]
        return self.own if self.own in self.brokers else self.brokers[0]

    def replicas(self, key: bytes) -> Replicas:
        """Return the brokers that hold a partition of the door's tables."""
        self.lookups += 1
        token = murmur3_token(key)
        keyspace = self._backend.schema.keyspace(KAFKA)
        nodes = self._backend.leaders(keyspace, token) if keyspace else ()
        found = [self._by_node[node] for node in nodes if node in self._by_node]
        if self._are_most_down(nodes) and (
            beyond := [each for each in found if not each.is_up]
        ):
            return Replicas(found, beyond)
        if not any(each.is_up for each in found):
            found.append(self.brokers[token % len(self.brokers)])
        return Replicas(found, [each for each in found if each.is_up])

    def leader(self, key: bytes) -> BrokerPlace:
        """Return the leader of a log, or the coordinator of a group or a transaction."""
        return self.replicas(key).in_sync[0]

    def _are_most_down(self, nodes: Collection[NodeId]) -> bool:
        return 2 * sum(not self._is_up.get(node) for node in nodes) > len(nodes)
