"""One seeded run of whole node processes: clients over TCP, a storm, a liveness phase, a judgement.

The storm breaks, delays, cuts up and half-opens connections, kills processes, takes machines'
power, isolates nodes one way or both, and has clients that do not read. In the liveness phase
everything must heal, and every question must be answered. What clients saw is judged by
`history.HistoryChecker`: SET and INSERT, GET and SELECT alike are at QUORUM.
"""

import gc
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from anel.simulation.checkers.history import NEVER, History, HistoryChecker
from anel.simulation.world import EPOCH_US
from tests.kit.streams.client import StreamClient
from tests.kit.streams.faults import NO_STREAM_FAULTS, StreamWeather
from tests.kit.streams.loop import MS
from tests.kit.streams.ring import StreamRing, throttled
from tests.kit.streams.speech import CREATE, CqlSpeech, RespSpeech

LIVENESS_MS_MAX = 120_000
SETTLE_MS = 500
ANSWER_MS_MAX = 15_000
LOOK_NS = 250 * MS
SOON_MS = 25.0
SLOW_MS_MAX = 400.0
BURST = 12  # Questions that a client asks at once before it stops reading.


@dataclass(frozen=True, slots=True)
class StreamOptions:
    """What one run is made of. Chances are per operation."""

    nodes: int
    clients: int  # Of each protocol.
    keys: int  # Of each protocol.
    operations: int
    step_ms_max: int  # From one operation to the next; long ones let detectors have their turn.
    weather: StreamWeather
    kill: float
    power: float
    restart: float
    cut: float
    down_max: int
    disconnect: float
    burst: float
    value_bytes_max: int
    skew_ms: int
    sync_ms: int


@dataclass(slots=True)
class StreamVerdict:
    """How a run ended. `complaints` is empty when every promise was kept."""

    seed: int
    options: StreamOptions
    complaints: list[str]
    digest: int
    acknowledged: int
    reads: int
    failed: int
    killed: int
    bytes_delivered: int
    healed_ms: float

    def __str__(self) -> str:
        """Write the verdict and what the run was made of."""
        head = "good" if not self.complaints else "BAD"
        lines = [
            (
                f"streams seed {self.seed}: {head}, digest {self.digest:08x}, "
                f"{self.acknowledged} writes acknowledged, {self.reads} reads, "
                f"{self.failed} failed, {self.killed} nodes killed, "
                f"{self.bytes_delivered} bytes, healed in {self.healed_ms:.0f} ms"
            ),
            f"  {self.options}",
            *(f"  {complaint}" for complaint in self.complaints),
        ]
        return "\n".join(lines)


def draw_stream_options(seed: int) -> StreamOptions:
    """Choose what a run is made of from its seed."""
    random = Random(seed ^ 0x57E4)
    weather = StreamWeather(
        delay_us_max=random.choice((300, 2_000, 10_000)),
        split=random.choice((0.0, 0.1, 0.5)),
        late=random.choice((0.0, 0.01, 0.05)),
        late_ms_max=random.choice((50, 400, 2_000)),
        reset=random.choice((0.0, 0.001, 0.01)),
        refuse=random.choice((0.0, 0.1)),
        lost=random.choice((0.0, 0.05)),
        window_bytes=random.choice((4_096, 16_384, 65_536)),
    )
    return StreamOptions(
        nodes=5,
        clients=random.choice((2, 4)),
        keys=random.choice((3, 8, 20)),
        operations=random.choice((150, 250)),
        step_ms_max=random.choice((25, 25, 25, 200)),
        weather=weather,
        kill=random.choice((0.0, 0.01, 0.03)),
        power=random.choice((0.0, 0.01)),
        restart=random.choice((0.03, 0.1)),
        cut=random.choice((0.0, 0.02, 0.05)),
        down_max=random.choice((1, 2, 5)),
        disconnect=random.choice((0.0, 0.02)),
        burst=random.choice((0.0, 0.05)),
        value_bytes_max=random.choice((10, 3_000, 60_000)),
        skew_ms=random.choice((0, 0, 5, 300)),
        sync_ms=random.choice((4, 40)),
    )


class StreamStorm:
    """One run.

    Args:
        seed: Decides everything.
        options: Instead of those the seed draws.
    """

    def __init__(self, seed: int, *, options: StreamOptions | None = None) -> None:
        self.seed = seed
        self.options = options or draw_stream_options(seed)
        self.ring = StreamRing(seed, self.options.nodes)
        self.history = History()
        self.killed = 0
        self._random = Random(seed ^ 0x0CEA)
        self._down: list[int] = []
        self._values = 0
        self._complaints: list[str] = []
        self._is_storm = True
        network, count = self.ring.network, self.options.clients
        self._doors: dict[StreamClient, str] = {}
        for number in range(count):
            for door, speech in (("resp", RespSpeech), ("cql", CqlSpeech)):
                host = f"10.9.{number}.{1 if door == 'resp' else 2}"
                client = StreamClient(network, host, speech, self.history)
                self._doors[client] = door

    def run(self) -> StreamVerdict:
        """Play the storm, then the liveness phase, and judge."""
        has_collector = gc.isenabled()
        gc.disable()  # Else finalisers run whenever the collector happens to find something.
        try:
            self._begin()
            self.ring.network.weather = self.options.weather
            for _ in range(self.options.operations):
                self._operate()
                self._trouble()
                self.ring.loop.run(self._random.random() * self.options.step_ms_max)
            healed_ms = self._play_liveness_phase()
            return self._judge(healed_ms)
        finally:
            self.ring.close()
            if has_collector:
                gc.enable()

    def _begin(self) -> None:
        ring = self.ring
        for machine in ring.machines:
            self._set_clock(machine.host)
            machine.disk.sync_us_max = self.options.sync_ms * 1000
        ring.start_all()
        create_table(ring)
        self._connect_all()

    def _connect_all(self) -> None:
        """Connect every client, each to a node of its choice."""
        for client, door in self._doors.items():
            self._connect(client, door)
        ready = self.ring.loop.run(
            ANSWER_MS_MAX, lambda: all(client.is_ready for client in self._doors)
        )
        if not ready:
            self._complaints.append("a client could not connect in good weather")

    def _connect(self, client: StreamClient, door: str) -> None:
        index = self._random.randrange(self.options.nodes)
        client.connect(self.ring.address(index, door))

    # The storm.

    def _operate(self) -> None:
        options, random = self.options, self._random
        client = random.choice(list(self._doors))
        client.time_out()
        if not client.is_ready:
            self._connect(client, self._doors[client])
            return
        if random.random() < options.burst:
            self._burst(client)
        elif random.random() < 0.55:
            self._write(client)
        else:
            client.read(self._key(client))
        if random.random() < options.disconnect:
            client.disconnect()

    def _key(self, client: StreamClient) -> bytes:
        return b"%b%d" % (
            self._doors[client].encode(),
            self._random.randrange(self.options.keys),
        )

    def _write(self, client: StreamClient) -> None:
        key = self._key(client)
        self._values += 1
        size = self._random.randrange(self.options.value_bytes_max)
        client.write(key, b"%b=%d." % (key, self._values) + b"x" * size)

    def _burst(self, client: StreamClient) -> None:
        """Ask for much and do not read it for a while."""
        client.read_on(reads=False)
        for _ in range(BURST):
            client.read(self._key(client))
        delay_ns = int(self._random.random() * SLOW_MS_MAX * MS)
        loop = self.ring.loop
        loop.at(loop.now_ns + delay_ns, lambda: client.read_on(reads=True))

    def _trouble(self) -> None:
        options, random, ring = self.options, self._random, self.ring
        if self._down and random.random() < options.restart:
            self._start(random.choice(self._down))
        for chance, end in ((options.kill, ring.kill), (options.power, ring.power_off)):
            victim = random.randrange(options.nodes)
            if random.random() < chance and len(self._down) < options.down_max:
                self._soon(lambda end=end, victim=victim: self._end(end, victim))  # type: ignore[misc]
        if random.random() < options.cut:
            self._cut()
        if random.random() < options.cut:
            ring.network.heal()

    def _soon(self, trouble: Callable[[], None]) -> None:
        """Let trouble strike in the middle of things."""

        def strike() -> None:
            if self._is_storm:
                trouble()

        loop = self.ring.loop
        loop.at(loop.now_ns + int(self._random.random() * SOON_MS * MS), strike)

    def _end(self, end: Callable[[int], None], victim: int) -> None:
        if victim not in self._down:
            self._down.append(victim)
            self.killed += 1
            end(victim)

    def _start(self, index: int) -> None:
        self._down.remove(index)
        self._set_clock(self.ring.machines[index].host)
        self.ring.start(index)

    def _set_clock(self, host: str) -> None:
        skew_us = self.options.skew_ms * 500
        machine = next(each for each in self.ring.machines if each.host == host)
        machine.skew_us = self._random.randint(-skew_us, skew_us)

    def _cut(self) -> None:
        """Isolate a node from all others, or from one; both ways, or one way."""
        hosts = [machine.host for machine in self.ring.machines]
        one = self._random.choice(hosts)
        others = [host for host in hosts if host != one]
        if self._random.random() < 0.5:
            others = [self._random.choice(others)]
        way = self._random.random()
        for other in others:
            if way < 0.75:
                self.ring.network.cut(one, other)
            if way > 0.25:
                self.ring.network.cut(other, one)

    # The liveness phase.

    def _play_liveness_phase(self) -> float:
        ring, loop = self.ring, self.ring.loop
        self._is_storm = False
        ring.network.heal()
        ring.network.weather = NO_STREAM_FAULTS
        for machine in ring.machines:
            machine.skew_us = 0
        for index in list(self._down):
            self._start(index)
        began = loop.now_ns
        loop.run(SETTLE_MS)
        loop.run(LIVENESS_MS_MAX, throttled(loop, ring.is_healed, LOOK_NS))
        return (loop.now_ns - began) / MS

    def _judge(self, healed_ms: float) -> StreamVerdict:
        ring, history = self.ring, self.history
        complaints = self._complaints
        if not ring.is_healed():
            complaints.append(f"not healed: {len(ring.living())} nodes serve")
        else:
            self._connect_afresh()
            held = self._read_everything()
            checker = HistoryChecker(history)
            now_ms = (EPOCH_US + ring.loop.now_ns // 1000) // 1000
            complaints += checker.reads() + checker.final(held, now_ms)
        for client in self._doors:
            complaints += client.complaints
        complaints += ring.complaints()
        network = ring.network
        return StreamVerdict(
            seed=self.seed,
            options=self.options,
            complaints=complaints,
            digest=network.digest,
            acknowledged=history.acknowledged(),
            reads=len(history.reads),
            failed=history.unavailable + history.timeouts,
            killed=self.killed,
            bytes_delivered=network.bytes_delivered,
            healed_ms=healed_ms,
        )

    def _connect_afresh(self) -> None:
        """Connections of the storm may be half open, and no client could know."""
        clients = self._doors
        self.ring.loop.run(ANSWER_MS_MAX, lambda: not any(c.is_connecting for c in clients))
        for client in clients:
            client.disconnect()
        self.ring.loop.run(SETTLE_MS)
        self._connect_all()

    def _read_everything(self) -> dict[bytes, bytes | None]:
        """Read every key through every node in turn; all must answer, and agree."""
        held: dict[bytes, bytes | None] = {}
        for client, door in self._doors.items():
            for index in range(self.options.nodes):
                client.disconnect()
                self.ring.loop.run(SETTLE_MS)
                client.connect(self.ring.address(index, door))
                self.ring.loop.run(ANSWER_MS_MAX, lambda client=client: client.is_ready)  # type: ignore[misc]
                for key, value in self._read_all(client, door).items():
                    if held.get(key, value) != value and not self._may_appear(key, value):
                        self._complaints.append(f"key {key!r}: nodes read different values")
                    held[key] = value
        return held

    def _may_appear(self, key: bytes, value: bytes | None) -> bool:
        """Return whether a value is of a write with an unknown outcome: a round may finish it."""
        return any(
            write.key == key and write.value == value and write.ended == NEVER
            for write in self.history.writes
            if not write.refused
        )

    def _read_all(self, client: StreamClient, door: str) -> dict[bytes, bytes | None]:
        """Read every key in one burst, so that answers pile up."""
        if not client.is_ready:
            self._complaints.append(f"client {client.host} could not connect in good weather")
            return {}
        first = len(self.history.reads)
        keys = [b"%b%d" % (door.encode(), number) for number in range(self.options.keys)]
        client.read_on(reads=False)
        for key in keys:
            client.read(key)
        self.ring.loop.run(SLOW_MS_MAX)
        client.read_on(reads=True)
        self.ring.loop.run(ANSWER_MS_MAX, lambda: client.under_way == 0)
        reads = self.history.reads[first:]
        if len(reads) != len(keys):
            self._complaints.append(
                f"client {client.host} asked for {len(keys)} keys in good weather and got "
                f"{len(reads)} of them"
            )
        return {read.key: read.value for read in reads}


def create_table(ring: StreamRing) -> None:
    """Create the table of the CQL clients."""
    client = StreamClient(ring.network, "10.8.0.1", CqlSpeech, History())
    client.connect(ring.address(0, "cql"))
    run = ring.loop.run
    assert run(ANSWER_MS_MAX, lambda: client.is_greeted)
    for text in CREATE:
        asked = client.change_schema(text)
        assert run(ANSWER_MS_MAX, lambda asked=asked: asked.acknowledged)  # type: ignore[misc]
    client.disconnect()
    assert not client.complaints, client.complaints


def play_streams(seed: int, *, options: StreamOptions | None = None) -> StreamVerdict:
    """Play one seed."""
    return StreamStorm(seed, options=options).run()
