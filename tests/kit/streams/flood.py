"""One seeded flood of a ring whose work takes time: the ring must slow down, and go on serving.

Many connections keep far more writes in flight than the ring finishes within its timeouts, while
a quiet client of each protocol writes and reads now and then. In one run of four a node is killed
and started meanwhile. Otherwise no answer may be in doubt, and no leader may be lost.
"""

import gc
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from anel.env import NodeId
from anel.runtime.net.transport import Transport
from anel.simulation.checkers.history import History, HistoryChecker
from tests.kit.streams.client import StreamClient
from tests.kit.streams.loop import MS
from tests.kit.streams.processor import Processor
from tests.kit.streams.ring import StreamRing, throttled
from tests.kit.streams.speech import CqlSpeech, RespSpeech
from tests.kit.streams.storm import LIVENESS_MS_MAX, LOOK_NS, create_table

SPEECHES = {"resp": RespSpeech, "cql": CqlSpeech}
NODES = 3
CALLBACK_NS = 30_000
STEP_MS = 50
FLOOD_STEPS = 50
QUIET_EVERY_STEPS = 4
QUIET_MS_MAX = 5_000
SETTLE_MS = 1_500  # New leaders hand their groups to the first members meanwhile.
WARM_UP_KEYS = 24  # Enough for every group to elect its leader.


@dataclass(frozen=True, slots=True)
class FloodOptions:
    """What one run is made of."""

    doors: tuple[str, ...]
    nodes: int  # How many are flooded.
    connections: int
    depth: int
    keys: int
    byte_ns: int
    sync_ms: int
    kills: bool


def draw_flood_options(seed: int) -> FloodOptions:
    random = Random(f"flood {seed}")
    connections, depth = random.choice(((24, 200), (72, 64), (240, 16)))
    return FloodOptions(
        doors=random.choice((("resp",), ("cql",), ("resp", "cql"))),
        nodes=random.choice((1, NODES)),
        connections=connections,
        depth=depth,
        keys=random.choice((50, 5_000)),
        byte_ns=random.choice((4_000, 6_000)),
        sync_ms=random.choice((4, 40)),
        kills=seed % 4 == 3,
    )


def _charged_links(processors: dict[str, Processor], host: str) -> type[Transport]:
    class ChargedTransport(Transport):
        def send(self, peer: NodeId, message: bytes) -> bool:
            if host in processors:
                processors[host].charge_message(message)
            return super().send(peer, message)

    return ChargedTransport


class FloodStorm:
    """One run; `run` returns the promises that were broken.

    Attributes:
        flood, quiet: What the two kinds of client saw.
    """

    def __init__(self, seed: int) -> None:
        self.options = draw_flood_options(seed)
        self.ring = StreamRing(seed, NODES)
        for server, machine in zip(self.ring.servers, self.ring.machines, strict=True):
            server.links = _charged_links(self.ring.network.processors, machine.host)
        self.flood, self.quiet = History(), History()
        self._random = Random(seed)
        self._clients: list[StreamClient] = []

    def run(self) -> list[str]:
        gc.disable()  # As in `StreamStorm`.
        try:
            return self._play()
        finally:
            self.ring.close()
            gc.enable()

    def _play(self) -> list[str]:
        ring, options = self.ring, self.options
        ring.start_all()
        create_table(ring)
        quiet = {door: self._client(door, 0, self.quiet) for door in SPEECHES}
        flooding = [
            self._client(self._random.choice(options.doors), number % options.nodes, self.flood)
            for number in range(options.connections)
        ]
        ring.loop.run(LIVENESS_MS_MAX, lambda: all(each.is_ready for each in self._clients))
        for _ in range(WARM_UP_KEYS):
            self._write(quiet["resp"], b"warm%d" % len(self.quiet.writes), self.quiet)
        ring.loop.run(SETTLE_MS)
        elections = self._elections()
        for machine in ring.machines:
            machine.disk.sync_us_max = options.sync_ms * 1000
            ring.network.processors[machine.host] = Processor(
                ring.loop, CALLBACK_NS, options.byte_ns
            )
        self._blow(flooding, quiet)
        complaints = [] if self._drain() else ["some requests were never answered"]
        if not options.kills:
            complaints += self._judge_service(self._elections() - elections)
        ring.network.processors.clear()
        if not self._run_until(ring.is_healed):
            complaints.append("the ring did not heal")
        complaints += HistoryChecker(self.quiet).reads() + ring.complaints()
        return complaints + [line for each in self._clients for line in each.complaints]

    def _client(self, door: str, node: int, history: History) -> StreamClient:
        host = f"10.9.0.{len(self._clients) + 1}"
        client = StreamClient(self.ring.network, host, SPEECHES[door], history)
        client.connect(self.ring.address(node, door))
        self._clients.append(client)
        return client

    def _blow(self, flooding: list[StreamClient], quiet: dict[str, StreamClient]) -> None:
        options, random = self.options, self._random
        killed_at = random.randrange(FLOOD_STEPS // 2)
        for step in range(FLOOD_STEPS):
            for client in flooding:
                while client.is_ready and client.under_way < options.depth:
                    self._write(client, b"flood%d" % random.randrange(options.keys), self.flood)
            for door, client in quiet.items():
                if step % QUIET_EVERY_STEPS == 0 and not client.under_way:
                    if random.random() < 0.5:
                        self._write(client, door.encode(), self.quiet)
                    else:
                        client.read(door.encode())
            if options.kills and step == killed_at:
                self.ring.kill(NODES - 1)
            if options.kills and step == killed_at + FLOOD_STEPS // 3:
                self.ring.start(NODES - 1)
            self.ring.loop.run(STEP_MS)

    def _write(self, client: StreamClient, key: bytes, history: History) -> None:
        client.write(key, b"%b=%d." % (key, len(history.writes)))

    def _drain(self) -> bool:
        def is_drained() -> bool:
            return not any(each.under_way for each in self._clients)

        return self._run_until(is_drained)

    def _run_until(self, holds: Callable[[], bool]) -> bool:
        self.ring.loop.run(LIVENESS_MS_MAX, throttled(self.ring.loop, holds, LOOK_NS))
        return holds()

    def _elections(self) -> int:
        return sum(node.groups.counters.elections for node in self.ring.nodes())

    def _judge_service(self, elections: int) -> list[str]:
        flood, quiet = self.flood, self.quiet
        slowest_ns = max(each.ended - each.began for each in (*quiet.writes, *quiet.reads))
        broken = {
            f"{flood.timeouts} of {len(flood.writes)} writes ended in doubt": flood.timeouts,
            f"{elections} elections were held": elections,
            "a quiet client's request failed": quiet.timeouts + quiet.unavailable,
            "a quiet client waited too long": slowest_ns > QUIET_MS_MAX * MS,
        }
        return [text for text, is_broken in broken.items() if is_broken]
