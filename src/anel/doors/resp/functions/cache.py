"""A node's cache of the ring's function libraries, which makes FCALL as cheap as EVALSHA.

The copy is valid for one lease, counted from the start of the read that confirmed it. A change is
acknowledged once every other node has dropped its copy, or else after one lease. So no node calls
a function that an acknowledged change has replaced.

Source: docs/design/redis-scripts.md#libraries-of-functions.
"""

from functools import partial

import msgspec

from anel.coordinator.fault import fault, guarded
from anel.data.schema.schema import REDIS_SERVER
from anel.doors.kit.backend import Backend
from anel.doors.kit.peer_calls import PeerCalls
from anel.doors.kit.ring import Ring, spawn
from anel.doors.resp.functions.libraries import (
    DEFINITION,
    TABLE,
    Function,
    Library,
    Request,
    Snapshot,
    Verb,
)
from anel.doors.resp.protocol.failure import failure
from anel.env import Callback, NodeId
from anel.errors import AnelError, NotReady
from anel.flow import Signal
from anel.limits import RESP_LIBRARIES_LEASE_MS

_LEASE_NS = RESP_LIBRARIES_LEASE_MS * 1_000_000
_WAIT_MS = RESP_LIBRARIES_LEASE_MS * 11 // 10  # Clocks run at slightly different rates.


class LibraryCache:
    """Reads and changes the libraries for all connections of one node.

    Attributes:
        libraries: The libraries that the latest read returned.
        functions: The functions of those libraries, by lower-case name.
        failure: Why the latest read failed, if it did.
    """

    def __init__(self, backend: Backend, calls: PeerCalls) -> None:
        self._backend = backend
        self._ring = Ring(backend)
        self._calls = calls
        self._version = 0
        self._valid_until_ns: int | None = None
        self._invalidations = 0
        self._is_reading = False
        self._waiting: list[Callback] = []
        self.libraries: tuple[Library, ...] = ()
        self.functions: dict[bytes, tuple[Library, Function]] = {}
        self.failure: AnelError | None = None
        calls.functions["libraries_changed"] = self._invalidate

    def check_lease(self) -> bool:
        """Return whether the cache is valid, and renew its lease if it is half over."""
        if self._valid_until_ns is None:
            return False
        left_ns = self._valid_until_ns - self._backend.now_ns()
        if 0 < left_ns < _LEASE_NS // 2:
            self._read_soon()
        return left_ns > 0

    def refresh(self, done: Callback) -> None:
        """Read the libraries, and call `done` once a read begun after this call has ended."""
        self._waiting.append(done)
        self._read_soon()

    def refreshed(self) -> Signal[None]:
        """Do the same as `refresh`, for a coroutine to await."""
        ended: Signal[None] = Signal()
        self.refresh(partial(ended.fire, None))
        return ended

    async def change(self, request: Request) -> bytes:
        """Change the libraries, and return the reply once no node uses the old ones."""
        try:
            reply = await self._run(request)
        except AnelError as error:
            reply = failure(error)  # The change may have happened nevertheless.
        nodes = await self._calls.answers("libraries_changed")
        if len(nodes) <= self._calls.count_peers() and not reply.startswith(b"-"):
            await self._ring.sleep(_WAIT_MS)
        return reply

    async def _run(self, request: Request) -> bytes:
        if not self._backend.ready:
            raise NotReady("this node is starting or stopping: retry, or use another node")
        table = self._ring.own_table(REDIS_SERVER, TABLE, DEFINITION)
        return await self._ring.run(table, request.program(table.id))

    def _invalidate(self, _: NodeId) -> None:
        self._valid_until_ns = None
        self._invalidations += 1

    def _read_soon(self) -> None:
        if not self._is_reading:
            self._is_reading = True
            self._backend.post(self._begin_read)

    def _begin_read(self) -> None:
        waiting, self._waiting = self._waiting, []
        spawn(self._read, partial(self._end_read, waiting))

    async def _read(self) -> None:
        began_ns, invalidations = self._backend.now_ns(), self._invalidations
        answer = await self._run(Request(Verb.READ, version=self._version))
        self._keep(msgspec.msgpack.decode(answer, type=Snapshot))
        is_current = invalidations == self._invalidations
        self._valid_until_ns = began_ns + _LEASE_NS if is_current else None

    def _end_read(self, waiting: list[Callback], error: AnelError | None) -> None:
        self._is_reading, self.failure = False, error
        if error is not None:
            self._valid_until_ns = None
        if self._waiting:
            self._read_soon()
        for resume in waiting:
            guarded(resume, fault)()  # A bug in one request must not keep the others waiting.

    def _keep(self, snapshot: Snapshot) -> None:
        if snapshot.libraries is not None:
            self._version, self.libraries = snapshot.version, snapshot.libraries
            self.functions = {
                function.name.lower(): (library, function)
                for library in self.libraries
                for function in library.functions
            }
