"""Relayed links over real sockets: what arrives, in which order, and who may use a helper."""

import asyncio

import pytest

from anel.runtime.net import peer as peer_module
from anel.runtime.net import peer_user
from anel.runtime.net.certificates import NodeGuard
from anel.system import IS_LINUX
from tests.unit.runtime.test_tls import Folder, node_guard
from tests.unit.runtime.world import until

MESSAGE = b"\x10" + bytes(8)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return Folder(tmp_path_factory.mktemp("certs"))


async def triangle(make_peer, guards: tuple[NodeGuard | None, ...] = (None, None, None)):
    """Return an asker, a helper and a target; the helper has links to the other two."""
    peers = [await make_peer(index, guard=guard) for index, guard in enumerate(guards, 1)]
    for one in peers:
        for other in peers:
            if one is not other:
                one.env.learn(other.id, other.address)
    await until(lambda: peers[1].transport.links_up == 2)
    return peers


async def passes(asker, target, helper):
    results = []
    asker.env.try_route(target.id, helper and helper.id, results.append)
    await until(lambda: results)
    return results == [True]


async def move(asker, target, helper, *, is_working):
    await until(lambda: asker.env.is_linked(target.id))
    links = asker.up.count(target.id)
    asker.env.set_route(target.id, helper and helper.id, is_working=is_working)
    await until(lambda: asker.up.count(target.id) > links)


def numbered(number, size=0):
    return MESSAGE + number.to_bytes(4) + bytes(size)


def numbers_at(peer, *, are_large=False):
    messages = [each for _, each in peer.received if (len(each) > 100) == are_large]
    return [int.from_bytes(each[9:13]) for each in messages]


@pytest.mark.parametrize("has_tls", [False, True])
def test_a_working_link_changes_its_route_without_losing_a_message(
    loop, make_peer, folder, has_tls, monkeypatch
):
    monkeypatch.setattr(peer_module, "DRAIN_S_MAX", 60)

    async def scenario():
        guard = node_guard(loop, folder.settings()) if has_tls else None
        asker, helper, target = await triangle(make_peer, (guard, guard, guard))
        await until(lambda: target.id in asker.up)
        sent = 0
        for route in (helper.id, None, helper.id, None):
            links = len(asker.up)
            for step in range(8):
                if step == 4:
                    asker.env.set_route(target.id, route, is_working=True)
                assert asker.env.send(target.id, numbered(sent))
                assert asker.env.send(target.id, numbered(sent, 1_000_000))
                sent += 1
                await asyncio.sleep(0)
            await until(lambda links=links: len(asker.up) > links)
            await until(lambda sent=sent: len(target.received) >= 2 * (sent - 1))
        await until(lambda: len(target.received) == 2 * sent)
        assert numbers_at(target) == numbers_at(target, are_large=True) == list(range(sent))
        assert {sender for sender, _ in target.received} == {asker.id}
        assert asker.down == helper.received == []
        assert helper.transport.bytes_relayed > 4_000_000

    loop.run_until_complete(scenario())


@pytest.mark.parametrize("is_working", [False, True])
def test_what_a_paused_helper_holds_never_follows_newer_messages(
    loop, make_peer, monkeypatch, is_working
):
    monkeypatch.setattr(peer_module, "DRAIN_S_MAX", 0.05)

    async def scenario():
        asker, helper, target = await triangle(make_peer)
        await move(asker, target, helper, is_working=False)
        helper.transport.pause()
        assert asker.env.send(target.id, numbered(1))
        asker.env.flush()
        asker.down.clear()
        await move(asker, target, None, is_working=is_working)
        assert asker.down == [target.id]
        assert asker.env.send(target.id, numbered(2))
        await until(lambda: target.received)
        helper.transport.resume()
        await until(
            lambda: len(helper.transport.accepted) == len(target.transport.accepted) == 2
        )
        assert numbers_at(target) == [2]

    loop.run_until_complete(scenario())


def test_a_helper_reads_no_faster_than_its_target(loop, make_peer):
    async def scenario():
        asker, helper, target = await triangle(make_peer)
        await move(asker, target, helper, is_working=False)
        assert asker.env.send(target.id, numbered(0, 1_000_000))
        await until(lambda: target.received)
        target.transport.pause()
        for number in range(1, 50):
            assert asker.env.send(target.id, numbered(number, 1_000_000))
        await until(
            lambda: any(not it.transport.is_reading() for it in helper.transport.accepted)
        )
        assert helper.transport.bytes_relayed < 30_000_000
        target.transport.resume()
        await until(lambda: numbers_at(target, are_large=True) == list(range(50)))

    loop.run_until_complete(scenario())


def test_a_helper_serves_only_members_and_only_by_its_direct_links(loop, make_peer):
    async def scenario():
        asker, helper, target = await triangle(make_peer)
        assert await passes(asker, target, helper)
        stranger = await make_peer(4)
        for each in (helper, target):
            stranger.env.learn(each.id, each.address)
        assert await passes(stranger, target, None)
        assert not await passes(stranger, target, helper)
        await until(lambda: asker.transport.links_up == 2)
        await move(helper, target, asker, is_working=False)
        assert not await passes(asker, target, helper)

    loop.run_until_complete(scenario())


def test_no_helper_bridges_a_partition(loop, make_peer):
    async def scenario():
        asker, helper, target = await triangle(make_peer)
        await move(asker, target, helper, is_working=False)
        helper.transport.block(asker.id)
        await until(lambda: not asker.env.is_linked(target.id))
        assert not await passes(asker, target, helper)
        helper.transport.unblock(asker.id)
        asker.transport.block(target.id)
        assert not await passes(asker, target, helper)

    loop.run_until_complete(scenario())


@pytest.mark.parametrize(
    ("demands", "is_relayed"),
    [
        (("optional", "optional", "optional"), True),
        (("off", "optional", "optional"), True),  # The direct link is plain too.
        (("optional", "off", "optional"), False),
        (("required", "optional", "off"), False),
        (("off", "optional", "required"), False),
    ],
)
def test_a_relayed_link_is_as_private_as_the_direct_one(
    loop, make_peer, folder, demands, is_relayed
):
    async def scenario():
        guards = [
            None if each == "off" else node_guard(loop, folder.settings(internode=each))
            for each in demands
        ]
        asker, helper, target = await triangle(make_peer, tuple(guards))
        assert await passes(asker, target, helper) == is_relayed
        if is_relayed:
            await move(asker, target, helper, is_working=False)
            (hop,) = (it for it in target.transport.accepted if it.hello and it.hello.helper)
            assert hop.is_secure == (demands[0] != "off")

    loop.run_until_complete(scenario())


@pytest.mark.skipif(not IS_LINUX, reason="only Linux tells a connection's user")
@pytest.mark.parametrize("strict_end", [0, 2])
def test_a_helper_checks_the_user_of_one_end_for_the_other(
    loop, make_peer, monkeypatch, strict_end
):
    async def scenario():
        peers = [await make_peer(index) for index in (1, 2, 3)]
        asker, helper, target = peers
        peers[strict_end].transport.refuses_other_users = True
        for end in (asker, target):
            helper.env.learn(end.id, end.address)
        asker.env.learn(helper.id, helper.address)
        asker.env.learn(target.id, target.address)
        await until(lambda: all(each.transport.links_up == 2 for each in peers))
        await move(asker, target, helper, is_working=False)
        user_of_peer, strangers = peer_user.user_of_peer, []

        def with_a_stranger(socket):
            if strict_end == 0:
                is_other_user = socket.getpeername() == target.address
            else:
                is_other_user = socket.getsockname() == helper.address
            strangers.extend([socket] * is_other_user)
            return 54_321 if is_other_user else user_of_peer(socket)

        monkeypatch.setattr(peer_user, "user_of_peer", with_a_stranger)
        links = len(asker.up)
        asker.env.set_route(target.id, helper.id, is_working=False)
        await until(lambda: len(strangers) > 1 or len(asker.up) > links)
        assert len(asker.up) == links

    loop.run_until_complete(scenario())
