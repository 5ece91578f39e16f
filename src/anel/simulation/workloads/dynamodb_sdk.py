"""Calls the DynamoDB service of simulated nodes, and retries through other nodes as SDKs do."""

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from random import Random
from typing import Any, NamedTuple, TypeAlias, TypeVar

import msgspec

from anel.doors.aws.dynamodb.service import OPERATIONS, DynamoDb
from anel.doors.aws.dynamodb.streams import service as streams
from anel.doors.aws.errors import AwsError, from_ring_error
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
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


class Sdk:
    """The connections of all clients to the nodes of one ring."""

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._world = ring.world
        self._services: dict[SimEnv, tuple[DynamoDb, Caller]] = {}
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
                await self._timer(random.random() * (_BACKOFF_MS << number - 2))
            if index is None:
                living = [machine.index for machine in self._ring.living()]
                others = [each for each in living if each not in through[-1:]]
                index = random.choice(others or living or [0])
            through.append(index)
            response = self._timer(timeout_ms)
            self._travelling += 1
            names = {"call_id": call_id, "try_number": number}
            machine = self._ring.machines[index]
            arrive = partial(self._arrive, machine, operation, request, names, response.fire)
            self._world.schedule(int(delay_ms * MS), arrive)
            responses.append(await response)
            if is_final(responses[-1]):
                break
        return responses

    def _timer(self, delay_ms: float) -> Signal[Response]:
        signal: Signal[Response] = Signal()
        self._world.schedule(int(delay_ms * MS), partial(signal.fire, None))
        return signal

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
            self._services[env] = _open_service(machine, env)
        service, caller = self._services[env]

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


def _open_service(machine: Machine, env: SimEnv) -> tuple[DynamoDb, Caller]:
    node = machine.node
    assert node is not None
    logins = Logins(env, node.roles, ImmediateSyncer(), draw=Random(machine.index).randbytes)
    service = DynamoDb(Ring(DoorBackend(node, env, logins)), OPERATIONS | streams.OPERATIONS)
    assert logins.at_first is not None
    return service, Caller(logins.at_first, "us-east-1", "localhost")


def _sent(document: Json) -> Json:
    """Return a document as the other side of a connection reads it."""
    received: Json = msgspec.json.decode(msgspec.json.encode(document))
    return received
