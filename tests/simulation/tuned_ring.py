"""Whole nodes in virtual time with all doors and chosen settings, for scenarios told step by step."""

import asyncio
from base64 import b64encode
from contextlib import contextmanager
from functools import partial
from unittest import mock

from msgspec.structs import replace

from anel.data.consistency import ConsistencyLevel
from anel.registry import DOORS
from anel.runtime.host import running_node
from anel.runtime.net import transport
from anel.runtime.server import NodeServer
from anel.security import changes
from anel.security.logins import Logins
from anel.security.password import SALT_SIZE, digest_of, hashed
from anel.security.role import Role
from anel.simulation.world import uncollected
from anel.storage.syncer import ImmediateSyncer
from tests.kit.kafka import request_frame
from tests.kit.streams.connection import Endpoint
from tests.kit.streams.ring import StreamRing
from tests.kit.streams.statements import Statements
from tests.simulation.pairs.scenes.kafka import _APIS
from tests.simulation.return_storm import CHEAP, PASSWORD, TIMEOUT_MS

BOOTSTRAPPING = 0x1002  # After this error of CQL, drivers try their next node.


class Wire(asyncio.Protocol):
    """A connection that keeps what it receives."""

    def __init__(self, ring, node, door):
        self._ring, self.heard, self.is_closed = ring, b"", False
        ring.finish(ring.network.connect("client", ring.address(node, door), lambda: self))

    def connection_made(self, transport):
        self.write, self.close = transport.write, transport.close

    def data_received(self, data):
        self.heard += data

    def connection_lost(self, exc):
        self.is_closed = True

    def send(self, data):
        self.heard = b""
        self.write(data.encode() + b"\r\n" if isinstance(data, str) else data)

    def ask(self, data):
        self.send(data)
        self._ring.until(lambda: self.heard or self.is_closed)
        return self.heard


def kafka(wire, name, **request):
    api = _APIS[name]
    version = api.usual_version
    frame = wire.ask(request_frame(api, version, request))
    return api.response.decode(version, frame, 8 + (version >= api.flexible))


class TunedRing(StreamRing):
    """A ring whose nodes are in the datacenters `sites`, one letter for each."""

    def __init__(self, seed, sites, settings):
        self._sites, self._settings, self._sessions = sites, settings, {}
        super().__init__(seed, len(sites))
        self.run = self.loop.run

    def _server(self, index, members):
        machine = self.machines[index]
        members = [replace(it, datacenter=self._sites[at]) for at, it in enumerate(members)]
        config = super()._server(index, members).config
        listen = config.listen | {name: f"{machine.host}:{DOORS[name].port}" for name in DOORS}
        config = replace(config, listen=listen, datacenter=self._sites[index], **self._settings)
        return NodeServer(
            config, machine.loop, store="memory", on_fatal=self.failures.append, machine=machine
        )

    def until(self, condition):
        assert self.run(TIMEOUT_MS, condition)

    def finish(self, coroutine):
        task = self.loop.create_task(coroutine)
        self.until(task.done)
        return task.result()

    def cut(self, side, others=None):
        """Drop the packets between these nodes and the others, by default all the rest."""
        for index in others or range(len(self.machines)):
            for own in side if index not in side else ():
                hosts = self.machines[own].host, self.machines[index].host
                self.network.cut(*hosts)
                self.network.cut(*reversed(hosts))

    def restart(self, node, after_ms=200):
        self.kill(node)
        self.run(after_ms)
        self.start(node)
        self.until(lambda: self.servers[node].is_serving)

    def add_role(self, name, *, is_superuser=False):
        roles, outcomes = self.servers[0].node.roles, []
        stored = (hashed(digest_of(PASSWORD), bytes(SALT_SIZE), CHEAP),)
        role = Role(name, is_superuser=is_superuser, can_login=True, passwords=stored)
        roles.change(name, partial(changes.create, roles, role), outcomes.append)
        self.until(lambda: outcomes == [None])

    def cql(self, node, text, role="root", level=ConsistencyLevel.ONE):
        """Run a statement on the role's connection to a node, and return its answer."""
        if (node, role) not in self._sessions:
            address, login = self.address(node, "cql"), (role, PASSWORD)
            self._sessions[node, role] = Statements(self.network, "client", address, login)
        session = self._sessions[node, role]
        answer = session.ask(text, level)
        self.until(lambda: not session.waiting)
        return answer

    def insist(self, node, text, level=ConsistencyLevel.ONE):
        for _ in range(100):
            if (answer := self.cql(node, text, level=level)).is_done:
                return answer
            self.run(200)
        raise AssertionError((text, answer))

    def http(self, node, path):
        login = b64encode(f"root:{PASSWORD}".encode()).decode()
        request = f"GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {login}\r\n"
        return Wire(self, node, "http").ask(request)


def _quick_logins(env, roles, _threads, **options):
    return Logins(env, roles, ImmediateSyncer(), cost=CHEAP, **options)


@contextmanager
def tuned_ring(sites="aaa", seed=0, boot_ids=(), **settings):
    """Yield a started ring with the superuser root and the table `shop.t`, of which all have a copy."""
    with (
        uncollected(),
        mock.patch.object(running_node, "Logins", _quick_logins),
        # The kit's machines have no users.
        mock.patch.object(transport, "check_peer_user", return_value=None),
        mock.patch.object(Endpoint, "write_eof", Endpoint.close),  # The kit has no half-close.
    ):
        ring = TunedRing(seed, sites, settings)
        for machine, boot_id in zip(ring.machines, boot_ids, strict=False):
            machine.boot_id = boot_id.encode()
        try:
            ring.start_all()
            ring.add_role("root", is_superuser=True)
            copies = f"{{'class': 'SimpleStrategy', 'replication_factor': {len(sites)}}}"
            ring.insist(0, f"CREATE KEYSPACE IF NOT EXISTS shop WITH replication = {copies}")
            ring.insist(0, "CREATE TABLE IF NOT EXISTS shop.t (k int PRIMARY KEY, v int)")
            yield ring
            assert ring.complaints() == []
        finally:
            ring.close()
