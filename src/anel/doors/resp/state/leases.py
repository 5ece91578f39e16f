"""Leases on popped elements, for at-least-once BLPOP and BRPOP (`resp.lease_pops`).

::

    pop                  the same program keeps a copy of the element: the lease
    client pops again    that program ends the lease
    a second has passed  the client's node ends it
    nobody ends it       any node that finds it in two sweeps pushes the element back

So no node has to know which node died, or to compare clocks. A lease remains if its node died,
was cut off, or never learned that the pop succeeded.

Every node sweeps the databases that are one partition. In a spread database each hash tag has its
own leases, so a pop makes its partition due, and that partition's leader sweeps it (`sweep_tag`).

The copies are in a hash of the list's partition. SCAN does not reach it, but CQL and a client that
names its key see it.

Source: docs/design/redis-commands.md#leased-pops.
"""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from anel.data.consistency import ConsistencyLevel
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.kit.backend import Backend
from anel.doors.kit.peer_calls import tell_own_door
from anel.doors.kit.ring import call, spawn
from anel.doors.resp.databases import SPREAD, Database, program_on
from anel.doors.resp.layout import LEASES
from anel.doors.resp.plan import items_of
from anel.doors.resp.programs.leased_pops import SWEEP_MS
from anel.doors.resp.programs.payload import one_command
from anel.doors.resp.protocol.failure import failure
from anel.errors import NotReady, WriteTimeout
from anel.flow import next_turn
from anel.programs.callers import OVERDUE, Caller

# Time for a client to store the element elsewhere, as Celery does over another connection.
_HOLD_MS = 1_000


class Place(NamedTuple):
    """A partition that holds leases, identified by its database and hash tag."""

    database: Database
    tag: bytes


class Leases:
    """Ends the leases of this node's clients, and requeues the elements of abandoned ones.

    Args:
        databases: The single-partition databases.
        door_id: Eight bytes that are unique to this door and change with each restart.
    """

    def __init__(self, backend: Backend, databases: Sequence[Database], door_id: bytes) -> None:
        self._backend = backend
        self._door_id = door_id
        # Leases to end, by partition and client: at the next tick, and at the one after it.
        self._due: dict[tuple[Place, int], bytes] = {}
        self._fresh: dict[tuple[Place, int], bytes] = {}
        self._is_ticking = False
        for database in databases:
            self._sweep_later(database, set())

    def new(self) -> bytes:
        """Return a new lease id. Ids sort in the order of their creation."""
        return self._backend.now().to_bytes(8, "big") + self._door_id

    def hold(self, place: Place, client: int, lease: bytes) -> None:
        """Schedule the end of a lease, one to two seconds after its client gets the element."""
        self._fresh[place, client] = lease
        if not self._is_ticking:
            self._is_ticking = True
            self._backend.set_timer(_HOLD_MS, self._tick)

    def held(self, place: Place, client: int) -> bytes:
        """Return the lease that a client holds; empty if there is none."""
        return self._fresh.get((place, client)) or self._due.get((place, client), b"")

    def ended(self, place: Place, client: int) -> None:
        """Forget a client's lease: its next pop has ended it."""
        self._fresh.pop((place, client), None)
        self._due.pop((place, client), None)

    async def flush(self, database: Database, caller: Caller) -> bytes:
        """End all leases of a database, but none that began after the caller had given up."""
        assert database.tag is not None
        if caller.is_overdue():
            return failure(OVERDUE)
        place = Place(database, database.tag)
        return await _run(self._backend, place, b"del", LEASES, caller=caller)

    def _tick(self) -> None:
        due, self._due, self._fresh = self._due, self._fresh, {}
        self._is_ticking = bool(self._due)
        if self._is_ticking:
            self._backend.set_timer(_HOLD_MS, self._tick)
        by_place: dict[Place, list[bytes]] = {}
        for (place, _), lease in due.items():
            by_place.setdefault(place, []).append(lease)
        for place, leases in by_place.items():
            # If this fails, the elements are delivered twice.
            spawn(partial(_run, self._backend, place, b"hdel", LEASES, *leases), lambda _: None)

    # ------------------------------------------------------------------ sweeping

    def _sweep_later(self, database: Database, seen: set[bytes]) -> None:
        """Schedule the next sweep, which schedules another whether it succeeds or fails."""

        def start() -> None:
            sweep = partial(self._sweep, database, seen)
            spawn(sweep, lambda _: self._sweep_later(database, seen))

        self._backend.set_timer(SWEEP_MS, start)

    async def _sweep(self, database: Database, seen: set[bytes]) -> None:
        """Requeue the elements of leases in `seen` that still exist, then update `seen`."""
        assert database.tag is not None
        place, previous = Place(database, database.tag), set(seen)
        seen.clear()
        seen.update(_strings_of(await _run(self._backend, place, b"hkeys", LEASES)))
        # The last one popped is pushed first, so that the elements keep their order.
        for lease in sorted(previous & seen, reverse=True):
            await _requeue(self._backend, place, b"anel.requeue", lease)
            await next_turn(self._backend)


async def sweep_tag(backend: Backend, tag: bytes) -> None:
    """Sweep the leases of one hash tag, whose partition has become due."""
    await _requeue(backend, Place(SPREAD, tag), b"anel.sweep")


async def _requeue(backend: Backend, place: Place, *words: bytes) -> None:
    """Run a command that pushes leased elements back, and announce them."""
    tell = partial(tell_own_door, "resp", backend.door_calls)
    try:
        pushed = _strings_of(await _run(backend, place, *words))
    except WriteTimeout:
        tell("any_written")
        raise
    for event, key in zip(pushed[::2], pushed[1::2], strict=True):
        tell("requeued", place.database.number, event, key)


async def _run(
    backend: Backend, place: Place, *words: bytes, caller: Caller | None = None
) -> bytes:
    table = backend.table_by_id(REDIS_TABLE_ID)
    if table is None or not backend.ready:
        raise NotReady("this node is starting or stopping")
    writes = words[0] != b"hkeys"
    payload = one_command(list(words), protocol=2, is_read=not writes)
    program = program_on(table.id, *place, [LEASES], payload, writes=writes)
    levels = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
    return await call(partial(backend.programs.run, table, program, *levels, caller=caller))


def _strings_of(answer: bytes) -> list[bytes]:
    """Return the strings of an array reply, or an empty list for any other reply."""
    if not answer.startswith(b"*"):
        return []
    return [item[item.index(b"\n") + 1 : -2] for item in items_of(answer)]
