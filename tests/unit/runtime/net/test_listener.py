"""The shell around sessions: one write per tick, back-pressure, bounds, draining."""

import asyncio
import socket
from collections.abc import Iterator

import pytest

from anel.doors.kit.door import OpenDoor
from anel.env import Address
from anel.errors import AnelError
from anel.pauses import PauseDetector
from anel.runtime.net import listener
from anel.runtime.net.client_quota import ClientQuota
from anel.runtime.net.listener import OUTPUT_BYTES_HIGH, Connection, Listener
from anel.runtime.net.sockets import address_of, bind
from anel.runtime.net.tls_link import Guard
from anel.security.roles import ANYONE, NOBODY
from anel.system import IS_LINUX
from anel.system.sockets import has_peer_closed
from tests.unit.runtime.world import TIMEOUT_S, until


class Echo:
    """A session that answers what it is told to."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.paused = False
        self.is_idle = True
        self.has_requests = False
        self.logged_in_as = None
        self.is_unauthenticated = False
        self.is_receiving = False
        self.is_held = False
        self.is_closed = False
        self.received = b""
        self.kept = self.late_since_ns = 0

    def receive(self, data: bytes) -> None:
        self.received += data
        for byte in data:
            self.connection.write(bytes([byte]))

    @property
    def unfinished_bytes(self) -> int:
        return self.kept

    def input_ended(self) -> None:
        pass

    def give_up(self, reason: AnelError) -> None:
        self.connection.write(b"sorry\n")
        self.connection.close()

    def pause(self) -> None:
        self.is_held = True

    def resume(self) -> None:
        self.is_held = False

    def closed(self) -> None:
        self.is_closed = True

    def was_held(self) -> bool:
        return self.is_held


OPEN: list[Door] = []  # Doors that a test left open.


class Door:
    """A listener and the sessions it made."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        connections_max: int = 4,
        *,
        idle_s_max: float = 0,
        quota: ClientQuota | None = None,
        sizes_reads: bool = False,
    ) -> None:
        self.sessions: list[Echo] = []
        self.listener = Listener(
            loop,
            "echo",
            OpenDoor(
                session=self._session,
                connections_max=connections_max,
                refusal=b"full\n",
                idle_s_max=idle_s_max,
                sizes_reads=sizes_reads,
            ),
            quota,
        )
        self.address: Address = ("", 0)
        self.callers: list[asyncio.StreamWriter] = []

    def _session(self, connection: Connection) -> Echo:
        session = Echo(connection)
        self.sessions.append(session)
        return session

    async def open(self, guard: Guard | None = None) -> None:
        OPEN.append(self)
        taken = bind("listen.echo", ("127.0.0.1", 0))
        self.address = address_of(taken)
        await self.listener.start(taken, guard)

    async def call(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection(*self.address)
        self.callers.append(writer)
        return reader, writer

    async def close(self) -> None:
        for writer in self.callers:
            writer.close()
        self.listener.abort()
        await asyncio.sleep(0.01)
        if self in OPEN:
            OPEN.remove(self)


@pytest.fixture(autouse=True)
def close_doors(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    yield  # uvloop's close would wait for ever for the connections of a test that failed.
    while OPEN:
        loop.run_until_complete(OPEN[-1].close())


@pytest.fixture
def door(loop: asyncio.AbstractEventLoop) -> Door:
    door = Door(loop)
    loop.run_until_complete(door.open())
    return door


class Away:
    """A gate that is closed until the test ends each wait."""

    is_away = True

    def __init__(self) -> None:
        self.open_until_ns = 0
        self.pauses = PauseDetector(self)
        self.waiting = []

    def uptime_ns(self) -> int:
        return 1

    now_ns = look = uptime_ns

    def postpones(self, resume) -> bool:
        self.waiting.append(resume)
        return True


def test_held_input_and_its_end_are_passed_on_in_their_order(loop, door):
    async def scenario():
        door.listener.gate = away = Away()
        reader, writer = await door.call()
        writer.write(b"one")
        await until(lambda: away.waiting)
        (session,) = door.sessions
        session.connection.data_received(b" two")  # TLS may have more, and the end too.
        assert session.connection.eof_received()
        assert session.received == b""
        for resume in tuple(away.waiting):
            resume()  # The node has paused again meanwhile.
        assert await asyncio.wait_for(reader.read(), TIMEOUT_S) == b"one two"

    loop.run_until_complete(scenario())


async def withheld(door, login, *replies):
    """Connect a client, and write each reply in a turn of its own while the node is away."""
    reader, writer = await door.call()
    await until(lambda: door.sessions)
    (session,) = door.sessions
    session.logged_in_as = login
    door.listener.gate = Away()
    for reply in replies:
        session.connection.write(reply)
        session.connection.flush()
    return reader, writer, session


@pytest.mark.parametrize("end", ["close", "half-close", "drain"])
def test_withheld_replies_leave_in_their_order_before_the_connection_ends(loop, door, end):
    async def scenario():
        door.listener.serves_half_closed = True
        reader, writer, session = await withheld(door, NOBODY, b"one", b" two")
        assert session.is_held
        session.logged_in_as = None
        session.connection.write(b" three")
        if end == "close":
            session.connection.close()
        elif end == "half-close":
            writer.write_eof()
            await until(lambda: session.connection._has_ended)
        else:
            session.connection.hang_up()
            draining = loop.create_task(door.listener.drain(TIMEOUT_S))
        assert door.listener.traffic.output_bytes == 0
        assert list(door.listener.unanswered()) == [(NOBODY, session.connection)]
        for resume in door.listener.gate.waiting:
            resume()
        assert await asyncio.wait_for(reader.read(), TIMEOUT_S) == b"one two three"
        assert end != "drain" or await draining

    loop.run_until_complete(scenario())


@pytest.mark.parametrize("login", [None, ANYONE], ids=["stranger", "anonymous"])
def test_no_reply_is_withheld_from_a_client_without_a_role(loop, door, login):
    async def scenario():
        reader, _, _ = await withheld(door, login, b"one")
        assert await asyncio.wait_for(reader.readexactly(3), TIMEOUT_S) == b"one"

    loop.run_until_complete(scenario())


def test_an_expelled_client_gets_no_withheld_reply(loop, door):
    async def scenario():
        reader, _, _ = await withheld(door, NOBODY, b"one")
        door.listener.expel(lambda _: AnelError("dropped"))
        for resume in door.listener.gate.waiting:
            resume()
        assert await asyncio.wait_for(reader.read(), TIMEOUT_S) == b""

    loop.run_until_complete(scenario())


@pytest.mark.parametrize("unread", [b"", b"x" * 1_000] if IS_LINUX else [b""], ids=len)
def test_a_close_is_seen_although_the_socket_is_not_read(loop, door, unread):
    async def scenario():
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        (session,) = door.sessions
        session.paused = True
        writer.write(b"a")
        assert await reader.readexactly(1) == b"a"
        writer.write(unread)
        await writer.drain()
        assert not session.connection.has_client_left()
        writer.close()
        await until(session.connection.has_client_left)
        assert (session.received, session.is_closed) == (b"a", False)

    loop.run_until_complete(scenario())


class Wire(asyncio.Transport):
    """Takes what is written to a client, each write by itself."""

    def __init__(self) -> None:
        super().__init__()
        self.writes: list[bytes] = []

    def write(self, data: bytes) -> None:
        self.writes.append(data)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def abort(self) -> None:
        pass


def test_answers_given_at_once_leave_in_one_write(door: Door) -> None:
    wire, connection = Wire(), Connection(door.listener)
    connection.connection_made(wire)
    connection.data_received(b"hello")
    assert wire.writes == [b"hello"]


def test_later_answers_of_one_tick_leave_together(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        wire, connection = Wire(), Connection(door.listener)
        connection.connection_made(wire)
        for word in (b"one", b"two", b"three"):
            connection.write(word)
        assert not wire.writes
        await until(lambda: wire.writes)
        assert wire.writes == [b"onetwothree"]

    loop.run_until_complete(scenario())


def test_a_client_that_does_not_read_is_not_read_and_its_session_held(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        session = door.sessions[0]
        sent = 0
        for _ in range(100):  # Until the kernel's buffers are full too.
            session.connection.write(bytes(OUTPUT_BYTES_HIGH))
            sent += OUTPUT_BYTES_HIGH
            await asyncio.sleep(0.001)
        assert session.was_held()
        writer.write(b"x")
        await asyncio.sleep(0.05)
        assert session.received == b""
        await reader.readexactly(sent)
        await until(lambda: session.received == b"x")
        assert not session.is_held
        writer.close()

    loop.run_until_complete(scenario())


def test_a_paused_session_is_not_fed_until_it_has_answered(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        session = door.sessions[0]
        session.paused = True
        writer.write(b"a")
        await reader.readexactly(1)
        writer.write(b"b")
        await asyncio.sleep(0.05)
        assert session.received == b"a"
        session.paused = False
        session.connection.write(b"!")
        assert await reader.readexactly(2) == b"!b"
        writer.close()

    loop.run_until_complete(scenario())


def test_connections_are_bounded_and_told_so(
    loop: asyncio.AbstractEventLoop, door: Door, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        calls = [await door.call() for _ in range(4)]
        await until(lambda: door.listener.connections == 4)
        reader, writer = await door.call()
        assert await reader.read() == b"full\n"
        assert door.listener.refused == 1
        writer.close()
        calls.pop()[1].close()
        await until(lambda: door.listener.connections == 3)
        reader, writer = await door.call()
        writer.write(b"x")
        assert await reader.readexactly(1) == b"x"
        for _, other in [*calls, (reader, writer)]:
            other.close()

    loop.run_until_complete(scenario())
    assert "door=echo refused a client: 4 are connected" in caplog.text


def test_a_session_learns_that_its_client_has_gone(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        _, writer = await door.call()
        await until(lambda: door.sessions)
        writer.close()
        await until(lambda: door.sessions[0].is_closed)
        door.sessions[0].connection.write(b"too late")
        await asyncio.sleep(0.01)
        assert door.listener.connections == 0

    loop.run_until_complete(scenario())


def test_who_has_said_all_still_gets_the_answers_under_way(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        door.listener.serves_half_closed = True
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        session = door.sessions[0]
        session.is_idle = False
        writer.write_eof()  # As `nc -N` does once its input ends.
        await asyncio.sleep(0.01)
        assert not session.is_closed
        session.connection.write(b"first ")
        assert await reader.readexactly(6) == b"first "
        assert not session.is_closed
        session.is_idle = True
        session.connection.write(b"last")
        assert await reader.read() == b"last"
        await until(lambda: session.is_closed)
        writer.close()

    loop.run_until_complete(scenario())


def test_an_answer_of_the_tick_in_which_the_client_has_said_all_is_not_lost(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        door.listener.serves_half_closed = True
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        writer.write_eof()
        loop.call_soon(door.sessions[0].connection.write, b"last")
        assert await reader.read() == b"last"

    loop.run_until_complete(scenario())


def test_who_has_said_all_and_reads_late_gets_the_answers_that_were_held_back(
    loop: asyncio.AbstractEventLoop, door: Door, monkeypatch: pytest.MonkeyPatch
) -> None:
    def answer_the_rest(session: Echo) -> None:
        session.is_idle = True
        session.connection.write(b"last")

    async def scenario() -> None:
        door.listener.serves_half_closed = True
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        session = door.sessions[0]
        session.is_idle = False
        writer.write_eof()
        await asyncio.sleep(0.01)
        session.connection.pause_writing()
        session.connection.resume_writing()
        assert await reader.read() == b"last"

    monkeypatch.setattr(Echo, "resume", answer_the_rest)
    loop.run_until_complete(scenario())


def test_silent_connections_are_closed_where_that_is_wanted(
    loop: asyncio.AbstractEventLoop,
) -> None:
    async def scenario() -> None:
        door = Door(loop)
        door.listener.half_idle_s = 0.03
        await door.open()
        silent, busy, talking = await door.call(), await door.call(), await door.call()
        await until(lambda: len(door.sessions) == 3)
        door.sessions[1].is_idle = False
        reading = loop.create_task(silent[0].read())
        while not reading.done():
            talking[1].write(b".")
            await asyncio.sleep(0.005)
        assert [session.is_closed for session in door.sessions] == [True, False, False]
        for _, writer in (silent, busy, talking):
            writer.close()
        door.listener.abort()
        await asyncio.sleep(0.01)

    loop.run_until_complete(scenario())


def test_who_never_said_a_word_makes_room_and_a_pool_does_not(
    loop: asyncio.AbstractEventLoop, door: Door, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listener, "_SILENT_S_MAX", 0)

    async def scenario() -> None:
        pool = [await door.call() for _ in range(3)]
        for reader, writer in pool:
            writer.write(b"!")
            await reader.readexactly(1)
        silent, _ = await door.call()
        for at in range(5):  # Each is there at the other's cost: the first is not.
            reader, writer = await door.call()
            if not at:
                assert await silent.read() == b""
            writer.write(b"?")
            assert await reader.read(5) == (b"full\n" if at else b"?")
        for reader, writer in pool:
            writer.write(b"!")
            assert await reader.readexactly(1) == b"!"
        assert door.listener.refused == 4

    loop.run_until_complete(scenario())


def test_who_has_not_logged_in_makes_room(
    loop: asyncio.AbstractEventLoop, door: Door, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listener, "_SILENT_S_MAX", 0)

    async def scenario() -> None:
        for _ in range(4):
            reader, writer = await door.call()
            writer.write(b"!")
            await reader.readexactly(1)
        door.sessions[2].is_unauthenticated = True
        reader, writer = await door.call()
        writer.write(b"?")
        assert await reader.readexactly(1) == b"?"
        assert [session.is_closed for session in door.sessions] == [
            False,
            False,
            True,
            *[False] * 2,
        ]

    loop.run_until_complete(scenario())


def test_where_idle_clients_are_closed_anyway_they_make_room(
    loop: asyncio.AbstractEventLoop,
) -> None:
    door = Door(loop, idle_s_max=1_000)

    async def scenario() -> None:
        await door.open()
        for _ in range(12):
            reader, writer = await door.call()
            writer.write(b"!")
            assert await reader.readexactly(1) == b"!"
        assert (door.listener.connections, door.listener.refused) == (4, 0)
        for session in door.sessions:
            session.is_idle = False
        reader, _ = await door.call()
        assert await reader.read() == b"full\n"
        await door.close()

    loop.run_until_complete(scenario())


def test_doors_share_what_the_node_has_room_for(loop: asyncio.AbstractEventLoop) -> None:
    quota = ClientQuota(5)
    doors = [Door(loop, quota=quota), Door(loop, quota=quota)]

    async def scenario() -> None:
        answers = []
        for door in doors:
            await door.open()
            for _ in range(4):
                reader, writer = await door.call()
                writer.write(b"!")
                answers.append(await reader.read(5))
        assert answers == [b"!"] * 5 + [b"full\n"] * 3
        for door in doors:
            await door.close()
            assert door.listener.connections == 0

    loop.run_until_complete(scenario())


def test_who_keeps_most_of_full_buffers_is_closed_with_a_word(
    loop: asyncio.AbstractEventLoop,
) -> None:
    quota = ClientQuota(buffer_bytes_max=1_000)
    door = Door(loop, quota=quota)

    async def scenario() -> None:
        await door.open()
        callers = [await door.call() for _ in range(4)]
        await until(lambda: len(door.sessions) == 4)
        for (reader, writer), kept in zip(callers, (300, 400, 299, 2), strict=True):
            session = next(
                one for one in door.sessions if one.connection.client == _name(writer)
            )
            session.kept = kept
            writer.write(b"!")
            assert await reader.readexactly(1) == b"!"
        assert await callers[1][0].read() == b"sorry\n"
        assert (quota.buffer_bytes, quota.relieved) == (601, 1)

    loop.run_until_complete(scenario())
    loop.run_until_complete(door.close())
    assert quota.buffer_bytes == 0


def _name(writer: asyncio.StreamWriter) -> str:
    return "{}:{}".format(*writer.get_extra_info("sockname"))


def test_unread_answers_fill_the_buffers_and_are_dropped(
    loop: asyncio.AbstractEventLoop,
) -> None:
    quota = ClientQuota(buffer_bytes_max=30_000_000)
    door = Door(loop, quota=quota)

    async def scenario() -> None:
        await door.open()
        deaf = [await door.call() for _ in range(3)]
        await until(lambda: len(door.sessions) == 3)
        for session in door.sessions:
            session.connection.write(bytes(20_000_000))
        await until(lambda: quota.relieved)
        assert quota.buffer_bytes <= 30_000_000
        await until(lambda: sum(each.is_closed for each in door.sessions) == quota.relieved)
        assert quota.relieved < len(deaf)

    loop.run_until_complete(scenario())
    loop.run_until_complete(door.close())
    assert quota.buffer_bytes == 0


def test_what_was_written_leaves_before_a_close(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        door.sessions[0].connection.write(b"goodbye")
        door.sessions[0].connection.close()
        assert await reader.read() == b"goodbye"
        writer.close()

    loop.run_until_complete(scenario())


def test_what_is_answered_after_a_close_is_dropped(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    """A session may end in the middle of what it does, and answer once more."""

    async def scenario() -> None:
        faults: list[object] = []
        loop.set_exception_handler(lambda _, context: faults.append(context))
        reader, writer = await door.call()
        writer.write(b"x")
        assert await reader.readexactly(1) == b"x"
        connection = door.sessions[0].connection
        connection.write(b"bye")
        connection.close()
        connection.write(b"late")
        assert await reader.read() == b"bye"
        await asyncio.sleep(0.01)
        assert faults == []

    loop.run_until_complete(scenario())


def test_a_client_that_still_sends_reads_why_it_was_closed(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        door.sessions[0].connection.write(b"too much")
        door.sessions[0].connection.close()
        assert door.sessions[0].is_closed
        for _ in range(64):
            writer.write(bytes(1 << 20))
            await writer.drain()
        assert await reader.read() == b"too much"
        writer.close()
        await until(lambda: door.listener.connections == 0)

    loop.run_until_complete(scenario())


def test_a_client_that_never_stops_sending_is_closed_in_the_end(
    loop: asyncio.AbstractEventLoop, door: Door, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        monkeypatch.setattr(listener, "_LINGER_S", 0.02)
        _, writer = await door.call()
        await until(lambda: door.sessions)
        door.sessions[0].connection.close()
        await until(lambda: door.listener.connections == 0)
        writer.close()

    loop.run_until_complete(scenario())


def test_draining_lets_requests_end_and_refuses_new_clients(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        idle, busy = await door.call(), await door.call()
        await until(lambda: len(door.sessions) == 2)
        door.sessions[1].is_idle = False
        draining = loop.create_task(door.listener.drain(TIMEOUT_S))
        assert await idle[0].read() == b""
        with pytest.raises(ConnectionRefusedError):
            await door.call()
        assert not draining.done()
        door.sessions[1].connection.write(b"answer")
        door.sessions[1].is_idle = True
        assert await busy[0].read() == b"answer"
        assert await draining
        idle[1].close()
        busy[1].close()

    loop.run_until_complete(scenario())


def test_draining_cuts_off_what_does_not_end(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        _, writer = await door.call()
        await until(lambda: door.sessions)
        door.sessions[0].is_idle = False
        assert not await door.listener.drain(0.05)
        await until(lambda: door.sessions[0].is_closed)
        writer.close()

    loop.run_until_complete(scenario())


# asyncio's own loop never tells of such a client, and leaves its socket to the garbage collector.
@pytest.mark.parametrize("loop", ["uvloop"], indirect=True)
@pytest.mark.parametrize("turns", range(4))
def test_a_client_that_connects_while_the_port_closes_is_dropped_too(
    loop: asyncio.AbstractEventLoop, door: Door, turns: int
) -> None:
    async def scenario() -> None:
        with socket.create_connection(door.address) as client:
            for _ in range(turns):  # The loop accepts in one turn, and tells in a later one.
                await asyncio.sleep(0)
            door.listener.abort()
            await until(lambda: has_peer_closed(client.fileno()))
            await until(lambda: all(session.is_closed for session in door.sessions))

    loop.run_until_complete(scenario())


def test_a_paused_door_neither_reads_nor_answers(
    loop: asyncio.AbstractEventLoop, door: Door
) -> None:
    async def scenario() -> None:
        reader, writer = await door.call()
        await until(lambda: door.sessions)
        door.listener.pause()
        writer.write(b"x")
        door.sessions[0].connection.write(b"held")
        await asyncio.sleep(0.05)
        assert door.sessions[0].received == b""
        door.listener.resume()
        assert await reader.readexactly(5) == b"heldx"
        writer.close()

    loop.run_until_complete(scenario())


def test_idle_connections_are_kept_alive_and_vanished_peers_noticed() -> None:
    listening = bind("listen.resp", ("127.0.0.1", 0))
    listening.listen()
    with listening, socket.create_connection(address_of(listening)):
        listening.setblocking(True)
        accepted, _ = listening.accept()
        with accepted:
            assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
