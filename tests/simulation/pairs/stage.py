"""Whole nodes in virtual time with one door open, and clients that speak its wire protocol."""

import asyncio
import logging
import re
from functools import partial
from logging.handlers import BufferingHandler

from anel.config import Limits, NodeConfig
from anel.registry import DOORS, INTERNODE
from anel.runtime.server import NodeServer
from tests.kit.streams.loop import StreamLoop
from tests.kit.streams.ring import StreamRing
from tests.simulation.pairs.gate import Gate

TIMEOUT_MS = 8_000
TURN_NS = 50_000


def _timed_turn(loop, run_once=StreamLoop._run_once):
    """Give each turn a duration, so that a message can arrive between two slices of work."""
    is_busy = bool(loop._soon)
    run_once(loop)
    if is_busy and loop._soon:
        later = list(loop._soon)
        loop._soon.clear()
        loop.at(loop.now_ns + TURN_NS, partial(loop._soon.extend, later))


class Client(asyncio.Protocol):
    """One connection, which sends each request once the one before it is answered."""

    def connection_made(self, transport):
        self._transport, self._data, self._left = transport, b"", []

    def begin(self, requests):
        self._left, self.replies = list(requests), []
        self._next()

    def is_done(self):
        return not self._left

    def _next(self):
        self._data = b""
        if self._left:
            self._transport.write(self._left[0].data)

    def data_received(self, data):
        self._data += data
        if self._left and (reply := self._left[0].parse(self._data)) is not None:
            self.replies.append(reply)
            del self._left[0]
            self._next()

    def connection_lost(self, _):
        if self._left:
            self.replies.append(f"connection lost after {self._data[:15]}")
        self._left = []


class Stage(StreamRing):
    """A started ring behind a `Gate`, with a connection to node 0 for preparations and probes."""

    def __init__(self, nodes, group_layout, door, patch):
        self.door, self.gate, self._group_layout = door, Gate(), group_layout
        self._log = BufferingHandler(capacity=10_000)
        logging.getLogger().addHandler(self._log)
        self.gate.install(patch)
        patch.setattr(StreamLoop, "_run_once", _timed_turn)
        super().__init__(1, nodes)
        for machine in self.machines:
            machine.disk.sync_us_max = 400
        self.start_all()
        self.loop.run(1_500)
        self._own = self.connect(0)

    def _server(self, index, members):
        machine, door = self.machines[index], self.door.name
        config = NodeConfig(
            cluster_name="pairs",
            node_id=members[index].node_id,
            initial_ring=members,
            listen={
                door: f"{machine.host}:{DOORS[door].port}",
                INTERNODE: members[index].address,
            },
            group_layout=self._group_layout,
            redis_groups="one" if self._group_layout == "per-set" else "many",
            limits=Limits(),
            insecure_open_scripts=True,
        )
        return NodeServer(
            config, machine.loop, store="memory", on_fatal=self.failures.append, machine=machine
        )

    def complaints(self):
        """Add the exceptions that nodes have logged, since an internal error may be serial too."""
        logged = [self._log.format(each) for each in self._log.buffer if each.exc_info]
        return super().complaints() + logged

    def connect(self, node):
        client = Client()
        address = self.address(node, self.door.name)
        task = self.loop.create_task(self.network.connect("client", address, lambda: client))
        assert self.loop.run(TIMEOUT_MS, task.done)
        self.ask(*self.door.greeting, client=client)
        return client

    def ask(self, *requests, client=None):
        client = client or self._own
        client.begin(requests)
        return self.wait(client)

    def prepare(self, *requests):
        """Send requests that must succeed, and return the last reply."""
        replies = self.ask(*requests)
        assert not any(re.search(self.door.errors, each) for each in replies), replies
        return replies[-1]

    def wait(self, client):
        assert self.loop.run(TIMEOUT_MS, client.is_done), f"no answer after {client.replies}"
        return client.replies
