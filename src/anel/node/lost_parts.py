"""Fetches the parts that this node has lost from other replicas, and names those that stay lost.

Anti-entropy would bring them too, but only in its own time.

Source: CORRECTNESS 35.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import TypeAlias

from anel.coordinator.coordinator import Coordinator
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import TABLE_SIZE, prefix_of_key, suffix_in, token_of_key
from anel.data.schema.schema import Table
from anel.env import NodeId
from anel.errors import AnelError
from anel.flow import Flow, Signal
from anel.printable import printable
from anel.registry import DOORS
from anel.repair.exchange import Exchange, Totals, Way
from anel.repair.services import RepairServices
from anel.storage.parts.part_files import settles
from anel.storage.summary import leaf_of

Namer: TypeAlias = Callable[[list[bytes]], Awaitable[dict[bytes, list[str]]]]
"""Returns the names of the things that need each of some parts, by the part's store key."""

_BEATS_MAX = (
    60  # The pause between attempts doubles up to a minute, until another part is lost.
)
_NAMES_KEPT_NS = 600 * 10**9  # Naming scans a whole table, but objects are copied and deleted.

_log = logging.getLogger("anel.storage")


class LostParts:
    """Looks after `Store.parts.lost`.

    Attributes:
        namer_of: Loads a function of `Door.part_users`; None on a node without doors.
    """

    def __init__(
        self, services: RepairServices, totals: Totals, coordinator: Coordinator
    ) -> None:
        self._totals = totals
        self._coordinator = coordinator
        self._services = services
        self._parts = services.store.parts
        self._users: dict[bytes, list[str]] = {}
        self._named_ns: dict[bytes, int] = {}  # By table.
        self._losses = self._beats = self._pause_beats = self._named_count = 0
        self._names: list[str] = []
        self._parts.is_replicated = lambda key: len(self._replicas(key)) > 1
        self._flow: Flow | None = None
        self.namer_of: Callable[[str], Namer] | None = None

    def names(self) -> list[str]:
        """List the things that need a part which no other replica has supplied."""
        return self._names

    def _list_names(self) -> None:
        lost, known = self._parts.lost, set(self._names)
        self._users = {key: names for key, names in self._users.items() if key in lost}
        self._names = sorted({name for names in self._users.values() for name in names})
        self._named_count = len(lost)
        for name in self._names:
            if name not in known:
                _log.error("no other replica has supplied a lost part of %s", name)

    def beat(self) -> None:
        parts = self._parts
        if len(parts.lost) < self._named_count:
            self._list_names()
        if not parts.lost or (self._flow is not None and not self._flow.done):
            return
        if parts.losses != self._losses:
            self._losses, self._pause_beats = parts.losses, 0
        self._beats += 1
        if self._beats >= self._pause_beats:
            self._beats, self._pause_beats = 0, min(2 * self._pause_beats + 1, _BEATS_MAX)
            self._flow = Flow(self._services.env, self._attempt)

    def stop(self) -> None:
        if self._flow is not None:
            self._flow.close()

    async def _attempt(self) -> None:
        for table_id in dict.fromkeys(key[:TABLE_SIZE] for key in self._parts.lost):
            if (table := self._coordinator.services.schema.table_by_id(table_id)) is None:
                continue
            try:
                for key in self._lost_in(table):
                    await self._fetch(table, key)
                await self._name(table)
            except AnelError as error:
                _log.debug("could not look after lost parts, which is tried again: %s", error)
        self._list_names()

    def _lost_in(self, table: Table) -> list[bytes]:
        return [key for key in self._parts.lost if key.startswith(table.id)]

    def _replicas(self, key: bytes) -> Sequence[NodeId]:
        ring = self._services.ring
        table = self._services.tables.get(key[:TABLE_SIZE]) if ring.is_formed else None
        return ring.token_map.replicas(token_of_key(key), table.replication) if table else ()

    async def _fetch(self, table: Table, key: bytes) -> None:
        services, lost, replicas = self._services, self._parts.lost, self._replicas(key)
        if key not in lost or (known := services.tables.get(table.id)) is None:
            return
        if services.node not in replicas:
            await self._leave_to_replicas(table, key)
            return
        for peer in services.membership.live_peers():
            if peer in replicas and key in lost:
                exchange = Exchange(
                    services, self._totals, peer=peer, table=known, way=Way.HERE
                )
                await exchange.reconcile((leaf_of(key), leaf_of(key)))
        if key in lost:
            await self._reinstate(key)
        if key not in lost:
            _log.info("a lost part of %s was repaired", table.keyspace)

    async def _reinstate(self, key: bytes) -> None:
        """Write a part again if its error has passed, or an operator has put its file back."""
        store, read, written = self._services.store, Signal[bytes | None](), Signal[None]()
        self._parts.reread(key, read.fire)
        # A deletion of the row ends the loss, but a partition's tombstone may have come and gone.
        if (value := await read) is None or store.has_tombstones(key[:TABLE_SIZE]):
            return

        def write() -> None:
            if key in self._parts.lost and self._services.node in self._replicas(key):
                with suppress(AnelError):  # The part stays lost until the next attempt.
                    store.apply_with(prefix_of_key(key), [(suffix_in(key), value)], ())
            written.fire(None)

        self._parts.stage([(key, value)], write)
        await written

    async def _leave_to_replicas(self, table: Table, key: bytes) -> None:
        """Forget a part whose range has moved, once its replicas have it or nothing needs it."""
        read = Signal[bytes | AnelError]()
        self._coordinator.read_row(table, key, ConsistencyLevel.QUORUM, read.fire)
        value, stub = await read, self._parts.lost.get(key)
        if stub is None or isinstance(value, AnelError):
            return
        if (value and settles(value, stub)) or self._users.get(key) == []:
            self._parts.forget_lost([key])

    async def _name(self, table: Table) -> None:
        keys, now_ns = self._lost_in(table), self._services.env.now_ns()
        is_fresh = now_ns - self._named_ns.get(table.id, now_ns) < _NAMES_KEPT_NS
        if self.namer_of is None or all(is_fresh and key in self._users for key in keys):
            return
        places = {name: it for door in DOORS.values() for name, it in door.part_users.items()}
        found = await self.namer_of(places[table.keyspace])(keys)
        self._users |= {key: list(map(printable, found.get(key, ()))) for key in keys}
        self._named_ns[table.id] = now_ns
