"""Whole nodes in virtual time with all doors open, and the pasts that their ring can have."""

from asyncio import Event, sleep

from anel.config import Kafka, NodeConfig, Resp
from anel.registry import DOORS, INTERNODE, INTERNODE_PORT
from anel.runtime.server import NodeServer
from anel.simulation.world import EPOCH_US
from tests.kit.streams.machine import SimulatedMachine
from tests.kit.streams.ring import StreamRing

SESSION_MS = 6_000  # Of Kafka's consumers: the least that is allowed.
_ELECTION_S = 1.5  # status.md: a leader is replaced within "about a second".


class Stage(StreamRing):
    def __init__(self, plan, random):
        self.plan, self.random, self._skipped_us = plan, random, 0
        self.is_healthy = Event()
        self._leaver = plan.nodes if plan.past == "left" else None
        super().__init__(plan.seed, plan.nodes if self._leaver is None else plan.nodes + 1)
        for number, machine in enumerate(random.sample(self.machines, plan.nodes)):
            machine.skew_us = (-500, 500, 0)[number % 3] * plan.skew
        self.start_all()
        self.loop.run(1_000 * _ELECTION_S)

    def _server(self, index, members):
        machine = self.machines[index]
        ports = {door: DOORS[door].port for door in ("resp", "cql", "aws", "kafka")}
        ports[INTERNODE] = INTERNODE_PORT
        config = NodeConfig(
            node_id=f"{index + 1:032x}",
            initial_ring=members,
            seeds=[] if members else [f"{self.machines[0].host}:{INTERNODE_PORT}"],
            group_layout=self.plan.groups,
            redis_groups="one" if self.plan.groups == "per-set" else "many",
            purge_interval_s=self.plan.purge_s,
            listen={door: f"{machine.host}:{port}" for door, port in ports.items()},
            resp=Resp(notify_keyspace_events="EA"),
            kafka=Kafka(consumer_session_timeout_ms=SESSION_MS),
            insecure_open_scripts=True,
        )
        return NodeServer(
            config, machine.loop, store="memory", on_fatal=self.failures.append, machine=machine
        )

    def now(self):
        """Return the true time of day in ms."""
        return (EPOCH_US + self._skipped_us) / 1e3 + self.loop.now_ns / 1e6

    def lasting_nodes(self):
        """List the nodes that clients may use, since they will not leave."""
        return [index for index in range(len(self.servers)) if index != self._leaver]

    async def recover(self):
        """Wait until the ring is healthy: all nodes serve, are linked, and could elect."""
        while not self.is_whole():
            await sleep(0.05)
        await sleep(_ELECTION_S)

    async def _restart(self, nodes, is_clean, days=0):
        for node in nodes:
            if is_clean:
                await self.servers[node].drain(0.5)
                self.servers[node].stop()
            else:
                self.kill(node)
        await sleep(self.random.uniform(0.2, 2))
        self._skipped_us += days * 86_400 * 10**6
        for node in nodes:
            self.machines[node].skew_us += days * 86_400 * 10**6
            self.start(node)

    # The pasts.

    async def fresh(self):
        pass

    async def idle(self):
        await sleep(70)  # Longer than the leases between doors.

    async def restarted(self):
        await self._restart(self.living(), is_clean=True)

    async def crashed(self):
        await self._restart(self.living(), is_clean=False)

    async def weekend(self):
        await self._restart(self.living(), is_clean=True, days=3)

    async def one_restarted(self):
        await self._restart([self.random.choice(self.living())], self.random.random() < 0.5)

    async def new_leader(self):
        for server in self.random.sample(self.servers, min(3, len(self.servers))):
            server.pause()
            await sleep(_ELECTION_S)
            server.resume()
            await sleep(0.5)

    async def joined(self):
        index = len(self.servers)
        self.machines.append(SimulatedMachine(self.network, f"10.0.0.{index + 1}"))
        self.servers.append(self._server(index, []))
        self.start(index)

    async def left(self):
        leaver, outcomes = self.servers[self._leaver].node, []
        self.servers[0].node.change_requests.leave(leaver.settings.node, outcomes.append)
        while not leaver.ring.has_left:
            await sleep(0.05)
            assert not any(outcomes), outcomes
        self.servers.pop(self._leaver).stop()


PASTS = [
    "fresh",
    "idle",
    "restarted",
    "crashed",
    "weekend",
    "one_restarted",
    "new_leader",
    "joined",
    "left",
]
