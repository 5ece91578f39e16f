"""Counts the work that requests cost a simulated ring, with whichever `anel` is on the path.

    python -m bench.counting                    every load, as one line of JSON each
    python -m bench.counting SET --functions    where the lines of one load are executed

Lines are those of `anel` on all nodes, without the simulation and the store, which is one in
memory here. The counts are the same in every run with one version of Python. This file also runs
against release 0.3 (`bench.counted`), so it uses nothing that came later.
"""

import argparse
import heapq
import json
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import fields
from functools import cache, partial
from itertools import count
from pathlib import Path
from types import CodeType, FrameType
from typing import Any, Literal, NamedTuple

import anel
from anel.env import Callback, NodeId
from anel.flow import Flow
from anel.limits import VNODES_PER_NODE
from anel.ring.ring_view import RingView
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.conditional_collections import DoorCalls
from anel.simulation.world import MS, Event, SimEnv, World, uncollected

# What work takes in virtual time. It decides how many requests share an entry or a frame.
LINE_NS, FRAME_NS, LATENCY_NS, SYNC_NS = 100, 20_000, 50_000, 500_000
CLIENTS = 32
SETTLE_MS = 4_100  # Leaders are in their places, and the work of a full second has just passed.
AFTERWARDS_MS = 60  # Followers apply the last entries, and transactions forget their records.
WAIT_MS = 20_000
VALUE = b"v" * 100
TABLE = {
    "TableName": "items",
    "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}
_SOURCES = Path(anel.__file__).parent


class Load(NamedTuple):
    """Requests of one kind on a ring of some size. A read is of keys that `after` has written."""

    request: str
    nodes: int
    requests: int
    after: str = ""


LOADS = {
    "SET": Load("SET", 3, 960),
    "GET": Load("GET", 3, 960, after="SET"),
    "20 SETs in a MULTI": Load("MULTI", 3, 64),
    "20 SETs in a pipeline": Load("pipeline", 3, 64),
    "PutItem": Load("PutItem", 3, 480),
    "GetItem": Load("GetItem", 3, 480, after="PutItem"),
    "TransactWriteItems of two": Load("TransactWriteItems", 3, 128),
    "SET, one node": Load("SET", 1, 960),
    "GET, one node": Load("GET", 1, 960, after="SET"),
    "PutItem, one node": Load("PutItem", 1, 480),
    "20 SETs in a MULTI, twelve nodes": Load("MULTI", 12, 64),
}


@cache
def _is_counted(file: str) -> bool:
    path = Path(file)
    if not path.is_relative_to(_SOURCES):
        return False
    return path.relative_to(_SOURCES).parts[0] not in ("simulation", "storage")


class Lines:
    """The lines that were executed while it was counting, in all and by function."""

    def __init__(self) -> None:
        self.total = 0
        self.by_function: dict[CodeType, int] = {}

    @contextmanager
    def counting(self, *, by_function: bool) -> Iterator[None]:
        def on_line(frame: FrameType, event: str, _: object) -> Any:
            if event == "line":
                self.total += 1
                if by_function:
                    self.by_function[frame.f_code] = self.by_function.get(frame.f_code, 0) + 1
            return on_line

        def on_call(frame: FrameType, *_: object) -> Any:
            return on_line if _is_counted(frame.f_code.co_filename) else None

        previous = sys.gettrace()
        sys.settrace(on_call)
        try:
            yield
        finally:
            sys.settrace(previous)


class _Loop:
    """One node's event loop: the events for its next tick, and the messages for its next frames."""

    def __init__(self) -> None:
        self.ready: list[Event] = []
        self.unsent: dict[NodeId, list[bytes]] = {}
        self.busy_until_ns = 0


class LoopWorld(World):
    """A world in which each node has one core and an event loop, as a process has.

    In a plain `World` work takes no time, so requests never queue and share nothing. Here a tick
    runs all that is ready, the node is busy for as long as its lines take, and what it sends to one
    peer travels in one frame.
    """

    def __init__(self, lines: Lines) -> None:
        super().__init__(seed=5)
        self._lines = lines
        self._loops: dict[SimEnv, _Loop] = {}
        self._arrivals: dict[tuple[NodeId, NodeId], int] = {}  # Of each link's latest frame.
        self._frames = self._tick_began_ns = 0

    @property
    def tick_ns(self) -> int:
        """How long the running tick has taken so far."""
        return self._lines.total * LINE_NS + self._frames * FRAME_NS - self._tick_began_ns

    def run(self, duration_ms: float, until: Callable[[], bool] | None = None) -> bool:
        end_ns = self.now_ns + int(duration_ms * MS)
        while self._heap and self._heap[0][0] <= end_ns:
            if until is not None and until():
                return True
            self.now_ns, _, event = heapq.heappop(self._heap)
            if event.callback is None:
                continue
            if event.env is None:
                event.callback()
                continue
            loop = self._loop_of(event.env)
            if not loop.ready:
                self.schedule(loop.busy_until_ns - self.now_ns, partial(self._tick, loop))
            loop.ready.append(event)
        self.now_ns = end_ns
        return until is None or until()

    def _loop_of(self, env: SimEnv) -> _Loop:
        return self._loops.get(env) or self._loops.setdefault(env, _Loop())

    def _tick(self, loop: _Loop) -> None:
        ready, loop.ready = loop.ready, []
        self._tick_began_ns += self.tick_ns
        for event in ready:
            callback, event.callback = event.callback, None
            if callback is not None:
                callback()
        loop.busy_until_ns = self.now_ns + self.tick_ns

    def transmit(self, source: SimEnv, peer: NodeId, message: bytes) -> None:
        loop = self._loop_of(source)
        if not loop.unsent:
            source.post(partial(self._send_frames, source, loop))
        loop.unsent.setdefault(peer, []).append(message)

    def _send_frames(self, source: SimEnv, loop: _Loop) -> None:
        unsent, loop.unsent = loop.unsent, {}
        clock = source.node.frame_clock()
        for peer, messages in unsent.items():
            self._frames += 1
            link, receiver = (source.node_id, peer), self._envs[peer]
            at_ns = max(self.now_ns + self.tick_ns + LATENCY_NS, self._arrivals.get(link, 0))
            self._arrivals[link] = at_ns
            receive = partial(self._receive_frame, receiver, source.node_id, messages, clock)
            self.schedule(at_ns - self.now_ns, receive, receiver)

    def _receive_frame(
        self, env: SimEnv, peer: NodeId, messages: list[bytes], clock: Any
    ) -> None:
        self._frames += 1
        if peer in env.known and env.node.merge_clock(clock):
            self.delivered += len(messages)
            for message in messages:
                env.node.receive(peer, message)


class _Ring(SimulatedRing):
    def __init__(self, world: World, nodes: int, view: RingView | None) -> None:
        copies = min(nodes, 3)
        super().__init__(world, nodes, replication=copies, vnodes=VNODES_PER_NODE, view=view)
        # For some settings a simulated ring has defaults of its own: take those of a real node.
        settings = self.machines[0].settings
        for field in fields(settings):
            if field.name in vars(self):
                setattr(self, field.name, getattr(settings, field.name))

    def _sync(self, index: int, complete: Callback) -> None:
        self.syncs += 1
        self.world.schedule(SYNC_NS, complete, self.machines[index].env)


class Clients:
    """Clients that are spread over the nodes of a new ring with the default settings."""

    redis_groups: Literal["one", "many"] = "one"

    def __init__(
        self, nodes: int, view: RingView | None = None, clients: int = CLIENTS
    ) -> None:
        self.lines = Lines()
        self._clients = clients
        self._world = LoopWorld(self.lines)
        self._ring = _Ring(self._world, nodes, view)
        self._ring.redis_groups = self.redis_groups
        self._ring.start_all()
        self._world.run(SETTLE_MS)
        self._doors, self._sdk = DoorCalls(), Sdk(self._ring)
        self._sdk.succeed("CreateTable", TABLE)
        self._world.run(SETTLE_MS - self._world.now_ns // MS % 1000)
        self._numbers = count()
        self._unsent = self._unanswered = 0

    def measure(self, load: Load, *, by_function: bool = False) -> dict[str, float]:
        """Return what one request of a load costs, over all nodes."""
        self._run(load.after or load.request, load.requests if load.after else CLIENTS)
        if load.after:
            self._numbers = count()
        work = partial(self._run, load.request, load.requests)
        return self._count(work, load.requests, by_function=by_function)

    def _count(
        self, work: Callable[[], object], per: float, *, by_function: bool
    ) -> dict[str, float]:
        before = self._used()
        with self.lines.counting(by_function=by_function):
            work()
        return {
            name: round((used - before[name]) / per, 3) for name, used in self._used().items()
        }

    def _used(self) -> dict[str, int]:
        nodes = [machine.node for machine in self._ring.machines if machine.node]
        return {
            "lines": self.lines.total,
            "messages": self._world.delivered,
            "entries": sum(node.groups.counters.entries for node in nodes),
            "fsyncs": self._ring.syncs,
        }

    def _run(self, request: str, requests: int) -> None:
        self._start_clients(request, requests)
        self._await_replies()

    def _start_clients(self, request: str, requests: int) -> None:
        self._unsent = self._unanswered = requests
        for number in range(self._clients):
            self._start_client(request, self._ring.machines[number % len(self._ring.machines)])

    def _await_replies(self) -> None:
        if not self._world.run(WAIT_MS, lambda: not self._unanswered):
            raise TimeoutError(f"{self._unanswered} requests were not answered")
        self._world.run(AFTERWARDS_MS)

    def _start_client(self, request: str, machine: Machine) -> None:
        def send_next() -> None:
            if self._unsent:
                self._unsent -= 1
                send()

        def answered() -> None:
            self._unanswered -= 1
            self._world.schedule(self._world.tick_ns + 2 * LATENCY_NS, send_next, machine.env)

        send = self._connect(request, machine, answered)
        self._world.schedule(1, send_next, machine.env)

    def _connect(self, request: str, machine: Machine, answered: Callback) -> Callback:
        connect = self._dynamodb if "Item" in request else self._redis
        return connect(request, machine, answered)

    def _redis(self, request: str, machine: Machine, answered: Callback) -> Callback:
        """Connect, and return what sends one request. Every reply must be the expected one."""
        expected = {
            "SET": b"+OK\r\n",
            "GET": b"$100\r\n%b\r\n" % VALUE,
            "pipeline": b"+OK\r\n" * 20,
            "MULTI": b"+OK\r\n" + b"+QUEUED\r\n" * 20 + b"*20\r\n" + b"+OK\r\n" * 20,
        }[request]
        received = bytearray()

        def receive(reply: bytes) -> None:
            received.extend(reply)
            if not expected.startswith(received):
                raise RuntimeError(f"{request} was answered {bytes(received)!r}")
            if received == expected:
                received.clear()
                answered()

        def send() -> None:
            keys = [self._key(machine) for _ in range(1 if request in ("SET", "GET") else 20)]
            commands = [[b"SET", key.encode(), VALUE] for key in keys]
            if request == "GET":
                commands = [[b"GET", key.encode()] for key in keys]
            elif request == "MULTI":
                commands = [[b"MULTI"], *commands, [b"EXEC"]]
            session.receive(b"".join(map(_command, commands)))

        session = self._doors.connect(machine, receive)
        return send

    def _dynamodb(self, request: str, machine: Machine, answered: Callback) -> Callback:
        """Return what sends one request to the service behind HTTP, JSON and signatures."""
        services, caller, _ = self._sdk.door_of(machine)
        env = machine.env
        assert env is not None

        def put() -> dict[str, Any]:
            item = {"k": {"S": self._key(machine)}, "v": {"S": VALUE.decode()}}
            return {"TableName": "items", "Item": item}

        async def call() -> None:
            if request == "PutItem":
                body = put()
            elif request == "GetItem":
                body = {"TableName": "items", "Key": {"k": {"S": self._key(machine)}}}
                body["ConsistentRead"] = True
            else:
                puts = [{"Put": put()}, {"Put": put()}]
                body = {"TransactItems": puts, "ClientRequestToken": self._key(machine)}
            response = await services[request].handle(request, body, caller)
            if request == "GetItem" and "Item" not in response:
                raise RuntimeError(f"GetItem found no item for {body['Key']}")
            answered()

        def send() -> None:
            Flow(env, call)

        return send

    def _key(self, _: Machine) -> str:
        return f"key:{next(self._numbers):010}"


def _command(words: list[bytes]) -> bytes:
    """Encode a command here, since `anel`'s own encoder would be counted."""
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(w), w) for w in words)


def print_functions(lines: Lines, requests: float) -> None:
    for code, executed in Counter(lines.by_function).most_common():
        if executed >= requests / 2:
            file = Path(code.co_filename).relative_to(_SOURCES)
            print(f"{executed / requests:9.1f}  {file}  {code.co_qualname}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.counting", description="Count work.")
    parser.add_argument("loads", nargs="*", metavar="LOAD", help=f"of: {'; '.join(LOADS)}")
    parser.add_argument("--functions", action="store_true", help="list the lines by function")
    options = parser.parse_args()
    for name in options.loads or LOADS:
        if name not in LOADS:
            parser.error(f"unknown load {name!r}: use one of {'; '.join(LOADS)}")
        with uncollected():  # The collector would end flows at a time of its own.
            clients = Clients(LOADS[name].nodes)
            counts = clients.measure(LOADS[name], by_function=options.functions)
        print(json.dumps({"load": name, **counts}), flush=True)
        print_functions(clients.lines, LOADS[name].requests)


if __name__ == "__main__":
    main()
