"""Whole nodes with everything real around them: start, restart, kill, drain, damage."""

import asyncio
import json
import logging
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

import pytest
from msgspec.structs import replace

from anel.config import InitialMember, Limits, NodeConfig
from anel.doors.http.endpoints import GETS
from anel.doors.http.inspection.routes import ROUTES
from anel.doors.http.metrics import METRICS
from anel.doors.kit.parts.sweeper import Sweeper
from anel.errors import ConfigurationError, UnknownFormat
from anel.node.parts import CEILING_META
from anel.repair.anti_entropy import AntiEntropy
from anel.ring.allocation import initial_tokens
from anel.runtime.admin import readiness
from anel.runtime.loop import new_event_loop
from anel.runtime.server import NodeServer
from anel.storage.rocks import RocksStore
from anel.storage.syncer import Done
from anel.testing.free_ports import HOST, FreePorts
from tests.unit.runtime.world import TIMEOUT_S, until

# Disks that others use stall for longer than the two seconds that nodes usually wait.
LONG_TIMEOUTS = Limits(write_timeout_ms=30_000, read_timeout_ms=30_000)


class Ring:
    """Some node servers that know each other."""

    def __init__(self, loop: asyncio.AbstractEventLoop, folder: Path) -> None:
        self.loop = loop
        self.folder = folder
        self.servers: list[NodeServer] = []
        self.failures: list[BaseException] = []
        self._ports = FreePorts()

    async def start(self, count: int, store: Literal["rocks", "memory"] = "rocks") -> None:
        ports = [self._ports.take() for _ in range(count)]
        self._ports.ready()
        tokens = initial_tokens(count, 16)
        members = [
            InitialMember(f"{index + 1:032x}", f"{HOST}:{port}", tokens[index])
            for index, port in enumerate(ports)
        ]
        for index, member in enumerate(members):
            config = NodeConfig(
                cluster_name="test",
                data=str(self.folder / f"node{index}"),
                node_id=member.node_id,
                initial_ring=members,
                group_layout="per-set",
                redis_groups="one",
                listen={
                    "resp": "127.0.0.1:0",
                    "http": "127.0.0.1:0",
                    "internode": member.address,
                },
                limits=LONG_TIMEOUTS,
            )
            server = NodeServer(config, self.loop, store=store, on_fatal=self.failures.append)
            self.servers.append(server)
        for server in self.servers:
            await server.start()
        for server in self.servers:
            await server.serving(TIMEOUT_S)

    async def stop(self) -> None:
        for server in self.servers:
            server.stop()
        await asyncio.sleep(0.01)
        self._ports.close()


@pytest.fixture
def ring(tmp_path: Path) -> Iterator[Ring]:
    loop = new_event_loop()
    ring = Ring(loop, tmp_path)
    yield ring
    loop.run_until_complete(ring.stop())
    loop.close()


class Redis:
    """The least of a Redis client."""

    def __init__(self, server: NodeServer) -> None:
        self._address = server.addresses["resp"]

    async def __call__(self, *words: str) -> bytes:
        reader, writer = await asyncio.open_connection(*self._address)
        request = f"*{len(words)}\r\n" + "".join(f"${len(w)}\r\n{w}\r\n" for w in words)
        writer.write(request.encode())
        reply = await asyncio.wait_for(reader.readline(), TIMEOUT_S)
        if reply[:1] == b"$" and reply != b"$-1\r\n":
            reply = await reader.readline()
        writer.close()
        return reply.strip()


async def http(server: NodeServer, path: str) -> bytes:
    reader, writer = await asyncio.open_connection(*server.addresses["http"])
    writer.write(f"GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
    reply = await reader.read()
    writer.close()
    return reply.partition(b"\r\n\r\n")[2]


def test_three_nodes_serve_each_others_keys(ring: Ring) -> None:
    async def scenario() -> None:
        await ring.start(3, "memory")
        for number, server in enumerate(ring.servers):
            assert await Redis(server)("SET", f"key{number}", str(number)) == b"+OK"
        for number in range(3):
            for server in ring.servers:
                assert await Redis(server)("GET", f"key{number}") == str(number).encode()

    ring.loop.run_until_complete(scenario())


def test_whoever_comes_before_a_later_door_has_opened_is_not_refused(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    outcomes = []

    def come(server: NodeServer, door: str, _: object) -> None:
        if door == "resp" and not outcomes:
            with socket.socket() as client:
                outcomes.append(client.connect_ex(server.addresses["http"]))

    monkeypatch.setattr(NodeServer, "stand_between", come)
    ring.loop.run_until_complete(ring.start(1, "memory"))
    assert outcomes == [0]


def test_status_and_metrics_tell_of_the_whole_ring(ring: Ring) -> None:
    async def scenario() -> None:
        await ring.start(3, "memory")
        status = json.loads(await http(ring.servers[0], "/status"))
        assert [node["state"] for node in status["nodes"]] == ["up"] * 3
        assert sum(node["share"] for node in status["nodes"]) == pytest.approx(1)
        assert status["keyspaces"][0]["levels"]["ALL"] == 1
        metrics = (await http(ring.servers[0], "/metrics")).decode()
        told = {line.split()[2] for line in metrics.splitlines() if line.startswith("# TYPE")}
        assert told == set(METRICS) - {"anel_link_relayed"}  # No link is cut.

    ring.loop.run_until_complete(scenario())


def test_what_was_acknowledged_outlives_a_kill_of_all(ring: Ring) -> None:
    async def scenario() -> None:
        await ring.start(2)
        assert await Redis(ring.servers[0])("SET", "key", "kept") == b"+OK"
        addresses = [dict(server.addresses) for server in ring.servers]
        for server in ring.servers:
            server.kill()
        for server in ring.servers:
            await server.start()
        for server in ring.servers:
            await server.serving(TIMEOUT_S)
        assert [server.addresses for server in ring.servers] == addresses
        reply = b"-"
        while reply[:1] == b"-":  # The nodes have to find each other again.
            reply = await Redis(ring.servers[1])("GET", "key")
        assert reply == b"kept"
        assert ring.servers[0].node.settings.generation == 2

    ring.loop.run_until_complete(scenario())


def test_a_drained_node_finishes_and_goes(ring: Ring) -> None:
    async def scenario() -> None:
        await ring.start(1, "memory")
        server = ring.servers[0]
        assert await Redis(server)("SET", "key", "1") == b"+OK"
        assert await server.drain(TIMEOUT_S)
        with pytest.raises(ConnectionRefusedError):
            await Redis(server)("PING")
        server.stop()
        assert not server.is_running

    ring.loop.run_until_complete(scenario())


def test_a_node_is_ready_once_it_was_compared_with_the_others(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        with monkeypatch.context() as patch:
            patch.setattr(AntiEntropy, "_next_turn", lambda _: None)  # Nothing is compared yet.
            await ring.start(3, "memory")
            first = ring.servers[0]
            assert await http(first, "/livez") == b'{"live":true}'
            assert b"X4" in await http(first, "/readyz")
        async with asyncio.timeout(TIMEOUT_S):
            while await http(first, "/readyz") != b'{"ready":true}':
                await asyncio.sleep(0.05)
        ring.servers[1].kill()
        ring.servers[2].kill()
        assert (
            await http(first, "/readyz") == b'{"ready":true}'
        )  # The others' failures are not its own.

    ring.loop.run_until_complete(scenario())


def test_a_node_that_waits_for_its_ring_says_so(ring: Ring) -> None:
    async def scenario() -> None:
        await ring.start(1, "memory")
        changed = {"initial_ring": [], "seeds": ["127.0.0.1:1"], "node_id": ""}
        listen = {"resp": "off", "http": "127.0.0.1:0", "internode": "127.0.0.1:0"}
        config = replace(ring.servers[0].config, listen=listen, **changed)
        late = NodeServer(config, ring.loop, store="memory")
        await late.start()
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while "http" not in late.listeners:
                    await asyncio.sleep(0.05)
            assert await http(late, "/livez") == b'{"live":true}'
            assert b"no seed answers with a ring" in await http(late, "/readyz")
        finally:
            late.stop()

    ring.loop.run_until_complete(scenario())


def test_a_newcomer_that_has_the_schema_but_no_ring_meets_no_internal_error(
    ring, caplog, monkeypatch
):
    async def scenario() -> None:
        listen = {"resp": "off", "http": "127.0.0.1:0", "internode": "127.0.0.1:0"}
        config = NodeConfig(
            data=str(ring.folder), place="db1", listen=listen, limits=LONG_TIMEOUTS
        )
        ring.servers.append(first := NodeServer(config, ring.loop, store="memory"))
        await first.start()
        await first.serving(TIMEOUT_S)
        sweepers = []
        monkeypatch.setattr(Sweeper, "start", lambda sweeper: sweepers.append(sweeper))
        config = replace(config, seeds=["{}:{}".format(*first.addresses["internode"])])
        ring.servers.append(twin := NodeServer(config, ring.loop, store="memory"))
        await twin.start()
        await until(lambda: "http" in twin.listeners and "which is alive" in twin.waits_for)
        assert twin.node.schema.keyspace("redis")
        for path in (*GETS, *ROUTES, "/lookup?key=a", "/lookup?identifier=1&bits=5"):
            assert b"internal error" not in await http(twin, path), path
        assert not sweepers
        assert not [record for record in caplog.records if record.exc_info]

    ring.loop.run_until_complete(scenario())


def test_a_paused_node_is_silent_and_goes_on(ring: Ring) -> None:
    async def scenario() -> None:
        await ring.start(1, "memory")
        server = ring.servers[0]
        server.pause()
        asking = ring.loop.create_task(Redis(server)("PING"))
        await asyncio.sleep(0.05)
        assert not asking.done()
        server.resume()
        assert await asking == b"+PONG"

    ring.loop.run_until_complete(scenario())


def test_damage_met_at_run_time_is_never_served_and_the_node_starts_over(
    ring: Ring, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        await ring.start(1)
        server = ring.servers[0]
        store = server.store
        assert store is not None
        store.triage.confirm("Corruption: block checksum mismatch")
        first = server.node
        await until(lambda: server.is_running and server.node is not first)
        status = server.node.store
        assert status.recovering
        assert "block checksum mismatch" in status.damage
        assert list((ring.folder / "node0" / "store").glob("damaged-*"))

    ring.loop.run_until_complete(scenario())
    assert "restarting, then recovering from the other replicas" in caplog.text


def test_a_store_that_does_not_open_again_after_damage_ends_the_node(ring: Ring) -> None:
    async def scenario() -> None:
        await ring.start(1)
        server = ring.servers[0]
        store = server.store
        assert store is not None
        (ring.folder / "node0" / "store" / "FORMAT").write_text("of another release")
        store.triage.confirm("Corruption: block checksum mismatch")
        await until(lambda: ring.failures)
        assert isinstance(ring.failures[0], UnknownFormat)
        assert not server.is_running

    ring.loop.run_until_complete(scenario())


def test_damage_met_while_a_node_starts_is_set_aside_at_once(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_state = RocksStore.read_state

    async def scenario() -> None:
        await ring.start(1)
        server = ring.servers[0]
        server.stop()

        def rotten(store: RocksStore, name: bytes) -> bytes | None:
            if not store.recovering and name.endswith(CEILING_META):
                raise store.triage.confirm("Corruption: block checksum mismatch")
            return read_state(store, name)

        monkeypatch.setattr(RocksStore, "read_state", rotten)
        await server.start()
        await server.serving(TIMEOUT_S)
        assert server.node.store.recovering
        assert "block checksum mismatch" in server.node.store.damage

    ring.loop.run_until_complete(scenario())


@pytest.mark.parametrize(
    ("starts", "finds"), [(1, "members"), (2, "members"), (3, "members"), (2, "seeds")]
)
def test_a_member_that_comes_back_with_an_empty_disk_is_refilled_before_it_counts(
    ring: Ring, caplog: pytest.LogCaptureFixture, starts: int, finds: str
) -> None:
    async def scenario() -> None:
        await ring.start(3)
        server = ring.servers[1]
        for _ in range(starts - 1):
            server.stop()
            await server.start()
            await server.serving(TIMEOUT_S)
        assert await Redis(ring.servers[0])("SET", "key", "1") == b"+OK"
        own = server.node.membership.own
        server.node.membership.update(hints=5)  # It has lived longer than a start takes.
        others = [ring.servers[number].node.membership.endpoint(own.node) for number in (0, 2)]
        await until(lambda: all(known and known.version >= own.version for known in others))
        server.kill()
        shutil.rmtree(ring.folder / "node1")
        if finds == "seeds":
            seeds = [member.address for member in server.config.initial_ring]
            server.config = replace(server.config, initial_ring=[], seeds=seeds)
        await server.start()
        await until(lambda: "recovery complete: " in caplog.text)
        assert not server.node.store.recovering
        assert server.node.rows()

    with caplog.at_level(logging.INFO):
        ring.loop.run_until_complete(scenario())
    assert "the store is gone" in caplog.text


def test_a_store_is_kept_though_its_node_forgot_how_often_it_has_started(
    ring: Ring, caplog: pytest.LogCaptureFixture
) -> None:
    async def begin(*numbers: int) -> None:
        """Start nodes, and wait until those that run know this life of node 1."""
        for number in numbers:
            await ring.servers[number].start()
            await ring.servers[number].serving(TIMEOUT_S)
        own = ring.servers[1].node.membership.own
        others = [server.node for server in ring.servers if server.is_running]
        known = [node.membership.endpoint(own.node) for node in others]
        await until(lambda: all(one and one.generation == own.generation > 3 for one in known))

    async def scenario() -> None:
        await ring.start(3)
        server = ring.servers[1]
        for _ in range(2):
            server.stop()
            await server.start()
            await server.serving(TIMEOUT_S)
        server.stop()
        (ring.folder / "node1" / "node.json").unlink()  # As is advised where it is damaged.
        ring.servers[2].kill()
        await begin(1)
        await begin(2)
        server.stop()
        await begin(1)
        assert not server.is_damaged

    with caplog.at_level(logging.INFO):
        ring.loop.run_until_complete(scenario())
    assert "old copy" not in caplog.text


def test_a_failed_fsync_ends_the_node(
    ring: Ring, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        await ring.start(1)
        server = ring.servers[0]
        syncs: list[Done] = []
        server.store.commit.begin_with(syncs.append, lambda: True)
        asking = ring.loop.create_task(Redis(server)("SET", "key", "1"))
        # A write of the node's own may begin the sync, which must not fail before SET waits.
        clients = server.listeners["resp"]._connections
        await until(lambda: syncs and any(not each.session.is_idle for each in clients))
        syncs[0](OSError(5, "Input/output error"))
        await until(lambda: ring.failures)
        assert not server.is_running
        assert b"OK" not in await asking

    ring.loop.run_until_complete(scenario())
    assert "fatal error, node stops" in caplog.text


def test_a_taken_port_and_a_folder_in_use_are_named(ring: Ring) -> None:
    async def scenario() -> None:
        await ring.start(1)
        first = ring.servers[0]
        again = NodeServer(first.config, ring.loop)
        with pytest.raises(ConfigurationError, match=r"listen\.internode: .*another program"):
            await again.start()
        elsewhere = {"internode": "127.0.0.1:0"}
        config = NodeConfig(cluster_name="test", data=first.config.data, listen=elsewhere)
        with pytest.raises(ConfigurationError, match="is open in another process"):
            await NodeServer(config, ring.loop).start()
        assert await Redis(first)("PING") == b"+PONG"

    ring.loop.run_until_complete(scenario())


def test_a_node_that_restarted_is_ready_once_clients_can_have_returned(
    ring: Ring, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def until(answer: bytes) -> None:
        async with asyncio.timeout(TIMEOUT_S):
            while answer not in await http(ring.servers[0], "/readyz"):
                await asyncio.sleep(0.05)

    async def scenario() -> None:
        await ring.start(2, "memory")
        ring.servers[0].kill()
        monkeypatch.setattr(readiness, "CLIENTS_RETURN_MS", 3_600_000)
        await ring.servers[0].start()
        await ring.servers[0].serving(TIMEOUT_S)
        await until(b"clients are reconnecting")
        monkeypatch.setattr(readiness, "CLIENTS_RETURN_MS", 0)
        await until(b'{"ready":true}')

    ring.loop.run_until_complete(scenario())
