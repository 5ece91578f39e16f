"""Calls the AWS services of simulated nodes, and retries through other nodes as SDKs do."""

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from random import Random
from typing import Any, NamedTuple, TypeAlias, TypeVar

import msgspec

from anel.doors.aws.dynamodb import service as dynamodb
from anel.doors.aws.dynamodb.streams import service as streams
from anel.doors.aws.errors import AwsError, from_ring_error
from anel.doors.aws.service import Caller, Service
from anel.doors.aws.shapes import Json
from anel.doors.aws.sns import service as sns
from anel.doors.aws.sqs import service as sqs
from anel.doors.aws.sqs.broker import Broker
from anel.doors.kit.ring import Ring
from anel.env import Callback
from anel.errors import AnelError
from anel.flow import Flow, Signal
from anel.runtime.host.door_backend import DoorBackend
from anel.security.logins import Logins
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.world import MS, SimEnv
from anel.storage.syncer import ImmediateSyncer

T = TypeVar("T")
Response: TypeAlias = Json | AwsError | None
"""None: the client stopped waiting, and the try may still be running."""

PATIENCE_MS = 20_000  # Longer than any request takes.
THROTTLED = "ThrottlingException"
TRIES_MAX = 6
TIMEOUTS_MS = (30, 400, 3_000, 3_000, 3_000, 6_000)  # After a short one, tries overlap.
LATE = 0.05  # The share of tries that take up to LATE_MS_MAX to reach their node.
LATE_MS_MAX = 2_000
_WATCH_MS = 200
_BACKOFF_MS = 100  # Doubled after each try.


class Try(NamedTuple):
    """How one try of a call travels.

    Attributes:
        through: The node's index; None for any node that serves.
        timeout_ms: How long the client waits for the response.
        delay_ms: How long the request takes to reach the node.
    """

    through: int | None = None
    timeout_ms: float = PATIENCE_MS
    delay_ms: float = 0.0


def draw_tries(random: Random) -> list[Try]:
    return [
        Try(
            timeout_ms=random.choice(TIMEOUTS_MS),
            delay_ms=random.random() * LATE_MS_MAX if random.random() < LATE else 0.0,
        )
        for _ in range(TRIES_MAX)
    ]


class Sdk:
    """The connections of all clients to the nodes of one ring."""

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._world = ring.world
        self._services: dict[SimEnv, tuple[dict[str, Service], Caller]] = {}
        self._flows: list[Flow] = []
        self._tries: list[tuple[SimEnv, Flow]] = []
        self._travelling = self._calls = 0

    @property
    def is_idle(self) -> bool:
        """Whether all clients have ended, and no try is on its way or runs on a living node."""
        return (
            not self._travelling
            and all(flow.done for flow in self._flows)
            and all(flow.done or not env.is_alive for env, flow in self._tries)
        )

    def post(self, callback: Callback) -> None:
        """Run a step of a client, which outlives all nodes."""
        self._world.schedule(0, callback)

    def start(self, client: Callable[[], Coroutine[Signal[Any], None, object]]) -> None:
        """Start a client's flow."""

        async def run() -> None:
            await client()

        self._flows.append(Flow(self, run))

    def wait(self, client: Callable[[], Coroutine[Signal[Any], None, T]]) -> T:
        """Run the simulation until a client's flow ends, and return its result."""
        results: list[T] = []

        async def run() -> None:
            results.append(await client())

        self.start(run)
        while not results:  # Every try has a timeout.
            self._world.run(PATIENCE_MS, lambda: bool(results))
        return results[0]

    def succeed(self, operation: str, request: Json) -> Json:
        """Send a request in good weather, where it must succeed, and wait for its response."""
        response = self.wait(partial(self.call, operation, request, [Try()] * TRIES_MAX, []))[
            -1
        ]
        if not isinstance(response, dict):
            raise response or TimeoutError(f"{operation} was not answered")
        return response

    async def sleep(self, delay_ms: float) -> None:
        resumed: Signal[None] = Signal()
        self._world.schedule(int(delay_ms * MS), partial(resumed.fire, None))
        await resumed

    async def call(
        self, operation: str, request: Json, tries: Sequence[Try], through: list[int]
    ) -> list[Response]:
        """Try until a response is final; return all responses, and add the nodes to `through`."""
        self._calls += 1
        call_id = f"call{self._calls}"
        random = Random(self._world.seed << 20 ^ self._calls)
        responses: list[Response] = []
        for number, (index, timeout_ms, delay_ms) in enumerate(tries, 1):
            if responses:
                await self.sleep(random.random() * (_BACKOFF_MS << number - 2))
            if index is None:
                living = [machine.index for machine in self._ring.living()]
                others = [each for each in living if each not in through[-1:]]
                index = random.choice(others or living or [0])
            through.append(index)
            response: Signal[Response] = Signal()
            timeout = self._world.schedule(int(timeout_ms * MS), partial(response.fire, None))
            self._travelling += 1
            watchers: list[Callback] = []
            names = {"call_id": call_id, "try_number": number, "when_gone": watchers.append}
            machine = self._ring.machines[index]
            arrive = partial(self._arrive, machine, operation, request, names, response.fire)
            self._world.schedule(int(delay_ms * MS), arrive)
            responses.append(await response)
            timeout.cancel()
            if (
                responses[-1] is None
            ):  # The client closes its connection, which ends a long poll.
                for watcher in watchers:
                    watcher()
            if is_final(responses[-1]):
                break
        return responses

    def _arrive(
        self,
        machine: Machine,
        operation: str,
        request: Json,
        names: dict[str, Any],
        respond: Callable[[Response], None],
    ) -> None:
        self._travelling -= 1
        env = machine.env
        if env is None or not machine.serves:
            respond(None)
            return
        if env not in self._services:
            self._services[env] = _open_services(machine, env)
        services, caller = self._services[env]
        service = services[operation]
        watch = names["when_gone"]
        names = names | {"when_gone": lambda watcher: watch(partial(env.post, watcher))}

        async def handle() -> None:
            try:
                response = await service.handle(
                    operation, _sent(request), caller._replace(**names)
                )
            except AwsError as error:
                error.fields = _sent(error.fields)
                respond(error)
            except AnelError as error:
                respond(from_ring_error(error))
            else:
                respond(_sent(response))

        flow = Flow(env, handle)
        self._tries.append((env, flow))
        self._watch(env, flow, respond)

    def _watch(self, env: SimEnv, flow: Flow, respond: Callable[[Response], None]) -> None:
        """Break the connection if the node dies before it has responded."""
        if not env.is_alive:
            respond(None)
        elif not flow.done:
            self._world.schedule(_WATCH_MS * MS, partial(self._watch, env, flow, respond))


def is_final(response: Response) -> bool:
    """Return whether a response is one that SDKs do not retry."""
    if isinstance(response, AwsError):
        return response.status < 500 and response.code != THROTTLED
    return response is not None


def _open_services(machine: Machine, env: SimEnv) -> tuple[dict[str, Service], Caller]:
    """Return a node's service for each operation; DynamoDB has those that SNS names alike."""
    node, draw = machine.node, Random(machine.index << 48 ^ env.now_ns()).randbytes
    assert node is not None
    logins = Logins(env, node.roles, ImmediateSyncer(), draw=draw)
    ring = Ring(DoorBackend(node, env, logins))
    broker, tables = Broker(ring), dynamodb.OPERATIONS | streams.OPERATIONS
    services: dict[str, Service] = {
        **dict.fromkeys(sqs.OPERATIONS, sqs.Sqs(broker)),
        **dict.fromkeys(sns.OPERATIONS, sns.Sns(broker, draw)),
        **dict.fromkeys(tables, dynamodb.DynamoDb(ring, tables)),
    }
    assert logins.at_first is not None
    return services, Caller(logins.at_first, "us-east-1", "localhost")


def _sent(document: Json) -> Json:
    """Return a document as the other side of a connection reads it."""
    received: Json = msgspec.json.decode(msgspec.json.encode(document))
    return received
