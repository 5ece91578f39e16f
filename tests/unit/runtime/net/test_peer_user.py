"""Where passwords are required, a link without TLS needs the node's own user at its other end."""

import asyncio
import os
import re
import socket
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from anel import __version__
from anel.config import NodeConfig
from anel.errors import ConfigurationError
from anel.internode.handshake import GREETING_BYTES_MAX, QUESTION, encode_hello
from anel.runtime import first_start, folder_reset
from anel.runtime.identity import begin_generation, node_of
from anel.runtime.net import peer_user
from anel.system import IS_LINUX, owners
from anel.system.sockets import user_of_peer
from tests.unit.runtime.world import until

pytestmark = pytest.mark.skipif(not IS_LINUX, reason="only Linux tells a connection's user")
MESSAGE = b"\x10" + bytes(8)


def test_nodes_of_one_user_link(loop, make_peer):
    async def scenario():
        one, two = await make_peer(1), await make_peer(2)
        one.transport.refuses_other_users = two.transport.refuses_other_users = True
        one.env.learn(two.id, two.address)
        await until(lambda: one.up and two.up)
        assert one.env.send(two.id, MESSAGE)
        await until(lambda: two.received)

    loop.run_until_complete(scenario())


@pytest.mark.parametrize("stranger_dials", [True, False])
@pytest.mark.parametrize(("user", "reason"), [(54_321, "another user"), (None, "unknown user")])
def test_another_users_process_gets_no_link(
    loop, make_peer, monkeypatch, caplog, stranger_dials, user, reason
):
    assert user != os.geteuid()
    monkeypatch.setattr(peer_user, "user_of_peer", lambda _: user)

    async def scenario():
        node, stranger = await make_peer(1), await make_peer(2)
        node.transport.refuses_other_users = True
        dialler, dialled = (stranger, node) if stranger_dials else (node, stranger)
        dialler.env.learn(dialled.id, dialled.address)
        await until(lambda: re.search(f"refused by .*{reason}", caplog.text))
        assert node.up == stranger.up == node.transport.refused_peers() == []

    loop.run_until_complete(scenario())


@pytest.mark.parametrize("is_other_user", [False, True])
def test_no_other_user_on_a_seeds_port_is_believed(loop, tmp_path, monkeypatch, is_other_user):
    begin_generation(tmp_path, "anel", None)
    node = node_of(tmp_path)
    view = SimpleNamespace(ring_id=b"ring", epoch=7, out=(), member=lambda _: None)
    monkeypatch.setattr(folder_reset, "stored_view", lambda _: view)
    monkeypatch.setattr(peer_user, "is_own_user_or_root", lambda _: not is_other_user)
    claims = {"ring_id": view.ring_id, "epoch_without_asker": 8, "can_refill_asker": True}
    hello = replace(QUESTION, cluster_name="anel", release=__version__, **claims)

    async def answer(reader, writer):
        if await reader.read(GREETING_BYTES_MAX):
            writer.write(encode_hello(hello))
        writer.close()

    async def scenario():
        async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
            seed = "{}:{}".format(*server.sockets[0].getsockname())
            config = NodeConfig(data=str(tmp_path), passwords="required", seeds=[seed])
            heard = await first_start.meet_ring(config)
            can_refill = await first_start.ring_can_refill(config, node)
            await folder_reset.reset_if_left(config)
            return {
                "heard": bool(heard),
                "refill": can_refill,
                "emptied": not node_of(tmp_path),
            }

    believed = loop.run_until_complete(scenario())
    assert believed == dict.fromkeys(believed, not is_other_user)


def test_a_connection_has_no_user_until_it_is_accepted():
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as connection,
    ):
        assert user_of_peer(connection) is None
        with server.accept()[0]:
            assert user_of_peer(connection) == os.geteuid()


@pytest.mark.parametrize(
    ("user_map", "is_known"),
    [("0 0 4294967295\n", True), ("0 1000 1\n1 100000 65536\n", False), ("", False)],
)
def test_the_id_of_unmapped_users_identifies_nobody_in_a_user_namespace(
    loop, make_peer, tmp_path, monkeypatch, caplog, user_map, is_known
):
    for name, text in (
        ("_USER_MAP_FILE", user_map),
        ("_OVERFLOW_USER_FILE", f"{os.geteuid()}\n"),
    ):
        (tmp_path / name).write_text(text)
        monkeypatch.setattr(owners, name, tmp_path / name)
    assert not owners.may_be_unmapped(os.geteuid() + 1)

    async def scenario():
        node, peer = await make_peer(1), await make_peer(2)
        node.transport.refuses_other_users = True
        peer.env.learn(node.id, node.address)
        await until(lambda: node.up or re.search("refused by .*unknown user", caplog.text))
        assert bool(node.up) == is_known

    loop.run_until_complete(scenario())
    peer_user.check_peers_can_be_known(NodeConfig(passwords="required"))
    with nullcontext() if is_known else pytest.raises(ConfigurationError, match="namespace"):
        peer_user.check_peers_can_be_known(
            NodeConfig(passwords="required", seeds=["127.0.0.1:1"])
        )


def test_on_other_systems_a_node_with_peers_needs_tls(monkeypatch):
    monkeypatch.setattr(peer_user, "IS_LINUX", False)
    seeds = ["127.0.0.1:7001"]
    peer_user.check_peers_can_be_known(NodeConfig(passwords="required"))
    peer_user.check_peers_can_be_known(NodeConfig(seeds=seeds))
    with pytest.raises(ConfigurationError, match="anel certs"):
        peer_user.check_peers_can_be_known(NodeConfig(passwords="required", seeds=seeds))
