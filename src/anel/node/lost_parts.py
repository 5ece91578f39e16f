"""Fetches the parts that this node has lost from other replicas, and names those that stay lost.

Anti-entropy would bring them too, but only in its own time.

Source: CORRECTNESS 35.
"""

import logging
from collections.abc import Awaitable, Callable
from typing import TypeAlias

from anel.coordinator.coordinator import Coordinator
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import TABLE_SIZE, token_of_key
from anel.data.schema.schema import Table
from anel.errors import AnelError
from anel.flow import Flow, Signal, pause
from anel.printable import printable
from anel.registry import DOORS
from anel.repair.exchange import Exchange, Totals, Way
from anel.repair.services import RepairServices
from anel.storage.parts.part_files import settles
from anel.storage.summary import leaf_of

Namer: TypeAlias = Callable[[list[bytes]], Awaitable[dict[bytes, list[str]]]]
"""Returns the names of the things that need each of some parts, by the part's store key."""

_PAUSE_MS = 2_000  # Between two attempts.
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
        self._flow: Flow | None = None
        self.namer_of: Callable[[str], Namer] | None = None

    def names(self) -> list[str]:
        """List the things that need a part which no other replica has supplied."""
        return sorted({name for key in self._parts.lost for name in self._users.get(key, ())})

    def beat(self) -> None:
        if self._parts.lost and (self._flow is None or self._flow.done):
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
        await pause(self._services.env, _PAUSE_MS)

    def _lost_in(self, table: Table) -> list[bytes]:
        return [key for key in self._parts.lost if key.startswith(table.id)]

    async def _fetch(self, table: Table, key: bytes) -> None:
        services, totals = self._services, self._totals
        if (known := services.tables.get(table.id)) is None:
            return
        replicas = services.ring.token_map.replicas(token_of_key(key), known.replication)
        if services.node not in replicas:
            await self._leave_to_replicas(table, key)
            return
        for peer in services.membership.live_peers():
            if peer in replicas and key in self._parts.lost:
                exchange = Exchange(services, totals, peer=peer, table=known, way=Way.HERE)
                await exchange.reconcile((leaf_of(key), leaf_of(key)))
        if key not in self._parts.lost:
            _log.info("a lost part of %s was repaired from another replica", table.keyspace)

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
        found, known = await self.namer_of(places[table.keyspace])(keys), set(self.names())
        self._users |= {key: list(map(printable, found.get(key, ()))) for key in keys}
        self._named_ns[table.id] = now_ns
        for name in self.names():
            if name not in known:
                _log.error("no other replica has supplied a lost part of %s", name)
