"""Runs one node with its store, links and doors. Several can share an event loop.

    start   folder -> store -> node -> links; the doors open once the node is ready
    drain   the doors accept nothing new, and requests in flight finish
    stop    everything is closed cleanly; kill: as if the process had died

A running store that finds corruption records it on disk and serves no damaged data. The server
then restarts with the same addresses, and the store comes up empty, `recovering`.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING

from anel import __version__, manual
from anel.backup.node.backup_service import BackupService
from anel.backup.node.checkpoint_files import DiskCheckpoints
from anel.config import FunctionConfig, NodeConfig, parse_address
from anel.doors.http.door import StatusDoor
from anel.doors.http.functions import report_starting
from anel.doors.kit.activity import Activity
from anel.doors.kit.door import OpenDoor
from anel.doors.resp.scripts.texts import ScriptTexts
from anel.env import Address, NodeId, address_text, short
from anel.errors import ConfigurationError, CorruptData, PeerRefused
from anel.internode.handshake import Hello
from anel.internode.releases import outgrown_advice
from anel.node.node import Node
from anel.registry import DOORS, INTERNODE
from anel.runtime.admin.admin import NodeAdmin
from anel.runtime.admin.measures import (
    door_measures,
    link_measures,
    login_measures,
    request_measures,
)
from anel.runtime.admin.overload import OverloadWatch
from anel.runtime.admin.readiness import Readiness
from anel.runtime.admin.role_orders import RoleOrders
from anel.runtime.admin.scrub_progress import ScrubProgress
from anel.runtime.born import settings_of
from anel.runtime.cpu_wait import CpuWait
from anel.runtime.encryption_file import read_encryption_keys
from anel.runtime.env import RuntimeEnv
from anel.runtime.first_start import meet_ring
from anel.runtime.founding import Founding
from anel.runtime.host.door_backend import DoorBackend, sweep_when_ready
from anel.runtime.host.door_host import DoorHost
from anel.runtime.host.languages import teach, teach_scripts
from anel.runtime.identity import STORE, Identity, begin_life, is_first_start, next_life
from anel.runtime.leaving import Departure, epoch_without, leave
from anel.runtime.log_file import warn_loudly
from anel.runtime.lua.processes import LuaProcesses
from anel.runtime.machine import THIS_MACHINE, Machine
from anel.runtime.net.certificates import Certificates, Guard, NodeGuard
from anel.runtime.net.client_quota import ClientQuota
from anel.runtime.net.listener import Listener
from anel.runtime.net.ports import Ports, vital_task
from anel.runtime.net.reached import reached, sent_to_loopback
from anel.runtime.net.seeds import find_members
from anel.runtime.net.transport import Transport
from anel.runtime.net.wiretap import Wiretap
from anel.runtime.open_files import clients_max
from anel.runtime.own_store import OwnStore, StoreKind
from anel.runtime.reserve import Reserve
from anel.runtime.siblings import Siblings
from anel.runtime.threads import PASSWORD_THREADS, ThreadPool, load
from anel.runtime.upkeep import Upkeep
from anel.runtime.usage import usage
from anel.security.encryption import EncryptionKeys
from anel.security.guests import Guest, open_port_warnings
from anel.security.logins import Logins
from anel.storage.folder import aside_in
from anel.storage.records import RecordStore
from anel.storage.rocks import RocksStore
from anel.system.sockets import HAS_UNIX_SOCKETS

if TYPE_CHECKING:
    from anel.functions.runner import Runner
    from anel.runtime.declared.creator import Creator

log = logging.getLogger("anel.server")

WAITS_MS = 1_000  # If startup takes longer, the HTTP port opens to report why.
_PROPOSING_S = 0.02
_FUNCTIONS_DRAIN_S = 2.0  # A call that takes longer is killed, and repeated by another node.
_FUNCTIONS = "anel.runtime.functions.hosting"


class NodeServer:
    """One node on an event loop.

    Args:
        config: The node's settings. A door at port 0 gets a free port, and keeps it across
            restarts.
        loop: The loop on which `start`, `drain` and `stop` must be called.
        store: The kind of store. With `memory`, nothing outlives this object, not even the
            node's id.
        on_fatal: Called with an error that has killed the node, such as a failed fsync or a
            store that cannot be reopened. The caller should then end the process.
        machine: Provides the clocks, randomness and ports.
        settings: The file that `config` came from. Its `tls` table is reloaded on change.
        siblings: The machine's other processes, or None if this is the only one.

    Attributes:
        node: The running node; available only between `start` and `stop`.
        addresses: The listening address of each door and of `internode`.
        reached: The advertised addresses.
        failure: The error that was passed to `on_fatal`.
        functions: Runs the node's functions, if it has any.
        sources: What each open door offers to functions as event sources (`OpenDoor.sources`).
        links: The class of the node's transport.
        departure, leaving: How the node left its ring, and the task that then drains it.
        when_gone: Callbacks that get the `Departure` once a node that left its ring has
            stopped.
    """

    links: type[Transport] = Transport

    def __init__(
        self,
        config: NodeConfig,
        loop: asyncio.AbstractEventLoop,
        *,
        store: StoreKind = "rocks",
        on_fatal: Callable[[BaseException], None] | None = None,
        machine: Machine = THIS_MACHINE,
        settings: Path | None = None,
        siblings: Siblings | None = None,
    ) -> None:
        self.config = config
        self.ports = Ports(loop, self._listener_of, self._guard_of, self._fatal)
        self.addresses = self.ports.addresses
        self.listeners = self.ports.listeners
        self.reached: dict[str, Address] = {}
        self.failure: BaseException | None = None
        self.env: RuntimeEnv | None = None
        self.transport: Transport | None = None
        self.departure: Departure | None = None
        self.leaving: asyncio.Task[None] | None = None
        self.when_gone: list[Callable[[Departure], None]] = []
        self.functions: Runner | None = None
        self.sources: dict[str, object] = {}
        self._loop = loop
        self._machine = machine
        self._settings = settings
        self._siblings = siblings
        self._store_kind: StoreKind = store
        self._disk = OwnStore(config, loop, machine, kind=store, fatal=self._fatal)
        self._founding = Founding(config)
        self._on_fatal = on_fatal
        self._data = Path(config.data)
        self._faults_at = str(self._data.absolute()) if config.faults else ""
        self._node: Node | None = None
        self.store: RecordStore | None = None
        self._reserve: Reserve | None = None
        self._upkeep: Upkeep | None = None
        self._scrub: ScrubProgress | None = None
        self._cpu_wait: CpuWait | None = None
        self._password_threads: ThreadPool | None = None
        self._vector_thread: ThreadPool | None = None
        self._checkpoint_thread: ThreadPool | None = None
        self._checkpoints: DiskCheckpoints | None = None
        self._lua: LuaProcesses | None = None
        self._backups: BackupService | None = None
        self._orders: asyncio.Server | None = None
        self._backends: list[DoorBackend] = []
        self._readiness: Readiness | None = None
        self._creator: Creator | None = None
        self._identity: Identity | None = None
        self._certificates: Certificates | None = None
        self._overload = OverloadWatch(self.listeners, loop.time)
        self._opening: asyncio.Task[None] | None = None
        self._logins: Logins | None = None
        self._activity: Activity | None = None
        self._encryption = EncryptionKeys()
        self._quota: ClientQuota | None = None
        self._make_host: Callable[..., DoorHost] | None = None
        self._restarting: asyncio.Task[None] | None = None
        self._start_empty: Callable[[], None] | None = None  # See `NodeAdmin`.
        self._is_serving = asyncio.Event()
        self._process = b""
        self._started_ns = 0

    @property
    def node(self) -> Node:
        assert self._node is not None, "the node is not running"
        return self._node

    @property
    def is_running(self) -> bool:
        """True between `start` and `stop` or `kill`."""
        return self._node is not None

    @property
    def is_damaged(self) -> bool:
        """Whether the store has found corruption, so that the node is about to restart."""
        return self.store is not None and self.store.found_corrupt

    @property
    def is_serving(self) -> bool:
        """Whether the doors are open."""
        return self._is_serving.is_set() and self.departure is None

    @property
    def waits_for(self) -> str:
        """Why the node fails its readiness check, or "" if it passes."""
        return "the node starts" if self._readiness is None else self._readiness.lacks()

    async def start(self) -> None:
        """Open the store, start the node, listen for peers. The doors open by themselves.

        Raises:
            ConfigurationError: A port or the folder is in use, a setting contradicts the
                folder, the declaration is wrong, or the ring runs a release that is too old.
            UnknownFormat: Another release wrote the folder.
            StorageError: The store cannot be opened.
        """
        assert self._node is None, "started twice"
        if self.departure is not None:
            raise ConfigurationError(self.departure.text)
        if self._store_kind == "rocks" and is_first_start(self._data):
            self._founding.hear(await meet_ring(self.config))
        if await self._starts(is_last=False):
            return
        # Retry outside the `except` block: the error's frames would keep the store's files
        # open.
        log.error("store damaged: found during startup; the damaged store is set aside")
        await asyncio.sleep(0)
        await self._starts(is_last=True)

    async def _starts(self, *, is_last: bool) -> bool:
        """Start the node; return False if the store found and recorded corruption."""
        self._started_ns = self._machine.now_ns()
        self._is_serving.clear()
        self._process = self._machine.draw(8)
        try:
            if self.config.declare.is_active:
                from anel.runtime.declared.creator import Creator

                self._creator = Creator(self.config)
            await self.ports.bind(self.config, self._machine)
            self.reached = await reached(self._loop, self.config, self.addresses)
            self._warn_of_loopback()
            node = self._build()
            assert self.transport is not None
            internode = self.ports.bound.pop(INTERNODE)
            await self.transport.start(node, internode, self._disk.log_buffer)
            node.start()
            find_members(self.config, node, self.transport)
        except BaseException as error:
            is_noted = self.is_damaged
            self.kill()
            if is_last or not (is_noted and isinstance(error, CorruptData)):
                raise
            return False
        node.when_ready(self._open_doors)
        assert self.env is not None
        self.env.set_timer(WAITS_MS, self._tell_that_it_waits)
        return True

    async def serving(self, timeout_s: float | None = None) -> None:
        """Wait until the doors are open, or the node has left its ring.

        Raises:
            TimeoutError: The doors did not open in time.
        """
        async with asyncio.timeout(timeout_s):
            if self.departure is None:
                await self._is_serving.wait()

    def _takes_requests(self) -> bool:
        return self.is_serving and not self.ports.is_draining

    def depart(self, departure: Departure) -> None:
        """Record how the node left its ring, and wake the callers of `serving`."""
        self.departure = departure
        self._is_serving.set()

    async def drain(self, timeout_s: float) -> bool:
        """Stop accepting requests, wait for those in flight, and close client connections.

        Returns:
            True if no request was cut off.
        """
        await self._drain_functions()  # First, since their handlers are clients of this node.
        self.ports.is_draining = True
        for backend in self._backends:
            backend.ready = False
        if self._node is not None:
            self._node.leave()
        until_s = self._loop.time() + timeout_s
        doors = list(self.listeners.values())
        ended = await asyncio.gather(*(door.drain(timeout_s) for door in doors))
        # Finish the proposals that peers forwarded before they learnt of the shutdown, and send
        # the last replies. Otherwise their clients would be told that the outcome is unknown.
        while self._loop.time() < until_s:
            is_asked = self._is_proposing() or self._is_known_to_be_here()
            await asyncio.sleep(_PROPOSING_S)
            if not is_asked:
                break
        return all(ended) and not self._is_proposing()

    async def _drain_functions(self) -> None:
        until_s = self._loop.time() + _FUNCTIONS_DRAIN_S
        if (functions := self.functions) is not None:
            functions.drain()
            while not functions.has_drained and self._loop.time() < until_s:
                await asyncio.sleep(_PROPOSING_S)
            functions.close()

    def _is_known_to_be_here(self) -> bool:
        return self._node is not None and bool(self._node.membership.unheard())

    def _is_proposing(self) -> bool:
        return self._node is not None and not self._node.proposers.is_idle

    def stop(self) -> None:
        """Shut down cleanly, with all applied writes on disk."""
        self._end(flush=True)

    def kill(self) -> None:
        """Stop as a crash would, without flushing or notifying peers."""
        self._end(flush=False)

    def pause(self) -> None:
        """Stop responding but keep connections open, as a stopped process would; for tests."""
        if self.env is not None and self.transport is not None:
            self.env.pause()
            self.transport.pause()
            for door in self.listeners.values():
                door.pause()

    def resume(self) -> None:
        if self.env is not None and self.transport is not None:
            self.transport.resume()
            for door in self.listeners.values():
                door.resume()
            self.env.resume()

    # Starting.

    def _build(self) -> Node:
        config, loop, machine = self.config, self._loop, self._machine
        self._reserve = Reserve(self._data) if self._store_kind == "rocks" else None
        self._identity = identity = self._begin_life()
        if config.tls.certificate:
            self._certificates = Certificates(config.tls, loop, self._settings)
            self._certificates.when_changed.append(self._tls_changed)
        self.transport = self.links(loop, self._hello, self._chance(), self._guard_of_nodes())
        self.env = env = RuntimeEnv(loop, self.transport, machine, self._fatal)
        self._password_threads = ThreadPool(env, PASSWORD_THREADS, "anel-password")
        self._vector_thread = ThreadPool(env, 1, "anel-vectors")
        self.store = store = self._disk.open(
            env, identity, has_served=self._founding.has_served
        )
        self._keep_reserve()  # Before the first write is acknowledged.
        if store.damage:
            log.error("store damaged: %s", store.damage)
        if aside := aside_in(store.damage):
            log.error(
                "keep %s: if no other node can refill this one, `anel salvage` recovers its "
                "data from there; see %s",
                *(aside, manual.DAMAGE),
            )
        doors = tuple(
            (name, address_text(self.reached[name])) for name in DOORS if name in self.addresses
        )
        self._encryption = read_encryption_keys(config.encryption_keys)
        settings = settings_of(
            self._founding.config,
            identity,
            self.reached[INTERNODE],
            doors,
            self._encryption.fingerprints,
            host_name=machine.host_name,
            process=self._siblings.process if self._siblings else None,
        )
        self._node = node = Node(env, store, settings, self._vector_thread)
        if isinstance(store, RocksStore):
            self._checkpoint_thread = thread = ThreadPool(env, 1, "anel-checkpoints")
            self._checkpoints = DiskCheckpoints(
                node,
                store,
                self._data,
                database=self._data / STORE / "live" / "db",
                cluster_name=config.cluster_name,
                worker=thread,
            )
            node.checkpoints.participant.files = self._checkpoints
            self._scrub = ScrubProgress(
                store.upkeep, self._data / STORE / "live", env.wall_us, thread
            )
        self._readiness = Readiness(
            node, self._takes_requests, lambda: self._creator.lacks if self._creator else ""
        )
        self._cpu_wait = CpuWait(
            machine, config.limits.timeout_stretch_max, node.stretch_timeouts
        )
        self._cpu_wait.sample()
        services = node.coordinator.services
        # A script that computes for too long gets its error before a write times out.
        self._lua = LuaProcesses(loop, lambda: services.write_timeout_ms / 2_000)
        scripts = ScriptTexts(node.store)
        teach(node.programs.register_evaluator, node.groups.expect_long_work)
        teach_scripts(node, self._lua, scripts, config.resp)
        node.membership.when_outlived.append(partial(self._disk.outlived, identity))
        node.when_refused.append(lambda refusal: loop.call_soon(self._fatal, refusal))
        node.health.refused_peers = self.transport.refused_peers
        self.transport.epoch_without = partial(epoch_without, node)
        self.transport.admits = self._admits
        node.ring.when_left.append(partial(leave, self, loop))
        self._upkeep = Upkeep(loop, store.work, self._look, now_ns=machine.now_ns)
        self._upkeep.start()
        self._make_host = partial(
            self._prepare_doors(node, env, self._upkeep, self._readiness), scripts=scripts
        )
        log.info(
            "node starting id=%s generation=%d release=%s store=%s durability=%s",
            identity.node.hex(),
            identity.generation,
            __version__,
            self._store_kind,
            config.durability,
        )
        return node

    def _warn_of_loopback(self) -> None:
        for text in sent_to_loopback(self.config, self.reached):
            warn_loudly(self.config, log, text)

    def _begin_life(self) -> Identity:
        config, draw = self.config, self._machine.draw
        if self._store_kind == "memory":
            return next_life(self._identity, config.cluster_name, config.id, draw)
        return begin_life(
            self._data,
            config.cluster_name,
            config.id,
            draw,
            has_served=self._founding.has_served,
        )

    def _guard_of_nodes(self) -> NodeGuard | None:
        known = self._certificates
        if known is None or known.tls.between_nodes == "off":
            return None
        return NodeGuard(known, "internode")

    def _tls_changed(self) -> None:
        guard = self._guard_of_nodes()
        if guard is not None and not guard.takes_plain and self.transport is not None:
            self.transport.end_plain_links()

    def _guard_of(self, door: str) -> Guard | None:
        known = self._certificates
        if known is None or known.tls.for_clients == "off":
            return None
        return Guard(known, door)

    def _chance(self) -> Random:
        return Random(self._machine.draw(16))

    def _hello(self) -> Hello:
        assert self._identity is not None
        assert self.env is not None
        node = self.node
        host, port = self.reached[INTERNODE]
        return Hello(
            cluster_name=self.config.cluster_name,
            ring_id=node.ring.view.ring_id if node.ring.is_formed else b"",
            node_id=self._identity.node,
            generation=self._identity.generation,
            process=self._process,
            host=host,
            port=port,
            clock_us=max(node.clock.last_us, self.env.wall_us()),
            release=__version__,
            wall_us=self.env.wall_us(),
            first_disks=node.first_disks.marks,
        )

    def _admits(self, hello: Hello) -> bool:
        if self.node.history.has_outgrown(hello.release):
            raise PeerRefused(outgrown_advice(hello.name, hello.release, __version__))
        peer = NodeId(hello.node_id)
        return self.node.first_disks.admits(peer, hello.ring_id, hello.first_disks)

    def _prepare_doors(
        self, node: Node, env: RuntimeEnv, upkeep: Upkeep, readiness: Readiness
    ) -> Callable[..., DoorHost]:
        """Create the objects that the doors share, and return a factory of `DoorHost`s."""
        assert self._password_threads is not None
        assert self.transport is not None
        runs_code = self.config.insecure_open_scripts
        self._logins = Logins(
            env,
            node.roles,
            self._password_threads,
            passwords=self.config.passwords,
            draw=self._machine.draw,
            encryption=self._encryption,
            guests=[Guest(it, runs_code=runs_code) for it in self.config.insecure_open_ports],
        )
        for text in open_port_warnings(self._logins.guests.values()):
            warn_loudly(self.config, log, text)
        sweep_when_ready(node, env, self._logins)
        if self.config.functions:
            report_starting(node.door_calls, self._name, self.config.functions)
        self._quota = ClientQuota(clients_max(), self.config.limits.client_buffer_bytes)
        node.replica.tracer.tap = Wiretap(node, env, self.transport)
        self._activity = Activity(
            env,
            node.settings.node,
            tracer=node.replica.tracer,
            calls=node.door_calls,
            roles=node.roles,
            memory_bytes=lambda: usage().resident_bytes,
            partitions=node.coordinator.services.hot_keys,
            rows=lambda: {id_: node.store.summary(id_).rows for id_ in node.store.tables()},
        )
        if self._store_kind == "rocks":
            self._backups = BackupService(node, self.config)
        admin = NodeAdmin(
            node,
            DoorBackend(node, env, self._logins),
            self.config.cluster_name,
            is_ready=lambda: node.is_ready and not self.ports.is_draining,
            waits_for=readiness.lacks,
            lag_ms=lambda: upkeep.lag_ms,
            own_measures=self._own_measures,
            clock_conflicts=self.transport.clock_conflicts,
            faults_at=self._faults_at,
            backups=self._backups,
            role_orders=self._role_orders(),
            data=self._data if self._store_kind == "rocks" else None,
            start_empty=self._start_empty,
            declared=self._creator.warnings if self._creator else None,
            scrub_age_s=lambda: self._scrub.age_s if self._scrub else -1,
            advice_when_down=self.config.advice_when_down,
            function_states=lambda: self.functions.states() if self.functions else {},
        )
        return partial(
            DoorHost,
            node,
            env,
            self._logins,
            config=self.config,
            addresses=self.reached,
            names=self._names(),
            admin=admin,
            siblings=self._siblings,
            reach_door=self.ports.reach_door,
            activity=self._activity,
            draw=self._machine.draw,
        )

    def _role_orders(self) -> RoleOrders:
        assert self._logins is not None
        return RoleOrders(
            self.node,
            self._logins,
            self._certificates,
            encryption=self._encryption,
            draw=self._machine.draw,
        )

    def _open_doors(self) -> None:
        if self.departure is not None:
            return  # The node has already learnt that it is no longer in its ring.
        self._opening = vital_task(self._loop, self._open_each_door(self._opening), self._fatal)

    def _tell_that_it_waits(self) -> None:
        """Open the HTTP door before the node is ready.

        Monitors can then see what the node is waiting for, instead of taking it to be hung.
        """
        if self._opening is None and self.departure is None and "http" in self.ports.bound:
            self._opening = vital_task(self._loop, self._open_early(), self._fatal)

    async def _open_early(self) -> None:
        await self.ports.open("http")
        if (
            self.node.store.recovering
        ):  # It may wait for an operator, whose commands log in here.
            await self._serve_orders()

    async def _serve_orders(self) -> None:
        if self._orders is None and self._store_kind == "rocks" and HAS_UNIX_SOCKETS:
            self._orders = await self._role_orders().serve(
                self._loop, self._data, self._take_order
            )

    async def _open_each_door(self, earlier: asyncio.Task[None] | None) -> None:
        if earlier is not None:
            await earlier
        self.ports.queue_clients()
        await self._serve_orders()
        if self._creator is not None:
            assert self._logins is not None
            await self._creator.start(self.node, self.ports, self._logins, self._encryption)
        await self.ports.open_all()
        if self.config.functions:
            await load(self._loop, [_FUNCTIONS])
            from anel.runtime.functions.hosting import start_functions

            runner = await self.function_runner(self.config.functions.values())
            start_functions(runner, self.config, self.reached["aws"], self._loop)
        assert self._readiness is not None
        self._readiness.opened()
        self._is_serving.set()
        ports = " ".join(
            f"{name}={address_text(address)}" for name, address in self.addresses.items()
        )
        log.info("node ready seconds=%.3f %s", self._uptime_s, ports)

    def _take_order(self, line: bytes, answer: Callable[[bytes], None]) -> bool:
        assert self._readiness is not None
        assert self._checkpoints is not None
        comparison = self._creator.comparison if self._creator else None
        takers = self._readiness, self._checkpoints, comparison
        return any(each.take_order(line, answer) for each in takers if each is not None)

    async def function_runner(self, functions: Iterable[FunctionConfig]) -> "Runner":
        """Open the doors that `functions` need, and return the node's function runner."""
        from anel.functions.runner import Runner

        await self.ports.open_now(door for function in functions for door in function.doors)
        if self.functions is None:
            assert self.env is not None
            assert self._logins is not None
            backend, own = (
                DoorBackend(self.node, self.env, self._logins),
                self.node.settings.node,
            )
            self.functions = Runner(backend, self.sources, own, self._name, self._machine.draw)
        return self.functions

    async def _listener_of(self, name: str) -> Listener:
        assert self._make_host is not None
        opened: OpenDoor = DOORS[name].open(self._make_host(opens=partial(self._admit, name)))
        self.stand_between(name, opened.shared)
        opened = self.adapt_door(name, opened)
        self.sources[name] = opened.sources
        if name == "http" and self._siblings is not None:
            assert isinstance(opened.shared, StatusDoor)
            await self._siblings.serve(opened.shared.answer_sibling)
        assert self._quota is not None
        return Listener(self._loop, name, opened, self._quota, self._disk.log_buffer)

    def _names(self) -> list[str]:
        """Return the node's host names, from its settings and its certificate."""
        names = [parse_address(text)[0] for text in self.config.advertise.values()]
        names += self.config.host_names
        return names + list(self._certificates.now.names if self._certificates else ())

    def _admit(self, door: str, backend: DoorBackend) -> None:
        self._backends.append(backend)
        self.stand_between(door, backend)

    def stand_between(self, door: str, asked: object) -> None:
        """A hook for tests, called with each object through which a door will use its node."""

    def adapt_door(self, name: str, door: OpenDoor) -> OpenDoor:
        """A hook for tests, which may wrap a door's sessions before its first client."""
        return door

    # Running.

    @property
    def _name(self) -> str:
        own = self.node.settings
        return short(own.node) if own.number is None else str(own.number)

    @property
    def _uptime_s(self) -> float:
        return (self._machine.now_ns() - self._started_ns) / 1e9

    def _own_measures(self) -> Iterator[tuple[str, str, float]]:
        yield "anel_uptime_seconds", "", round(self._uptime_s, 3)
        known = self._certificates
        yield "anel_certificate_ends_seconds", "", known.now.ends_at if known else 0
        if self._upkeep is not None:
            yield "anel_loop_lag_ms", "", self._upkeep.lag_ms
        if self._cpu_wait is not None:
            yield "anel_timeout_stretch", "", self._cpu_wait.stretch
        if self.transport is not None:
            yield from link_measures(self.transport)
        yield from door_measures(self.listeners)
        yield "anel_memory_bytes", "", usage().resident_bytes
        if self._activity is not None:
            for door in filter(DOORS.__contains__, self.addresses):
                yield from request_measures(door, self._activity.meter(door))
        if self.functions is not None:
            yield from self.functions.measures()
        if self._logins is not None:
            yield from login_measures(self._logins)

    def _keep_reserve(self) -> None:
        if self._reserve is not None and isinstance(self.store, RocksStore):
            self._reserve.adjust(self.store.free_bytes(), self.store.disk_bytes)

    def _look(self) -> None:
        if self._cpu_wait is not None:
            self._cpu_wait.sample()
        if self._node is not None:
            self._overload.look(self._node.membership)
        self._keep_reserve()
        if self._scrub is not None:
            self._scrub.look()
        if self._node is not None and self._node.is_ready:
            self._node.disk_space.look()
        store, links = self.store, self.transport
        if self._node is not None and store is not None and links is not None:
            self._founding.correct(self._node, links.refused_peers())
        if store is not None and store.found_corrupt and self._restarting is None:
            log.error(
                "store damaged: %s; restarting, then recovering from the other replicas, if any",
                store.damage,
            )
            self._restarting = vital_task(self._loop, self._start_over(), self._fatal)

    async def _start_over(self) -> None:
        self.kill()
        await asyncio.sleep(0)  # Let the connections close, which frees their ports.
        try:
            await self.start()
        finally:
            self._restarting = None

    def _fatal(self, error: BaseException) -> None:
        log.critical("fatal error, node stops: %s", error)
        self.failure = error
        self.kill()
        if self._on_fatal is not None:
            self._on_fatal(error)

    # Stopping.

    def _end(self, *, flush: bool) -> None:
        self._is_serving.clear()
        if self._opening is not None:
            self._opening.cancel()
            self._opening = None
        if self._creator is not None:
            self._creator.close()
            self._creator = None
        if self.functions is not None:
            self.functions.close()
            self.functions = None
        self.sources.clear()
        self.ports.close()
        self._backends.clear()
        if self._certificates is not None:
            self._certificates.close()
            self._certificates = None
        if self._backups is not None:
            self._backups.close()
            self._backups = None
        if self._upkeep is not None:
            self._upkeep.stop()
            self._upkeep = None
        node, self._node = self._node, None
        if self.transport is not None:
            self.transport.close()
        if node is not None:
            node.stop()
        if self.env is not None:
            self.env.close()
        if self._checkpoints is not None:
            self._checkpoints.close()
        for threads in (self._password_threads, self._vector_thread, self._checkpoint_thread):
            if threads is not None:
                threads.close()
        if self._lua is not None:
            self._lua.close()
        if self._siblings is not None:
            self._siblings.close()
        if self._orders is not None:
            self._orders.close()
            self._orders = None
        self.store = self._scrub = None
        self._disk.close(flush=flush)
        if node is not None:
            log.info("node stopped flush=%s", "yes" if flush else "no")
