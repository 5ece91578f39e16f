"""What the handlers of requests work with: the node's `Broker`, and the `Call` that they serve."""

import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from anel.data.schema.schema import KAFKA
from anel.doors.kafka.cluster import DOOR, Cluster
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.fetch_sessions import FetchSessions
from anel.doors.kafka.groups.store import Groups
from anel.doors.kafka.logs.access import Logs
from anel.doors.kafka.logs.appends import Appends
from anel.doors.kafka.news import News
from anel.doors.kafka.pending_batches import PendingBatches
from anel.doors.kafka.request_pool import RequestPool
from anel.doors.kafka.topics.catalog import Catalog
from anel.doors.kafka.topics.table_topics import TableTopics
from anel.doors.kafka.topics.topic import Topic
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.doors.kit.admission import Admission
from anel.doors.kit.door import Host
from anel.doors.kit.ring import Ring
from anel.env import Address, Callback
from anel.errors import NotReady
from anel.security.audit import Origin
from anel.security.permissions import Kind, Permission, keyspace_path, shown
from anel.security.roles import Principal
from anel.warning_limiter import WarningLimiter

log = logging.getLogger("anel.kafka")

RESOURCE = keyspace_path(KAFKA)
_REFUSALS = {
    Kind.KAFKA_TOPIC: Code.TOPIC_AUTHORIZATION_FAILED,
    Kind.GROUP: Code.GROUP_AUTHORIZATION_FAILED,
    Kind.TRANSACTIONAL_ID: Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
}
# Whoever has any of these on a topic sees it and its settings; the others include one of them.
TO_SEE = (
    Permission.DESCRIBE,
    Permission.MODIFY,
    Permission.CREATE,
    Permission.DROP,
    Permission.ALTER_CONFIGS,
    Permission.DESCRIBE_CONFIGS,
)


class Broker:
    """The state that all Kafka connections of a node share. None of it must survive a crash.

    Attributes:
        security_protocol: The minimum security that clients must use, such as "SASL_SSL".
        handlers: The handler of each API, by its API key.
        counts: The values of the door's counters, by metric.
    """

    def __init__(self, host: Host) -> None:
        self.backend = backend = host.backend
        self.draw = host.draw
        self.release = host.release
        self.config = host.config.kafka
        self.security_protocol = "SASL_" * (backend.logins.without_login(DOOR) is None) + (
            "SSL" if host.config.tls.for_clients == "required" else "PLAINTEXT"
        )
        self._address = host.addresses[DOOR]
        self.meter = host.activity.meter(DOOR)
        self.admission = Admission(backend, refuses=False)
        self.pool = RequestPool(backend, host.config.limits.client_buffer_bytes)
        self.ring = Ring(backend)
        self.news = News(backend)
        self.tables = TableTopics(self.ring, self.news)
        self.topics = Catalog(self.ring, self.news, host.draw, self.tables, self.config)
        self.logs = Logs(self.ring, self.news, self.tables)
        self.counts = Counter[str]()
        self.appends = Appends(self.ring, self.news, self.counts)
        self.fetch_sessions = FetchSessions(host.draw, self.news.watches)
        self.groups = Groups(self.ring, self.news.notify)
        self.transactions = Coordinator(self.ring, self.news.notify)
        self.handlers: dict[int, Handler] = {}
        self.warnings = WarningLimiter(log, lambda: backend.now_ms() / 1_000)

    def cluster(self, told: Address | None = None) -> Cluster:
        return Cluster(self.backend, self._address, told)

    def new_producer_id(self) -> int:
        """Return a random producer id of 53 bits, so that it fits a JavaScript number."""
        return int.from_bytes(self.draw(7), "big") >> 3

    def check_ring(self) -> None:
        """Refuse a request while this node is stopping, or may have lost the door's tables."""
        if not self.backend.ready:
            raise NotReady("the node is stopping; use another node")
        if self.backend.schema.keyspace(KAFKA) is None:
            self.ring.check_not_refilling()


@dataclass(slots=True, eq=False)
class Client:
    """What the requests of one connection share.

    Attributes:
        address: HOST:PORT.
        principal: None until a client that must log in has done so.
        node_address: Where this client reaches the node, if not at its advertised address.
        before_logout: See `anel.doors.kit.door.Connection`; a client may log in again.
        has_left: `Connection.has_client_left`.
        login: Takes the next message of a SASL exchange that is under way, and returns the reply.
        is_login_unframed: Those messages come without a request around them (SaslHandshake 0).
        must_close: The connection ends after the current response.
    """

    address: str
    principal: Principal | None
    node_address: Address | None = None
    before_logout: Callable[[], None] = lambda: None
    has_left: Callable[[], bool] = bool
    login: Callable[[bytes], Awaitable[bytes]] | None = None
    is_login_unframed: bool = False
    must_close: bool = False
    pending_batches: PendingBatches = field(default_factory=PendingBatches)

    @property
    def origin(self) -> Origin:
        return Origin(DOOR, self.address)


@dataclass(slots=True)
class Call:
    """One request in flight.

    Attributes:
        let_next_begin: Lets the connection's next Produce request start before this one ends.
        is_gone: The client has closed the connection.
    """

    broker: Broker
    client: Client
    version: int
    client_id: str
    let_next_begin: Callback
    is_gone: bool = False
    _on_gone: Callback | None = None

    def cluster(self) -> Cluster:
        """Return the brokers at the addresses that this client is told."""
        return self.broker.cluster(self.client.node_address)

    @property
    def client_host(self) -> str:
        return self.client.address.rpartition(":")[0]

    @property
    def principal(self) -> Principal:
        assert self.client.principal is not None  # See `Handler.needs_login`.
        return self.client.principal

    def may(self, permission: Permission, name: str, kind: Kind = Kind.KAFKA_TOPIC) -> bool:
        return self.principal.may(permission, kind.path(name))

    def may_see(self, topic: str) -> bool:
        return any(self.may(permission, topic) for permission in TO_SEE)

    def require(self, permission: Permission, name: str, kind: Kind = Kind.KAFKA_TOPIC) -> None:
        """Raise a `KafkaError` unless the client has a permission on a name.

        Call it before looking the name up: the refusal must not tell whether anything has it.
        """
        if not self.may(permission, name, kind):
            reason = f"this role lacks {permission} on {shown(kind.path(name))}"
            raise KafkaError(_REFUSALS[kind], reason)

    def require_some(self, permission: Permission, kind: Kind, code: Code) -> None:
        """Raise a `KafkaError` unless the client has a permission on some name of a kind."""
        if not self.principal.may_on_some(permission, kind):
            raise KafkaError(code, f"this role lacks {permission} on every {kind}")

    def require_table(self, topic: Topic) -> None:
        """Raise a `KafkaError` if the topic streams a table that the client may not read."""
        for permission, resource in self.broker.tables.needs(topic):
            if not self.principal.may(permission, resource):
                reason = f"this role lacks {permission} on the table of {topic.name}"
                raise KafkaError(Code.TOPIC_AUTHORIZATION_FAILED, reason)

    @property
    def is_waiting(self) -> bool:
        """Whether the request is a long poll; a stopping node does not wait for those."""
        return self._on_gone is not None

    def when_gone(self, callback: Callback) -> None:
        """Call back if the client leaves, to end a wait; replaces an earlier callback."""
        self._on_gone = callback
        if self.is_gone:
            callback()

    def end(self) -> None:
        """Called by the session when it has sent the response."""
        self._on_gone = None

    def abandon(self) -> None:
        """Called by the session when the connection has ended."""
        self.is_gone = True
        if self._on_gone is not None:
            self._on_gone()


class Handler(NamedTuple):
    """Serves one API.

    Attributes:
        run: Returns the response, or None to send none. It runs to its end even if the client
            leaves. What it raises fails the whole request.
        retriable: The code for a timeout, a lost quorum or a node that is stopping.
        refuse: Makes the response to a failed request, where `Api.refusal` does not fit.
        needs_login: False for the requests that lead up to a login.
    """

    api: Api
    run: Callable[[Call, Message], Awaitable[Message | None]]
    retriable: Code = Code.REQUEST_TIMED_OUT
    refuse: Callable[[Call, Message, KafkaError], Message | None] | None = None
    needs_login: bool = True
