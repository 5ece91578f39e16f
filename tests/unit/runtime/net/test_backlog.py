"""What a port does with the input that has waited while its node stood still."""

import socket
from dataclasses import replace

import pytest

from anel.doors.kit.admission import Admission
from anel.doors.kit.door import OpenDoor
from anel.runtime.net.listener import Connection, Listener
from anel.system import IS_LINUX
from tests.kit.manual_clock import ManualClock
from tests.unit.runtime.net.test_listener import Away, Door, Echo
from tests.unit.runtime.world import until


@pytest.fixture
def door(loop):
    door = Door(loop)
    loop.run_until_complete(door.open())
    yield door
    loop.run_until_complete(door.close())


@pytest.mark.skipif(not IS_LINUX, reason="Only Linux reports a close behind unread bytes.")
@pytest.mark.parametrize("is_held", [False, True])  # Otherwise it is accepted after the wait.
@pytest.mark.parametrize(
    ("has_backlog", "has_left"), [(True, True), (True, False), (False, True)]
)
def test_input_of_a_client_that_left_during_a_standstill_is_overdue(
    loop, door, is_held, has_backlog, has_left
):
    admission, away = Admission(ManualClock(), refuses=False), Away()
    door.listener.door = replace(door.listener.door, admissions=(admission,))
    door.listener.absence, away.has_backlog = away, has_backlog
    away.present_until_ns = int(not is_held)
    ours, theirs = socket.socketpair()

    async def scenario():
        theirs.sendall(b"one")
        if has_left and not is_held:
            theirs.shutdown(socket.SHUT_WR)
        await loop.connect_accepted_socket(lambda: Connection(door.listener), ours)
        if is_held:
            await until(lambda: away.waiting)
            if has_left:
                theirs.shutdown(socket.SHUT_WR)
            away.waiting.pop()()
        await until(lambda: door.sessions[0].received)

    with theirs:
        loop.run_until_complete(scenario())
    assert admission.is_tight == (has_backlog and has_left)


@pytest.mark.skipif(not IS_LINUX, reason="Only Linux reports a close behind unread bytes.")
def test_a_port_without_turns_drops_the_input_of_a_client_that_left_during_a_standstill(
    loop, door
):
    door.listener.absence = away = Away()
    away.has_backlog = True
    ours, theirs = socket.socketpair()

    async def scenario():
        theirs.sendall(b"one")
        await loop.connect_accepted_socket(lambda: Connection(door.listener), ours)
        await until(lambda: away.waiting)
        theirs.shutdown(socket.SHUT_WR)
        away.waiting.pop()()
        await until(lambda: door.sessions[0].is_closed)

    with theirs:
        loop.run_until_complete(scenario())
        assert (door.sessions[0].received, theirs.recv(100)) == (b"", b"sorry\n")


def test_a_connection_is_behind_until_its_input_has_run_out_after_a_standstill(loop):
    away, sessions = Away(), []
    away.present_until_ns, away.when_stalled = 1, []

    def begin(connection):
        sessions.append(Echo(connection))
        return sessions[-1]

    door = OpenDoor(session=begin, connections_max=4, refusal=b"")
    port = Listener(loop, "echo", door, absence=away)
    pairs = [socket.socketpair() for _ in range(3)]

    async def scenario():
        for ours, _ in pairs:
            await loop.connect_accepted_socket(lambda: Connection(port), ours)
        idle, buffering, unread = sessions
        buffering.kept, unread.paused = 10, True
        pairs[2][1].sendall(b"one")
        await until(lambda: unread.received)
        pairs[2][1].sendall(b"two")
        away.has_backlog = True
        away.when_stalled[0]()
        away.has_backlog = False
        await until(lambda: not idle.connection.is_behind())
        assert port.behind == {buffering.connection, unread.connection}
        buffering.kept, unread.paused = 0, False
        unread.connection.read_on()
        await until(lambda: not port.behind)
        assert unread.received == b"onetwo"

    try:
        loop.run_until_complete(scenario())
    finally:
        port.abort()
        for _, theirs in pairs:
            theirs.close()
