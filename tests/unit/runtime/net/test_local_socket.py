"""The Unix socket in a node's folder: none of its connections outlives the node."""

import asyncio

import pytest

from anel.runtime.net import local_socket
from anel.system.sockets import HAS_UNIX_SOCKETS, short_path, unix_socket
from tests.unit.runtime.world import TIMEOUT_S, until

pytestmark = pytest.mark.only_if(HAS_UNIX_SOCKETS, reason="this system has no Unix sockets")


def connect(path):
    client = unix_socket()
    with short_path(path) as name:
        client.connect(name)
    client.setblocking(False)
    return client


async def next_bytes(client):
    async with asyncio.timeout(TIMEOUT_S):
        try:
            return await asyncio.get_running_loop().sock_recv(client, 100)
        except ConnectionResetError:
            return b""


@pytest.mark.parametrize("loop", ["uvloop"], indirect=True)
@pytest.mark.parametrize("turns", range(4))
def test_a_request_that_comes_after_the_close_is_not_taken(loop, tmp_path, turns):
    async def scenario():
        taken = []
        opened = await local_socket.serve(
            loop, tmp_path / "s", lambda *order: taken.append(order)
        )
        with connect(tmp_path / "s") as client:
            for _ in range(turns):
                await asyncio.sleep(0)
            client.sendall(b"late\n")
            opened.close()
            assert await next_bytes(client) == b""
        assert taken == []

    loop.run_until_complete(scenario())


def test_a_request_in_flight_gets_the_last_reply_of_its_node_or_a_close(loop, tmp_path):
    async def scenario():
        answers = {}
        opened = await local_socket.serve(loop, tmp_path / "s", answers.__setitem__)
        with connect(tmp_path / "s") as first, connect(tmp_path / "s") as second:
            first.sendall(b"first\n")
            second.sendall(b"second\n")
            await until(lambda: len(answers) == 2)
            opened.close()
            answers[b"first\n"](b"the node stops")
            assert await next_bytes(first) == b"the node stops\n"
            assert await next_bytes(second) == b""
            await until(lambda: not opened.connections)
            answers[b"second\n"](b"too late, and no error")

    loop.run_until_complete(scenario())
