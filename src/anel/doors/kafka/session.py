"""One Kafka connection: cuts frames, starts their handlers, and sends the responses in order.

::

    request  = size(4) api_key(2) version(2) correlation_id(4) client_id [tags] body
    response = size(4) correlation_id(4) [tags] body

A request starts when all earlier ones have ended; only Produce requests overlap. The protocol has
no error for a frame that cannot be understood, so that closes the connection, as in Kafka.
Under load, Produce waits for memory and for the door's admission; heartbeats, commits and the ends
of transactions do not. A Produce is dropped if its client leaves meanwhile, unless it has acks=0.
"""

import struct
from collections import deque
from dataclasses import dataclass
from functools import partial

from anel.doors.kafka.broker import RESOURCE, Broker, Call, Client, Handler
from anel.doors.kafka.codec import MalformedError, Message, skip_tags
from anel.doors.kafka.errors import Code, kafka_error
from anel.doors.kafka.request_pool import Share
from anel.doors.kafka.topics.topic import NameOrId
from anel.doors.kit.admission import NO_PERMIT, AdmissionDecision, AdmissionPermit
from anel.doors.kit.door import Connection
from anel.doors.kit.session import PacedSession
from anel.env import Address
from anel.flow import Flow
from anel.limits import (
    ADMISSION_CREDIT_MAX,
    ADMISSION_UNIT_BYTES,
    KAFKA_BYTES_IN_FLIGHT_MAX,
    KAFKA_FRAME_BYTES_MAX,
    KAFKA_GUEST_FRAME_BYTES_MAX,
    KAFKA_IN_FLIGHT_MAX,
    KAFKA_READ_AHEAD_BYTES,
)
from anel.request_context import acting
from anel.security.roles import Principal

_PRODUCE, _API_VERSIONS = 0, 18
# Metadata, FindCoordinator and DescribeCluster lead clients away from a node that refuses them.
_DISCOVERY_KEYS = (3, 10, 60)
_PRODUCE_KEY = _PRODUCE.to_bytes(2, "big")
# These codes are steps of the protocol, not failures.
_ROUTINE = (
    Code.NONE,
    Code.MEMBER_ID_REQUIRED,
    Code.REBALANCE_IN_PROGRESS,
    Code.STALE_MEMBER_EPOCH,
)
_SIZE = struct.Struct(">I")
_REQUEST_HEADER = struct.Struct(">Ihhih")
_RESPONSE_HEADER = struct.Struct(">Ii")


@dataclass(slots=True)
class _Slot:
    """A request's place in the order of responses."""

    size_bytes: int
    permit: AdmissionPermit = NO_PERMIT
    call: Call | None = None
    response: bytes | None = None
    admits_produce: bool = False


class KafkaSession(PacedSession):
    """One Kafka client's connection; implements `anel.doors.kit.door.Session`."""

    __slots__ = (
        "_broker",
        "_bytes_in_flight",
        "_client",
        "_connection",
        "_has_skipped",
        "_input",
        "_is_hung_up",
        "_share",
        "_slots",
    )

    def __init__(
        self, broker: Broker, connection: Connection, node_address: Address | None = None
    ) -> None:
        super().__init__(
            connection.write,
            connection.close,
            client=connection.client,
            has_client_left=connection.has_client_left,
        )
        self._broker = broker
        self._connection = connection
        principal = broker.backend.logins.without_login("kafka")
        self._client = Client(
            connection.client,
            principal,
            node_address,
            connection.before_logout,
            connection.has_client_left,
        )
        self._input = bytearray()
        # An empty write makes the listener check `paused`.
        self._share = Share(partial(connection.write, b""))
        self._slots: deque[_Slot] = deque()
        self._bytes_in_flight = 0
        self._is_hung_up = False  # The client has closed the connection.
        self._has_skipped = False  # Behind an abandoned request, only batches with acks=0 run.

    @property
    def paused(self) -> bool:
        # Reading goes on behind a long poll, since that is how a closed connection is noticed.
        is_backed_up = bool(self._slots) and len(self._input) >= KAFKA_READ_AHEAD_BYTES
        return self._is_held or self._is_posted or is_backed_up or self._share.is_full

    @property
    def is_idle(self) -> bool:
        """Whether only long polls are in flight, which clients retry after a disconnect."""
        return not self._is_posted and all(
            slot.call is not None and slot.call.is_waiting for slot in self._slots
        )

    @property
    def has_requests(self) -> bool:
        return self._is_posted or bool(self._slots)

    @property
    def logged_in_as(self) -> Principal | None:
        return self._client.principal

    @property
    def is_unauthenticated(self) -> bool:
        return self._client.principal is None

    @property
    def unfinished_bytes(self) -> int:
        return len(self._input)

    @property
    def wanted_bytes(self) -> int:
        return self._broker.pool.wanted_bytes(self._share)

    def receive(self, data: bytes) -> None:
        if not self.is_over:
            self._input += data
            self._advance()

    def closed(self) -> None:
        self._is_hung_up, self._is_held = not self.is_over, False
        super().closed()
        if not self._is_hung_up:  # The admission's queue may keep this session for long.
            self._input.clear()
        self._broker.fetch_sessions.close(self._client)
        for slot in list(self._slots):
            if slot.call is not None:
                slot.call.abandon()
        self._advance()

    def _advance(self) -> None:
        self._begin_requests()
        if self._input or self._share.held_bytes:
            self._tell_pool()

    def _tell_pool(self) -> None:
        held_bytes = 0 if self.is_over else len(self._input)
        is_due = held_bytes >= _SIZE.size and (self._is_posted or self._may_begin())
        size = self._next_size() if is_due else 0
        may_pass = _cost(size) <= ADMISSION_CREDIT_MAX or not self._is_produce_next()
        self._broker.pool.note(self._share, held_bytes, size, may_pass=may_pass)

    def _next_size(self) -> int:
        size: int = _SIZE.unpack_from(self._input)[0]
        return _SIZE.size + size

    def _begin_requests(self) -> None:
        while len(self._input) >= _SIZE.size and self._may_begin():
            size = self._next_size()
            if size > (
                KAFKA_GUEST_FRAME_BYTES_MAX
                if self.is_unauthenticated
                else KAFKA_FRAME_BYTES_MAX
            ):
                self._drop(f"a frame of {size} bytes is too large")
                return
            if len(self._input) < size or not self._is_admitted(size):
                return
            if self._share.held_bytes:
                self.sender.is_overdue |= self._broker.pool.take(self._share)
            if self._is_hung_up and not self._is_produce_next():
                del self._input[:size]
                self._has_skipped = True
                continue
            with memoryview(self._input) as view:
                frame = bytes(view[:size])
            del self._input[:size]
            try:
                self._begin(frame)
            except (MalformedError, IndexError, struct.error) as error:
                self._drop(str(error))

    def _is_admitted(self, size: int) -> bool:
        admission, self.sender.is_overdue = self._broker.admission, False
        if not admission.is_tight or not self._is_produce_next():
            return True
        return self._ask(admission, _cost(size)) is AdmissionDecision.START

    def _must_drop(self, key: int, request: Message) -> bool:
        if key == _PRODUCE and request["acks"] == 0:  # Its client awaits no response.
            return False
        return self._has_skipped or self._is_abandoned()

    def _next_slice(self) -> None:
        """Take a turn even after the client has hung up, as `_may_begin` explains."""
        self._is_posted = False
        self._connection.pause_if_away()
        self._advance()
        if not self.is_over:
            self._write(b"")  # Makes the listener check `paused` again.

    def _is_produce_next(self) -> bool:
        return self._input[_SIZE.size : _SIZE.size + 2] == _PRODUCE_KEY

    def _may_begin(self) -> bool:
        is_produce = self._is_produce_next()
        # With acks=0 a client closes its connection as soon as it has sent its last batch.
        is_served = not self.is_over or self._is_hung_up
        if not is_served or self._is_held or self._is_posted or self._client.must_close:
            return False
        return not self._slots or (
            is_produce
            and self._slots[-1].admits_produce
            and len(self._slots) < KAFKA_IN_FLIGHT_MAX
            and self._bytes_in_flight < KAFKA_BYTES_IN_FLIGHT_MAX
        )

    def _begin(self, frame: bytes) -> None:
        slot = _Slot(len(frame))
        if self._client.is_login_unframed:
            serve = partial(self._serve_unframed_login, slot, frame[_SIZE.size :])
        else:
            _, key, version, correlation_id, id_size = _REQUEST_HEADER.unpack_from(frame)
            handler = self._handler_of(key, version)
            at = _REQUEST_HEADER.size + max(id_size, 0)
            client_id = frame[_REQUEST_HEADER.size : at].decode(errors="ignore")
            request = {}
            if version in handler.api.versions:
                if version >= handler.api.flexible:
                    at, _ = skip_tags(frame, at)
                request = handler.api.request.decode(version, frame, at)
            if self._must_drop(key, request):
                self._broker.admission.dropped += 1
                self._has_skipped = True
                if key == _PRODUCE and not self._is_hung_up:
                    self._input.clear()
                    self._end()
                return
            if key == _PRODUCE:
                slot.permit = self._broker.admission.enter(_cost(len(frame)))
            admit = partial(self._admit_produce, slot)
            slot.call = Call(self._broker, self._client, version, client_id, admit)
            serve = partial(self._serve, slot, handler, correlation_id, request)
        self._slots.append(slot)
        self._bytes_in_flight += slot.size_bytes
        Flow(self._broker.backend, serve)

    def _handler_of(self, key: int, version: int) -> Handler:
        handler = self._broker.handlers.get(key)
        if handler is None:
            raise MalformedError(f"API {key} is not supported")
        versions = handler.api.versions
        # ApiVersions answers in any version, so that a newer client learns which to use.
        if version not in versions and key != _API_VERSIONS:
            raise MalformedError(
                f"{handler.api.name} (API {key}) is offered in versions {versions[0]} to "
                f"{versions[-1]}, not in {version}: check which Kafka version the client is set to"
            )
        if handler.needs_login and (self.is_unauthenticated or self._client.login is not None):
            raise MalformedError(f"{handler.api.name} came before the SASL login")
        return handler

    async def _serve(
        self, slot: _Slot, handler: Handler, correlation_id: int, request: Message
    ) -> None:
        call = slot.call
        assert call is not None
        try:
            response = await _run(handler, call, request)
            frame = b"" if response is None else _frame(handler, call, correlation_id, response)
        except Exception as raised:  # noqa: BLE001 - There is no response to send.
            self._drop(str(kafka_error(raised).message))
        else:
            self._respond(slot, frame)
        finally:
            self._broker.admission.leave(slot.permit, self.sender)

    async def _serve_unframed_login(self, slot: _Slot, token: bytes) -> None:
        assert self._client.login is not None
        try:
            reply = await self._client.login(token)
        except Exception as raised:  # noqa: BLE001 - This old form has no response for errors.
            self._drop(str(kafka_error(raised).message))
        else:
            self._respond(slot, _SIZE.pack(len(reply)) + reply)

    def _admit_produce(self, slot: _Slot) -> None:
        slot.admits_produce = True
        self._go_on()

    def _respond(self, slot: _Slot, frame: bytes) -> None:
        slot.response = frame
        slots = self._slots
        while slots and (response := slots[0].response) is not None:
            done = slots.popleft()
            self._bytes_in_flight -= done.size_bytes
            # Cycles would keep a thousand responses until a collection.
            if done.call is not None:
                done.call.end()
                done.call = None
            if not self.is_over:
                self._write(response)
        if self._client.must_close and not slots:
            self._end()
        self._go_on()

    def _go_on(self) -> None:
        was_paused = self.paused
        if self._input:
            self._connection.pause_if_away()
        self._advance()
        if was_paused and not self.is_over:
            self._write(b"")  # Makes the listener check `paused` again.

    def _drop(self, reason: str) -> None:
        self._broker.counts["anel_kafka_protocol_errors_total"] += 1
        self._input.clear()
        # The client sees only the close. It may retry at once, so each host gets a line a minute.
        address = self._client.address
        self._broker.warnings.say(
            f"closing the Kafka connection of {address}: {reason}", address.rpartition(":")[0]
        )
        self._end()


def _cost(size_bytes: int) -> int:
    return 1 + size_bytes // ADMISSION_UNIT_BYTES


async def _run(handler: Handler, call: Call, request: Message) -> Message | None:
    """Run a handler, turn what it raises into a response, and count the request."""
    measured = call.broker.meter.begin(call.client.address)
    target = call.broker.topics.name_of(_target(request))
    measured.describe(handler.api.name, target, call.client.principal, (RESOURCE,))
    try:
        if handler.needs_login:
            call.broker.check_ring()
            acting.context = call.principal.context
            if handler.api.key not in _DISCOVERY_KEYS:
                call.principal.check_lease()
        response = await measured.follow(handler.run(call, request))
        code, message = _first_error(response or {})
    except Exception as raised:  # noqa: BLE001 - It fails this request alone.
        error = kafka_error(raised, handler.retriable)
        code, message = error.code, error.message
        if handler.refuse is None:
            response = handler.api.refusal(request, code, message)
        else:
            response = handler.refuse(call, request, error)
    if code in (handler.retriable, Code.NOT_LEADER_OR_FOLLOWER):
        # A client keeps asking the broker that it is connected to for the way to the others.
        call.client.must_close |= call.cluster().is_cut_off
    measured.is_waiting = call.is_waiting
    measured.end("" if code in _ROUTINE else f"{Code(code).name} {message or ''}".rstrip())
    return response


def _target(request: Message) -> NameOrId:
    """Return the group, transaction or first topic that a request names."""
    topic = (request.get("topics") or [""])[0]
    name = topic if isinstance(topic, str) else topic.get("name")
    return request.get("group_id") or name or request.get("transactional_id") or ""


def _first_error(response: Message) -> tuple[int, str | None]:
    """Return the first error of a response, its topics or their partitions."""
    if code := response.get("error_code"):
        return code, response.get("error_message")
    for topic in response.get("topics") or ():
        if (found := _first_error(topic))[0]:
            return found
    for partition in _listed(response.get("partitions")):
        if partition.get("error_code"):
            return _first_error(partition)
    return Code.NONE, None


def _listed(partitions: object) -> list[Message]:
    return partitions if isinstance(partitions, list) else []  # CreateTopics has their number.


def _frame(handler: Handler, call: Call, correlation_id: int, response: Message) -> bytes:
    api = handler.api
    pieces = api.response.encode(call.version if call.version in api.versions else 0, response)
    if call.version >= api.flexible and api.key != _API_VERSIONS:
        pieces.insert(0, b"\0")
    size = sum(map(len, pieces)) + _RESPONSE_HEADER.size - _SIZE.size
    return b"".join((_RESPONSE_HEADER.pack(size, correlation_id), *pieces))
