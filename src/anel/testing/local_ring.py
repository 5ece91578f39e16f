"""The ring that `anel.testing.cluster` returns, which runs in a thread of this process."""

import asyncio
import os
import shutil
import tempfile
import uuid
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, Self, TypedDict, Unpack

import msgspec

from anel.config import (
    Aws,
    GroupLayout,
    InitialMember,
    NodeConfig,
    Passwords,
    RedisDatabase0,
    RedisGroups,
    Routing,
)
from anel.config.settings import default_redis_groups
from anel.data.schema.schema import Table
from anel.env import Address
from anel.errors import AnelError, NotReady, Unavailable
from anel.limits import VNODES_PER_NODE
from anel.membership.endpoint import Standing
from anel.metadata.schema_changes import Done
from anel.node.node import Node
from anel.registry import INTERNODE, base_ports
from anel.ring.allocation import initial_tokens
from anel.ring.ring import META as RING_META
from anel.ring.ring_view import RING_ID_SIZE, decode, encode
from anel.runtime.in_process.log_tap import LogTap
from anel.runtime.in_process.loop_thread import LoopThread
from anel.runtime.leaving import Departure
from anel.runtime.machine import Machine, RealMachine
from anel.security.password import SALT_SIZE, digest_of, hashed
from anel.security.role import Role
from anel.storage.binding.availability import RUN_TESTS, require_disk_store
from anel.storage.memory import MemoryStore
from anel.testing import clock
from anel.testing.collector import collector
from anel.testing.free_ports import HOST, FreePorts
from anel.testing.local_node import CHANGE_SECONDS_MAX, LocalNode
from anel.testing.recording import Recording
from anel.testing.removed import refuses_removed
from anel.testing.rules import Doing, Key, Rule, Rules
from anel.testing.verdict import RecordingValidator, Verdict

SETTLE_SECONDS_MAX = 20.0
SETTLE_STEP_SECONDS = 0.05

type Durability = Literal["group", "periodic", "none"]
type Stores = Mapping[str, MemoryStore]  # By node id, in the order of the nodes.


class Which(TypedDict, total=False):
    """Selects the requests that a rule matches; see `LocalRing.refuse_next`."""

    door: str
    doing: Doing
    key: Key
    after: bool


def unfrozen_machine() -> RealMachine:
    """Return this machine with clocks that a test cannot freeze."""
    machine = RealMachine()
    machine.now_ns, machine.wall_ns = clock.monotonic_ns, clock.time_ns
    return machine


class LocalRing:
    """Nodes of one ring on one loop; stopped by `stop()` or at the end of a `with` block.

    `anel.testing.cluster` documents most arguments.

    Args:
        machine: Provides the nodes' clocks; by default `unfrozen_machine()`.
        first_ports: Fixed ports for node 0, by door; all other ports are chosen freely.
        on_door_open: See `WatchedServer`.
        twin_of: What `save` has returned for another ring of this size, to start with its data.

    Attributes:
        nodes: The nodes, by index.
    """

    @refuses_removed
    def __init__(
        self,
        nodes: int,
        *,
        store: str = "rocksdb",
        durability: Durability = "group",
        replication: int = 3,
        places: Sequence[tuple[str, str]] = (),
        routing: Routing = "one-hop",
        redis_database_0: RedisDatabase0 = "spread",
        group_layout: GroupLayout = "per-set",
        bundles: bool = True,
        lease_pops: bool = False,
        roles: Mapping[str, str] | None = None,
        machine: Machine | None = None,
        redis_groups: RedisGroups | None = None,
        first_ports: Mapping[str, int] | None = None,
        on_door_open: Callable[[object], None] | None = None,
        twin_of: Stores | None = None,
    ) -> None:
        if store != "memory":
            require_disk_store(f'choose the store "memory", or {RUN_TESTS}')
        self._machine = machine or unfrozen_machine()
        self._on_door_open = on_door_open
        self.nodes: list[LocalNode] = []
        self._store = store
        self._folder = Path(tempfile.mkdtemp(prefix="anel-ring-"))
        self._ports = FreePorts()
        self._tap = LogTap()
        collector.acquire(self)
        self._thread = LoopThread("anel ring")
        self._rules = Rules()
        self._recording = Recording()
        self._is_stopped = False
        try:
            configs = _configs(
                list(twin_of or (uuid.uuid4().hex for _ in range(nodes))),
                self._folder,
                self._ports,
                replication=replication,
                durability=durability,
                places=places,
            )
            for door, port in (first_ports or {}).items():
                configs[0].listen[door] = f"{HOST}:{port}"
            for config in configs:
                passwords: Passwords = "required" if roles else "off"
                changed = msgspec.structs.replace(
                    config,
                    routing=routing,
                    redis_database_0=redis_database_0,
                    group_layout=group_layout,
                    redis_groups=redis_groups or default_redis_groups(routing),
                    bundles=bundles,
                    resp=msgspec.structs.replace(config.resp, lease_pops=lease_pops),
                    passwords=passwords,
                )
                self._make(changed)
            if twin_of:
                ring_id = os.urandom(RING_ID_SIZE)
                for node, saved in zip(self.nodes, twin_of.values(), strict=True):
                    node.server.replace_store(_branched(saved, ring_id))
            self._ports.ready()
            self._start_all(self.nodes)
            if roles:
                self._make_superusers(roles)
        except BaseException:
            self.stop()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def contact_points(self) -> list[Address]:
        """Return each node's CQL address, in the form that `cassandra.cluster.Cluster` takes.

        There is no need to set the driver's `port`: the nodes report each other's ports.
        """
        return [node.address("cql") for node in self.nodes]

    def partition(self, *groups: Iterable[int]) -> None:
        """Cut the links between groups of node indexes, until `heal` or another partition.

        A node that is in no group can still reach every node, but relays nothing between groups.

        Raises:
            ValueError: A node is in two groups, or does not exist.
        """
        group_of: dict[int, int] = {}
        for number, group in enumerate(groups):
            for index in group:
                if index in group_of:
                    raise ValueError(f"node {index} is in two groups")
                self._check_index(index)
                group_of[index] = number
        for node in self.nodes:
            own = group_of.get(node.index)
            cut = tuple(
                peer.id.hex()
                for peer in self.nodes
                if own is not None and group_of.get(peer.index, own) != own
            )
            node.suffer(cut=cut)

    def cut_link(self, one: int, other: int, *, one_way: bool = False) -> None:
        """Silently cut the network between two nodes, until `heal`.

        Within seconds the ring relays their link through a third node that reaches both.

        Args:
            one_way: Cut only the connections that `one` dials to `other`.

        Raises:
            ValueError: A node does not exist, or both are the same.
        """
        self._check_index(one)
        self._check_index(other)
        if one == other:
            raise ValueError(f"a link has two ends, but both are node {one}")
        for source, destination in [(one, other)] if one_way else [(one, other), (other, one)]:
            node = self.nodes[destination]
            node.suffer(cut_links=(*node.server.faults.cut_links, self.nodes[source].id.hex()))

    def _check_index(self, index: int) -> None:
        if not 0 <= index < len(self.nodes):
            raise ValueError(
                f"node {index} is not in this ring of {len(self.nodes)}; for more nodes "
                "mark the test with @pytest.mark.anel_aws(nodes=3) or "
                "@pytest.mark.anel_kafka(nodes=3), or set anel_nodes for anel_ring"
            )

    def add(self) -> LocalNode:
        """Add a node to the ring, and wait until it holds its share of the data.

        Raises:
            AnelError: The node cannot join, or does not join in time.
        """
        return self._join()

    def replace(self, index: int) -> LocalNode:
        """Replace a stopped node permanently with a new one, and return the new node.

        Raises:
            ValueError: The node is not stopped.
            AnelError: The new node cannot join, or does not join in time.
        """
        dead = self.nodes[index]
        if dead.state != "stopped":
            raise ValueError(f"node {index} is {dead.state}, and only a dead one is replaced")
        heir = self._join(replaces=dead.id.hex())
        dead.server.departure = Departure(f"node {heir.index} has its place", is_wanted=False)
        return heir

    def _join(self, replaces: str = "") -> LocalNode:
        index = len(self.nodes)
        running = [node for node in self.nodes if node.server.is_running]
        config = msgspec.structs.replace(
            self.nodes[0].config,
            data=str(self._folder / f"node{index}"),
            node_id=uuid.uuid4().hex,
            number=index,
            tokens=[],
            initial_ring=[],
            seeds=["{}:{}".format(*node.address("internode")) for node in running],
            replaces=replaces,
            listen=_listen(self._ports),
        )
        self._ports.ready()
        node = self._make(config)
        self._start_all([node])

        def is_in() -> bool:
            views = [each.server.node.ring.view for each in (*running, node)]
            return all(view.change is None and view.member(node.id) for view in views)

        if not self.until(is_in, CHANGE_SECONDS_MAX):
            raise NotReady(f"node {index} has not joined in time; its log_lines() may say why")
        return node

    def _make(self, config: NodeConfig) -> LocalNode:
        node = LocalNode(
            len(self.nodes),
            config,
            self._thread,
            self._tap,
            store=self._store,
            machine=self._machine,
        )
        node.server.on_door_open = self._on_door_open
        node.server.rules, node.server.recording = self._rules, self._recording
        self.nodes.append(node)
        return node

    def slow(self, index: int, ms: int) -> None:
        """Delay all messages from a node to the other nodes by `ms`, until `heal`.

        Every request that needs a reply from this node takes `ms` longer, and so do its own
        clients' requests that involve other nodes. Beyond a few hundred milliseconds, the other
        nodes start to suspect that it is dead.
        """
        self.nodes[index].suffer(delay_ms=ms)

    def skew(self, index: int, ms: int) -> None:
        """Set a node's clock ahead, or back when `ms` is negative, until `heal`.

        Nodes refuse to talk to a node whose clock is more than half a second ahead of them.
        """
        self.nodes[index].suffer(skew_ms=ms)

    def fill_disk(self, index: int) -> None:
        """Simulate a full disk until `heal`: the node refuses all writes, and may stop."""
        self.nodes[index].suffer(full_disk=True)

    def refuse_next(self, requests: int = 1, **which: Unpack[Which]) -> Rule:
        """Refuse the next matching requests with the door's own error, until `heal`.

        Args:
            requests: How many requests to refuse.
            which: Filters, each of which matches everything if omitted: `door` ("resp", "cql"
                or "http"), `doing` ("read" or "write"), and `key` (a partition key as text,
                bytes or an integer; for HTTP, the path). With `after=True` the request takes
                effect first, and is then refused.

        Returns:
            The rule, whose `met` counts the requests that it has affected.
        """
        return self._rule(Rule("refuse", requests, **which))

    def time_out_next(self, requests: int = 1, **which: Unpack[Which]) -> Rule:
        """Fail the next matching requests at once with a timeout error; see `refuse_next`."""
        return self._rule(Rule("time out", requests, **which))

    def delay_next(self, requests: int = 1, *, ms: int, **which: Unpack[Which]) -> Rule:
        """Delay the next matching requests by `ms`; see `refuse_next` for the filters.

        With `after=True` they take effect at once, and only the reply is delayed.
        """
        return self._rule(Rule("delay", requests, ms=ms, **which))

    def _rule(self, rule: Rule) -> Rule:
        return self._thread.call(lambda: self._rules.add(rule))

    def record(self) -> None:
        """Start recording the writes that the doors acknowledge, for `verdict`."""
        self._thread.call(self._begin_recording)

    def _begin_recording(self) -> None:
        self._recording.covered_to = lambda *key: self._judge().covered_to(*key)
        self._recording.begin()

    def _judge(self) -> RecordingValidator:
        running = [node.server.node for node in self.nodes if node.server.is_running]
        return RecordingValidator(running, self._recording)

    def verdict(self) -> Verdict:
        """Restore the ring, and check that it has kept every acknowledged write.

        This ends the recording. docs/testing/fixtures.md lists the limits of the check.

        Raises:
            ValueError: `record` was not called before.
        """
        if not self._recording.is_on:
            raise ValueError(
                "nothing was recorded: call ring.record() before the test's writes"
            )
        self.restore()
        self._recording.is_on = False
        verdict = self._thread.wait(self._judge().verdict(SETTLE_SECONDS_MAX))
        self._thread.call(self._recording.end)
        return verdict

    def heal(self) -> None:
        """End all partitions, cut links, delays, clock skews, full disks and request rules.

        A node that had a full disk is restarted. The call returns once the serving nodes see
        each other as alive, so that the next request finds its replicas.
        """
        self._thread.call(self._rules.clear)
        for node in self.nodes:
            node.recover()
        self.until(self._see_each_other)

    def restore(self) -> None:
        """Call `heal`, resume paused nodes, and start stopped ones."""
        self.heal()
        for node in self.nodes:
            if node.state == "paused":
                node.resume()
        self._start_all([node for node in self.nodes if node.state == "stopped"])

    def save(self) -> Stores:
        """Return copies of the stores as of one instant. All nodes must be running, in memory."""

        def copy(node: LocalNode) -> MemoryStore:
            assert isinstance(node.server.store, MemoryStore)
            return node.server.store.copy()

        return self.call(lambda: {node.id.hex(): copy(node) for node in self.nodes})

    def load(self, stores: Stores) -> None:
        """End all faults, and restart the ring with the nodes and the data that `save` has found."""
        self._thread.call(self._recording.end)
        self.heal()
        for node in self.nodes:
            node.kill()
        del self.nodes[len(stores) :]
        for node in self.nodes:
            node.server.departure = None
            node.server.replace_store(stores[node.id.hex()].copy())
        self._start_all(self.nodes)

    def stop(self) -> None:
        """Stop every node and remove the data. Calling it again does nothing."""
        if self._is_stopped:
            return
        self._is_stopped = True
        try:
            for node in self.nodes:
                node.kill()
        finally:
            self._thread.close()
            self._ports.close()
            self._tap.close()
            collector.release(self)
            shutil.rmtree(self._folder, ignore_errors=True)

    def create_keyspace(
        self, name: str, *, replication: int | None = None, first_copy: bool = False
    ) -> None:
        """Create a keyspace, and wait until every reachable node has it.

        Raises:
            RequestRefused: The name is taken or not allowed, or the replication is too high.
            RequestFailed: Too few nodes answered.
        """
        replicas = replication or min(3, len(self.nodes))
        self._change(
            lambda node, done: node.schema.create_keyspace(
                name, replicas, first_copy=first_copy, done=done
            )
        )

    def _make_superusers(self, passwords: Mapping[str, str]) -> None:
        made = {
            name: Role(
                name,
                is_superuser=True,
                can_login=True,
                passwords=(hashed(digest_of(password), os.urandom(SALT_SIZE)),),
            )
            for name, password in passwords.items()
        }
        self._change(lambda node, done: node.roles.change("superusers", lambda: made, done))
        self.until(lambda: all(set(made) <= _role_names(node) for node in self.nodes))

    def drop_keyspace(self, name: str) -> None:
        """Drop a keyspace and all its data."""
        self._change(
            lambda node, done: node.schema.change(
                f"drop keyspace {name}", lambda schema, _: schema.drop_keyspace(name), done
            )
        )

    def keyspaces(self) -> list[str]:
        """List the names of all keyspaces, including `redis`."""
        return [keyspace.name for keyspace in self._serving().server.node.schema.keyspaces()]

    def empty(self) -> None:
        """Truncate every table, and end any recording. All nodes must be running.

        Raises:
            RequestFailed: A node did not confirm it in time.
        """
        self._thread.call(self._recording.end)
        tables = [
            table
            for keyspace in self._serving().server.node.schema.keyspaces()
            for table in keyspace.tables
        ]
        for table in tables:
            self._thread.wait(self._truncate(table))

    def ask[T](self, index: int, begin: Callable[[Node, Callable[[T], None]], None]) -> T:
        """Call a node's callback-style internals on the ring's loop, and wait for the result.

        Args:
            begin: Called with node `index` and with a callback that takes the result.
        """

        async def step() -> T:
            answer: asyncio.Future[T] = self._thread.loop.create_future()
            begin(self.nodes[index].server.node, answer.set_result)
            return await answer

        return self._thread.wait(step())

    def call[T](self, function: Callable[[], T]) -> T:
        """Run a function on the ring's event loop and return its result."""
        return self._thread.call(function)

    def wait[T](self, steps: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the ring's event loop and return its result."""
        return self._thread.wait(steps)

    def until(self, holds: Callable[[], bool], seconds: float = SETTLE_SECONDS_MAX) -> bool:
        """Poll `holds` on the ring's loop; return whether it became true in time."""
        return self._thread.until(holds, seconds)

    async def _truncate(self, table: Table) -> None:
        # The other nodes may not yet see a node that has just started as alive.
        async with asyncio.timeout(SETTLE_SECONDS_MAX):
            while isinstance(outcome := await self._truncate_once(table), Unavailable):
                await asyncio.sleep(SETTLE_STEP_SECONDS)
        if outcome is not None:
            raise outcome

    def _truncate_once(self, table: Table) -> asyncio.Future[AnelError | None]:
        outcome: asyncio.Future[AnelError | None] = self._thread.loop.create_future()
        self._serving().server.node.coordinator.truncate(table, outcome.set_result)
        return outcome

    def _serving(self) -> LocalNode:
        node = next((node for node in self.nodes if node.state == "serving"), None)
        if node is None:
            raise NotReady("no node of the ring serves; start one with ring.nodes[k].start()")
        return node

    def _start_all(self, nodes: list[LocalNode]) -> None:
        async def start() -> None:
            # One task each, so that every node logs in its own context.
            outcomes = await asyncio.gather(
                *(node.begin() for node in nodes), return_exceptions=True
            )
            for outcome in outcomes:
                if outcome is not None:
                    raise outcome

        self._thread.wait(start())
        self.until(self._know_each_other)  # Otherwise a driver would miss some nodes.

    def _know_each_other(self) -> bool:
        """Return whether every running node knows where the others' doors are."""
        running = [node.server.node for node in self.nodes if node.server.is_running]
        known = [
            (node.membership.endpoint(other.settings.node), other.settings.doors)
            for node in running
            for other in running
            if other is not node
        ]
        return all(one and one.states.items() >= dict(doors).items() for one, doors in known)

    def _see_each_other(self) -> bool:
        """Return whether no serving node suspects another."""
        serving = [node.server.node for node in self.nodes if node.state == "serving"]
        seen = (
            node.membership.endpoint(other.settings.node)
            for node in serving
            for other in serving
            if other is not node
        )
        return all(each is None or each.standing is Standing.ALIVE for each in seen)

    def _change(self, change: Callable[[Node, Done], None]) -> None:
        node = self._serving()

        async def ask() -> None:
            outcome: asyncio.Future[AnelError | None] = self._thread.loop.create_future()
            change(node.server.node, outcome.set_result)
            refusal = await outcome
            if refusal is not None:
                raise refusal

        self._thread.wait(ask())


def _role_names(node: LocalNode) -> set[str]:
    return {role.name for role in node.server.node.roles}


def _branched(saved: MemoryStore, ring_id: bytes) -> MemoryStore:
    store, view = saved.copy(), saved.get_meta(RING_META)
    assert view is not None
    store.put_meta(RING_META, encode(decode(view).branched(ring_id)))
    return store.copy()  # In which that write counts as synced.


def _configs(
    ids: Sequence[str],
    folder: Path,
    ports: FreePorts,
    *,
    replication: int,
    durability: Durability,
    places: Sequence[tuple[str, str]],
) -> list[NodeConfig]:
    """Return the settings of a new ring's nodes, with tokens and reserved ports."""
    count = len(ids)
    listens = [_listen(ports) for _ in range(count)]
    stands = places or [("datacenter1", "rack1")] * count
    members = [
        InitialMember(
            node_id=id_,
            address=listen[INTERNODE],
            tokens=tokens,
            datacenter=datacenter,
            rack=rack,
        )
        for id_, listen, tokens, (datacenter, rack) in zip(
            ids, listens, initial_tokens(count, VNODES_PER_NODE), stands, strict=True
        )
    ]
    return [
        NodeConfig(
            cluster_name=f"test-{members[0].node_id[:8]}",
            data=str(folder / f"node{index}"),
            node_id=member.node_id,
            number=index,
            datacenter=member.datacenter,
            rack=member.rack,
            durability=durability,
            replication=replication,
            heal_after_s=0,  # The ring changes only when the test says so, however long it runs.
            listen=listen,
            aws=Aws(accept_unenforced_settings=True),
            initial_ring=members,
            agreement="groups",  # So that a ring in several datacenters is born with its groups.
        )
        for index, (member, listen) in enumerate(zip(members, listens, strict=True))
    ]


def _listen(ports: FreePorts) -> dict[str, str]:
    return {door: f"{HOST}:{ports.take()}" for door in base_ports()}
