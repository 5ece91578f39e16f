"""The imagined loop and its connections keep asyncio's promises, and TCP's."""

import asyncio
from collections.abc import Callable, Iterator

import pytest

from anel.errors import ConfigurationError
from tests.kit.streams.connection import GIVE_UP_MS, Chunk, Endpoint
from tests.kit.streams.faults import Fates, StreamWeather
from tests.kit.streams.loop import MS, StreamLoop
from tests.kit.streams.machine import SimulatedMachine
from tests.kit.streams.network import Network, Port

SERVER, CLIENT = "10.0.0.1", "10.0.0.2"
ADDRESS = (SERVER, 7)
ROUGH = StreamWeather(split=0.5, late=0.1, window_bytes=5_000)


class Ear(asyncio.Protocol):
    """Remembers what it is told."""

    def __init__(self) -> None:
        self.end: Endpoint
        self.heard = bytearray()
        self.pieces = 0
        self.told: list[str] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, Endpoint)
        self.end = transport

    def data_received(self, data: bytes) -> None:
        self.heard += data
        self.pieces += 1

    def eof_received(self) -> None:
        self.told.append("end")

    def connection_lost(self, exc: Exception | None) -> None:
        self.told.append("lost" if exc is None else type(exc).__name__)

    def pause_writing(self) -> None:
        self.told.append("wait")

    def resume_writing(self) -> None:
        self.told.append("go on")


class World:
    """A server that accepts, and a client."""

    def __init__(self, seed: int = 1) -> None:
        self.loop = StreamLoop()
        self.network = Network(self.loop, seed)
        self.accepted: list[Ear] = []
        self.port: Port = self.network.bind("test", ADDRESS)

    def serve(self) -> None:
        self.port.accept_with(self._accept)

    def _accept(self) -> Ear:
        self.accepted.append(Ear())
        return self.accepted[-1]

    def connect(self) -> Ear:
        ear = Ear()
        self.loop.run_until_complete(self.network.connect(CLIENT, ADDRESS, lambda: ear))
        return ear

    def pair(self) -> tuple[Ear, Ear]:
        self.serve()
        near = self.connect()
        return near, self.accepted[-1]

    def pass_ms(self, ms: float) -> None:
        self.loop.run(ms)


@pytest.fixture
def world() -> Iterator[World]:
    world = World()
    yield world
    world.loop.close()
    assert world.loop.faults == []
    assert world.network.complaints == []


def test_time_jumps_and_callbacks_run_in_order() -> None:
    loop = StreamLoop()
    ran: list[object] = []

    async def scenario() -> str:
        loop.call_later(2, ran.append, "later")
        loop.call_later(1, ran.append, "sooner").cancel()
        loop.call_soon(ran.append, "soon")
        loop.at(loop.now_ns + 5, lambda: ran.append("five"))
        await asyncio.sleep(3_600)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1):
                await asyncio.Event().wait()
        return "told"

    assert loop.run_until_complete(scenario()) == "told"
    assert ran == ["soon", "five", "later"]
    assert loop.now_ns == 3_601_000 * MS
    loop.close()


def test_time_stops_where_it_was_told_to() -> None:
    loop = StreamLoop()
    assert loop.run(10)
    assert loop.now_ns == 10 * MS
    loop.call_later(0.005, lambda: None)
    assert loop.run(100, lambda: loop.now_ns >= 15 * MS)
    assert loop.now_ns == 15 * MS
    assert not loop.run(1, lambda: False)
    loop.close()


def test_a_wait_that_nothing_can_end_is_an_error_and_not_for_ever() -> None:
    loop = StreamLoop()
    future = loop.create_future()
    with pytest.raises(RuntimeError, match="never happen"):
        loop.run_until_complete(future)
    loop.close()


def test_what_callbacks_raise_is_kept_for_the_judge() -> None:
    loop = StreamLoop()

    def broken() -> None:
        raise ValueError

    loop.call_soon(broken)
    loop.at(1, lambda: 1 / 0)
    loop.run(1)
    assert "ValueError" in loop.faults[0]
    assert "ZeroDivisionError" in loop.faults[1]
    with pytest.raises(NotImplementedError):
        loop.call_soon_threadsafe(print)
    loop.close()


@pytest.mark.parametrize("seed", range(20))
def test_bytes_arrive_once_in_order_in_other_pieces(seed: int) -> None:
    world = World(seed)
    near, far = world.pair()
    world.network.weather = ROUGH
    sent = b"".join(number.to_bytes(4, "big") for number in range(10_000))
    for at in range(0, len(sent), 1_000):
        near.end.write(sent[at : at + 1_000])
    far.end.write(b"answer")
    world.pass_ms(60_000)
    assert bytes(far.heard) == sent
    assert bytes(near.heard) == b"answer"
    assert far.pieces > len(sent) / ROUGH.window_bytes
    assert world.network.complaints == []
    world.loop.close()


def test_a_chunk_delivered_twice_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    take: Callable[[Endpoint, Chunk], None] = Endpoint.take

    def twice(end: Endpoint, chunk: Chunk) -> None:
        take(end, chunk)
        take(end, chunk)

    monkeypatch.setattr(Endpoint, "take", twice)
    world = World()
    near, _ = world.pair()
    near.end.write(b"once")
    world.pass_ms(10)
    assert any("out of order" in complaint for complaint in world.network.complaints)
    world.loop.close()


def test_a_reader_that_stops_stops_its_writer(world: World) -> None:
    near, far = world.pair()
    world.network.weather = StreamWeather(window_bytes=1_000)
    near.end.set_write_buffer_limits(3_000)
    far.end.pause_reading()
    for _ in range(5):
        near.end.write(b"x" * 1_000)
        world.pass_ms(10)
    assert near.told == ["wait"]
    assert (near.end.get_write_buffer_size(), len(far.heard)) == (4_000, 0)
    far.end.resume_reading()
    world.pass_ms(100)
    assert near.told == ["wait", "go on"]
    assert len(far.heard) == 5_000


def test_nobody_listens_so_it_is_refused(world: World) -> None:
    with pytest.raises(ConnectionRefusedError):
        world.connect()
    with pytest.raises(ConfigurationError, match="taken"):
        world.network.bind("test", ADDRESS)
    world.port.close()
    world.network.bind("test", ADDRESS).close()


def test_who_comes_before_anybody_accepts_waits(world: World) -> None:
    world.port.listen()
    near = world.connect()
    near.end.write(b"early")
    world.pass_ms(10)
    world.serve()
    world.pass_ms(10)
    assert world.accepted[0].heard == b"early"


def test_what_waits_still_leaves_after_a_close(world: World) -> None:
    near, far = world.pair()
    world.network.weather = StreamWeather(window_bytes=100)
    near.end.write(b"x" * 1_000)
    near.end.close()
    near.end.write(b"too late")
    world.pass_ms(100)
    assert (len(far.heard), far.told, near.told) == (1_000, ["end", "lost"], ["lost"])


def test_an_aborted_connection_ends_at_both_ends() -> None:
    endings = set()
    for seed in range(20):
        world = World(seed)
        near, far = world.pair()
        far.end.write(b"under way")
        near.end.abort()
        world.pass_ms(10)
        assert near.told == ["lost"]
        endings.add(far.told[-1])
        world.loop.close()
    assert endings == {"lost", "ConnectionResetError"}


def test_a_broken_connection_is_reset_at_both_ends_and_nothing_skips_a_gap(
    world: World,
) -> None:
    near, far = world.pair()
    near.end.write(b"under way")
    near.end.break_()
    near.end.write(b"behind the gap")
    world.pass_ms(10)
    assert near.told == far.told == ["ConnectionResetError"]
    assert far.heard == b""


def test_a_cut_one_way_holds_bytes_back_until_it_is_mended(world: World) -> None:
    near, far = world.pair()
    world.network.cut(CLIENT, SERVER)
    near.end.write(b"one")
    far.end.write(b"other")
    world.pass_ms(1_000)
    assert (bytes(far.heard), bytes(near.heard)) == (b"", b"other")
    near.end.write(b" two")
    world.network.heal()
    world.pass_ms(1_000)
    assert bytes(far.heard) == b"one two"


def test_acknowledgements_do_not_cross_a_cut(world: World) -> None:
    near, far = world.pair()
    world.network.weather = StreamWeather(window_bytes=100)
    world.network.cut(SERVER, CLIENT)
    near.end.write(b"x" * 300)
    world.pass_ms(1_000)
    assert len(far.heard) == 100
    world.network.heal()
    world.pass_ms(1_000)
    assert len(far.heard) == 300


def test_who_gets_no_answer_for_long_gives_up_and_the_other_end_is_half_open(
    world: World,
) -> None:
    near, far = world.pair()
    world.network.cut(CLIENT, SERVER)
    near.end.write(b"lost")
    world.pass_ms(GIVE_UP_MS + 100)
    assert (near.told, far.told) == (["TimeoutError"], [])
    far.end.write(b"are you there?")
    world.network.heal()
    world.pass_ms(1_000)
    assert far.told == ["ConnectionResetError"]


def test_a_machine_without_power_tells_nobody(world: World) -> None:
    near, far = world.pair()
    world.network.power_off(SERVER)
    far.end.abort()
    world.port.close()
    world.pass_ms(1_000)
    assert near.told == []
    near.end.write(b"hello?")
    world.pass_ms(1_000)
    assert near.told == []
    world.network.power_on(SERVER)
    world.pass_ms(1_000)
    assert near.told == ["ConnectionResetError"]


def test_a_connect_waits_for_a_cut_link_and_its_caller_may_give_up(world: World) -> None:
    world.serve()
    world.network.cut(SERVER, CLIENT)

    async def impatient() -> None:
        async with asyncio.timeout(0.5):
            await world.network.connect(CLIENT, ADDRESS, Ear)

    with pytest.raises(TimeoutError):
        world.loop.run_until_complete(impatient())
    world.network.heal()
    world.pass_ms(5_000)
    assert world.accepted[0].told, "its end hears that nobody is there"


def test_fates_depend_on_the_link_and_on_nothing_else() -> None:
    one = [Fates(7, "a", "b", 1).next() for _ in range(2)]
    assert one[0] == one[1]
    others = [Fates(8, "a", "b", 1), Fates(7, "b", "a", 1), Fates(7, "a", "b", 2)]
    assert all(other.next() != one[0] for other in others)


def test_a_machine_draws_and_syncs_by_its_seed_and_its_clock_may_be_off(world: World) -> None:
    machine = SimulatedMachine(world.network, SERVER)
    same = SimulatedMachine(world.network, SERVER)
    other = SimulatedMachine(world.network, CLIENT)
    assert machine.draw(8) == same.draw(8) != other.draw(8)
    machine.skew_us = 5
    assert machine.wall_ns() - other.wall_ns() == 5_000
    ended: list[int] = []
    machine.disk.sync(lambda: ended.append(machine.now_ns()))
    world.pass_ms(5)
    assert 0 < ended[0] <= 4 * MS
