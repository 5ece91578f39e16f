"""TLS on the ports of a node: who may enter, what arrives, what changes with the files."""

import asyncio
import os
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from anel.cli.admin.certs import make_authority, make_certificate
from anel.cli.node_tls import accepting_only
from anel.config import Tls
from anel.errors import CommandFailed, ConfigurationError
from anel.runtime.net.certificates import Certificates, Guard, NodeGuard, _try, read_credentials
from anel.runtime.net.listener import Connection
from anel.runtime.net.tls_link import beneath_tls
from anel.system import IS_LINUX
from tests.process.kit.waiting import wait_until
from tests.unit.runtime.net.test_listener import Away, Door, Echo
from tests.unit.runtime.world import MakePeer, Peer, until

LARGE = bytes(range(256)) * 4_000  # Many records.


class Folder:
    """An authority, a node's certificate and a client's."""

    def __init__(self, path: Path) -> None:
        self.path = path
        make_authority(path)
        make_certificate(path, "node", ["127.0.0.1"], is_node=True)
        make_certificate(path, "client", [], is_node=False)

    def settings(self, name: str = "node", **more: str) -> Tls:
        files = {"certificate": f"{name}.crt", "key": f"{name}.key", "ca": "ca.crt"}
        paths = {what: str(self.path / file) for what, file in files.items()}
        return Tls(**(paths | more))  # type: ignore[arg-type]

    def client(self, name: str = "") -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=str(self.path / "ca.crt"))
        if name:
            context.load_cert_chain(self.path / f"{name}.crt", self.path / f"{name}.key")
        return context


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Folder:
    return Folder(tmp_path_factory.mktemp("certs"))


@pytest.fixture
def door(loop: asyncio.AbstractEventLoop) -> Iterator[Door]:
    door = Door(loop)
    yield door
    loop.run_until_complete(door.close())


def certificates(loop: asyncio.AbstractEventLoop, tls: Tls) -> Certificates:
    made = Certificates(tls, loop)
    made.close()  # Tests look at the files themselves.
    return made


def guard(loop: asyncio.AbstractEventLoop, tls: Tls) -> Guard:
    return Guard(certificates(loop, tls), "echo")


def node_guard(loop: asyncio.AbstractEventLoop, tls: Tls) -> NodeGuard:
    return NodeGuard(certificates(loop, tls), "internode")


async def say(door: Door, text: bytes, context: ssl.SSLContext | None) -> bytes:
    """Connect, say something, and return as much of the answer."""
    reader, writer = await asyncio.open_connection(*door.address, ssl=context)
    door.callers.append(writer)
    writer.write(text)
    heard, _ = await asyncio.gather(reader.readexactly(len(text)), writer.drain())
    return heard


def test_one_port_takes_tls_and_plain(
    loop: asyncio.AbstractEventLoop, door: Door, folder: Folder
) -> None:
    async def scenario() -> None:
        await door.open(guard(loop, folder.settings()))
        assert await say(door, b"secret", folder.client()) == b"secret"
        assert await say(door, b"open", None) == b"open"
        assert door.listener.connections == 2

    loop.run_until_complete(scenario())


@pytest.mark.skipif(not IS_LINUX, reason="Only Linux reports a close behind unread bytes.")
def test_a_handshake_that_was_abandoned_during_a_pause_is_dropped(loop, door, folder):
    errors, hello = [], ssl.MemoryBIO()
    loop.set_exception_handler(lambda _, context: errors.append(context))
    door.listener.gate = Away()
    with pytest.raises(ssl.SSLWantReadError):
        folder.client().wrap_bio(ssl.MemoryBIO(), hello, server_hostname="x").do_handshake()

    loop.run_until_complete(door.open(guard(loop, folder.settings())))
    with socket.create_connection(door.address) as client:
        client.sendall(hello.read())
        client.shutdown(socket.SHUT_WR)
        loop.run_until_complete(until(lambda: door.sessions and not door.listener.connections))
    assert errors == []


def test_large_requests_and_answers_pass(
    loop: asyncio.AbstractEventLoop, door: Door, folder: Folder
) -> None:
    async def scenario() -> None:
        await door.open(guard(loop, folder.settings()))
        assert await say(door, LARGE, folder.client()) == LARGE

    loop.run_until_complete(scenario())


@pytest.mark.parametrize(("is_secure", "piece_bytes"), [(False, 1_000), (True, 16_384)])
def test_a_session_that_wants_little_gets_at_most_that_or_one_record(
    loop, folder, monkeypatch, is_secure, piece_bytes
):
    door, text, pieces = Door(loop, sizes_reads=True), bytes(100_000), []

    def receive(session, data):
        pieces.append(len(data))
        session.connection.write(data)

    monkeypatch.setattr(Echo, "wanted_bytes", 1_000, raising=False)
    monkeypatch.setattr(Echo, "receive", receive)

    async def scenario():
        await door.open(guard(loop, folder.settings()))
        try:
            assert await say(door, text, folder.client() if is_secure else None) == text
        finally:
            await door.close()

    loop.run_until_complete(scenario())
    assert max(pieces) == piece_bytes


def test_a_port_for_tls_only_tells_plain_clients_so(
    loop: asyncio.AbstractEventLoop, door: Door, folder: Folder
) -> None:
    async def scenario() -> None:
        await door.open(guard(loop, folder.settings(clients="required")))
        reader, writer = await door.call()
        writer.write(b"hello")
        assert await reader.read() == b"sorry\n"
        assert door.sessions[0].received == b""

    loop.run_until_complete(scenario())


@pytest.mark.parametrize("shown", ["", "stranger"])
def test_a_client_without_a_certificate_of_the_authority_is_told_nothing(
    loop: asyncio.AbstractEventLoop, door: Door, folder: Folder, tmp_path: Path, shown: str
) -> None:
    async def scenario() -> None:
        only_known = folder.settings(clients="required", client_certificates="required")
        await door.open(guard(loop, only_known))
        assert await say(door, b"hello", folder.client("client")) == b"hello"
        stranger = folder.client()
        if shown:
            make_authority(tmp_path)
            certificate, key = make_certificate(tmp_path, shown, [], is_node=False)
            stranger.load_cert_chain(certificate, key)
        with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
            await say(door, b"hello", stranger)
        assert [session.received for session in door.sessions] == [b"hello", b""]

    loop.run_until_complete(scenario())


def test_a_client_that_does_not_read_holds_its_session_back(
    loop: asyncio.AbstractEventLoop, door: Door, folder: Folder
) -> None:
    async def scenario() -> None:
        await door.open(guard(loop, folder.settings()))
        reader, writer = await asyncio.open_connection(
            *door.address, ssl=folder.client(), limit=1
        )
        door.callers.append(writer)
        writer.write(b"x")
        await until(lambda: door.sessions and door.sessions[0].received)
        session = door.sessions[0]
        session.connection.write(bytes(30_000_000))
        await until(session.was_held)
        assert session.connection.buffer_bytes > 0
        assert len(await reader.readexactly(30_000_001)) == 30_000_001
        await until(lambda: not session.is_held)

    loop.run_until_complete(scenario())


def test_a_silent_or_half_said_greeting_ends_with_its_connection(
    loop: asyncio.AbstractEventLoop, door: Door, folder: Folder
) -> None:
    async def scenario() -> None:
        await door.open(guard(loop, folder.settings()))
        for said in (b"", b"\x16", b"\x16\x03\x01\x00\x05hello"):
            _, writer = await door.call()
            writer.write(said)
            await until(lambda: door.listener.connections)
            writer.close()
            await until(lambda: not door.listener.connections)
        assert all(session.is_closed for session in door.sessions)

    loop.run_until_complete(scenario())


# Between nodes.


async def linked(one: Peer, two: Peer) -> None:
    one.env.learn(two.id, two.address)
    two.env.learn(one.id, one.address)
    await until(lambda: one.up and two.up)
    assert one.env.send(two.id, b"\x10" + LARGE)
    await until(lambda: two.received)
    assert two.received == [(one.id, b"\x10" + LARGE)]


@pytest.mark.parametrize("demands", [("required", "required"), ("optional", "required")])
def test_nodes_talk_over_tls(
    loop: asyncio.AbstractEventLoop,
    make_peer: MakePeer,
    folder: Folder,
    demands: tuple[str, str],
) -> None:
    async def scenario() -> None:
        one, two = [
            await make_peer(index, guard=node_guard(loop, folder.settings(internode=demand)))
            for index, demand in enumerate(demands, 1)
        ]
        await linked(one, two)
        assert one.transport.tls_links == two.transport.tls_links == 1

    loop.run_until_complete(scenario())


def test_a_node_that_may_be_plain_talks_with_one_that_has_no_tls(
    loop: asyncio.AbstractEventLoop, make_peer: MakePeer, folder: Folder
) -> None:
    async def scenario() -> None:
        mover = await make_peer(
            1, guard=node_guard(loop, folder.settings(internode="optional"))
        )
        await linked(mover, await make_peer(2))

    loop.run_until_complete(scenario())


def test_only_nodes_enter_the_port_between_nodes(
    loop: asyncio.AbstractEventLoop,
    make_peer: MakePeer,
    folder: Folder,
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def heard(address: tuple[str, int], context: ssl.SSLContext | None) -> bytes:
        try:
            reader, writer = await asyncio.open_connection(*address, ssl=context)
        except ssl.SSLError, ConnectionError:
            return b""
        try:
            writer.write(b"ANEL")
            return await reader.read()
        except ssl.SSLError, ConnectionError:
            return b""
        finally:
            writer.close()

    async def scenario() -> None:
        node = await make_peer(1, guard=node_guard(loop, folder.settings()))
        assert await heard(node.address, folder.client("client")) == b""
        assert "a client's, not a node's" in caplog.text
        assert await heard(node.address, folder.client()) == b""
        assert b"accepts TLS only" in await heard(node.address, None)
        assert not node.up

    loop.run_until_complete(scenario())


# The files.


def test_a_renewed_certificate_is_used_without_a_restart(
    loop: asyncio.AbstractEventLoop, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    folder = Folder(tmp_path)
    known = certificates(loop, folder.settings())
    first = known.now
    known.reload()
    assert known.now is first
    certificate = tmp_path / "node.crt"
    whole = certificate.read_bytes()
    certificate.write_bytes(whole[: len(whole) // 2])
    known.reload()
    assert known.now is first
    assert "the previous certificate and settings stay in use" in caplog.text
    certificate.write_bytes(whole)
    make_certificate(tmp_path, "node", [], is_node=True, renew=True)
    known.reload()
    assert known.now is not first


def test_files_are_read_again_once_their_mode_has_changed(
    loop: asyncio.AbstractEventLoop, tmp_path: Path
) -> None:
    known = certificates(loop, Folder(tmp_path).settings())
    first = known.now

    def is_reloaded() -> bool:
        (tmp_path / "node.key").chmod(0o640)
        known.reload()
        return known.now is not first

    wait_until(is_reloaded)  # The file system's clock may not have advanced yet.


@pytest.mark.only_if(os.geteuid() == 0, reason="only root can give files away")
@pytest.mark.parametrize("owner_group_mode", [(10001, 10001, 0o600), (0, 10001, 0o640)])
def test_a_key_that_root_renews_stays_readable_to_the_node(
    tmp_path: Path, owner_group_mode: tuple[int, int, int]
) -> None:
    key = Folder(tmp_path).path / "node.key"
    os.chown(key, *owner_group_mode[:2])
    key.chmod(owner_group_mode[2])
    make_certificate(tmp_path, "node", [], is_node=True, renew=True)
    facts = key.stat()
    assert (facts.st_uid, facts.st_gid, facts.st_mode & 0o777) == owner_group_mode


def test_a_pin_accepts_its_certificate_under_any_name_and_no_other(folder: Folder) -> None:
    make_certificate(folder.path, "twin", [], is_node=True)
    own, other = (
        read_credentials(folder.settings(name, internode="off")) for name in ("node", "twin")
    )
    client = accepting_only(own.own_pem, None, None)
    assert _try(Tls(), own.for_clients, client)[1] == own.own_pem
    with pytest.raises(ConfigurationError, match="would refuse"):
        _try(Tls(), other.for_clients, client)


def test_the_advice_for_a_folder_without_an_authority_names_that_folder(tmp_path: Path) -> None:
    with pytest.raises(CommandFailed, match=f"`anel certs ca --folder {tmp_path}`"):
        make_certificate(tmp_path, "node", [], is_node=True)


def test_a_ring_stops_taking_plain_links_without_a_restart(
    loop: asyncio.AbstractEventLoop, make_peer: MakePeer, folder: Folder, tmp_path: Path
) -> None:
    async def scenario() -> None:
        tls = folder.settings(internode="optional")
        settings = tmp_path / "anel.toml"

        def write(demand: str) -> None:
            files = f'certificate = "{tls.certificate}"\nkey = "{tls.key}"\nca = "{tls.ca}"'
            settings.write_text(f'[tls]\n{files}\ninternode = "{demand}"\n')

        write("optional")
        known = Certificates(tls, loop, settings)
        known.close()
        mover = await make_peer(1, guard=NodeGuard(known, "internode"))
        known.when_changed.append(mover.transport.end_plain_links)
        plain = await make_peer(2)
        await linked(mover, plain)
        write("off")  # That takes a restart.
        known.reload()
        assert known.tls.internode == "optional"
        write("required")
        known.reload()
        await until(lambda: mover.down and plain.down)
        assert not plain.env.send(mover.id, b"\x10")

    loop.run_until_complete(scenario())


def test_a_fault_met_in_a_clients_tls_connection_is_known_as_that_clients(
    loop: asyncio.AbstractEventLoop, door: Door, folder: Folder, monkeypatch: pytest.MonkeyPatch
) -> None:
    met: list[object] = []

    def fail(*_: object) -> None:
        raise KeyError("bug")

    async def scenario() -> None:
        await door.open(guard(loop, folder.settings()))
        monkeypatch.setattr(Echo, "receive", fail)
        with pytest.raises((ssl.SSLError, ConnectionError, asyncio.IncompleteReadError)):
            await say(door, b"hello", folder.client())
        await until(lambda: met)
        assert isinstance(beneath_tls(met[0]), Connection)

    loop.set_exception_handler(lambda _, context: met.append(context.get("protocol")))
    loop.run_until_complete(scenario())


def test_two_authorities_are_trusted_while_one_replaces_the_other(
    loop: asyncio.AbstractEventLoop, make_peer: MakePeer, tmp_path: Path
) -> None:
    async def scenario() -> None:
        folder = Folder(tmp_path)
        make_certificate(tmp_path, "other", ["127.0.0.1"], is_node=True)
        make_authority(tmp_path, renew=True)
        make_certificate(tmp_path, "other", [], is_node=True, renew=True)
        one, two = [
            await make_peer(index, guard=node_guard(loop, folder.settings(name)))
            for index, name in enumerate(("node", "other"), 1)
        ]
        await linked(one, two)

    loop.run_until_complete(scenario())


def test_files_that_do_not_fit_are_refused_with_the_reason(folder: Folder) -> None:
    key = str(folder.path / "client.key")
    loop = asyncio.new_event_loop()
    for settings, reason in (
        (folder.settings(key=key), "key values mismatch"),
        (folder.settings(ca=key), "tls.ca"),
        (folder.settings("client"), "unsuitable certificate purpose"),
        (folder.settings("absent"), "No such file"),
    ):
        with pytest.raises(ConfigurationError, match=reason):
            Certificates(settings, loop)
    loop.close()


@pytest.mark.parametrize("what", ["certificate", "key"])
def test_a_file_that_is_missing_is_named(
    loop: asyncio.AbstractEventLoop, folder: Folder, what: str
) -> None:
    tls = folder.settings(**{what: "/nowhere/node.pem"})
    with pytest.raises(
        ConfigurationError, match=rf"tls\.{what} \(/nowhere/node.pem\): No such"
    ):
        certificates(loop, tls)


def test_only_keys_are_secret(folder: Folder) -> None:
    modes = {file.name: file.stat().st_mode & 0o777 for file in folder.path.iterdir()}
    assert modes["ca.key"] == modes["node.key"] == 0o600
    assert modes["ca.crt"] == modes["node.crt"] == 0o644
