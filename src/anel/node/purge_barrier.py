"""Holds back a purge of tombstones until this node can no longer deliver older writes.

Such a write would resurrect deleted data, so `anel.repair.purging` waits here. Old writes may
linger in accepted Paxos values, in Raft logs, in logged batches and in hints. Hints are checked
last, because the others can create them. A transaction's lock holds the purge back too, since the
transaction may prolong a key that it saw before the key expired.

Source: CORRECTNESS 5, 8, 17 and 33.
"""

from collections.abc import Callable

from anel.data.log_entry import LOG_TABLE_ID
from anel.data.mutation import KEY_TABLE
from anel.env import Env, NodeId
from anel.flow import pause
from anel.paxos.acceptor import Acceptor
from anel.paxos.ballot import ballot_at, time_of
from anel.paxos.value import unpack_value
from anel.repair.batch_log import BatchLog
from anel.repair.hint_store import HintStore
from anel.repair.services import Slices

_PAUSE_MS = 200
_NOBODY = NodeId(bytes(16))


class PurgeBarrier:
    """Waits until this node holds no undelivered write issued up to a given instant.

    Args:
        is_logged: Returns whether a Raft log here still has an entry from up to an instant.
        is_locked: Returns whether a lock from up to an instant is still held here.
    """

    def __init__(
        self,
        env: Env,
        batches: BatchLog,
        hints: HintStore,
        acceptor: Acceptor,
        is_logged: Callable[[int], bool],
        is_locked: Callable[[int], bool],
    ) -> None:
        self._env = env
        self._batches = batches
        self._hints = hints
        self._acceptor = acceptor
        self._is_logged = is_logged
        self._is_locked = is_locked

    async def wait(self, instant: int) -> None:
        """Wait until no write issued up to `instant` is left in Paxos, Raft, batches or hints."""
        await self._wait_for_pending(instant)
        await self.wait_for_groups(instant)
        await self.wait_for_kept(instant)

    async def wait_for_groups(self, instant: int) -> None:
        """Wait until no Raft entry and no lock from up to `instant` is left."""
        while self._is_logged(instant) or self._is_locked(instant):
            await pause(self._env, _PAUSE_MS)

    async def wait_for_kept(self, instant: int) -> None:
        """Wait until no write issued up to `instant` is left in batches or hints."""
        await self._written()
        while not self._hints.is_loaded or self._has_hint(instant):
            await pause(self._env, _PAUSE_MS)

    def _has_hint(self, instant: int) -> bool:
        oldest = self._hints.oldest()
        return oldest is not None and oldest <= instant

    async def _written(self) -> None:
        while not self._batches.is_loaded:
            await pause(self._env, _PAUSE_MS)
        # Batches logged from now on hold only later writes.
        for batch in self._batches.batches():
            while self._batches.holds(batch):
                await pause(self._env, _PAUSE_MS)

    async def _wait_for_pending(self, instant: int) -> None:
        """Reject old ballots, and wait until old accepted values are committed or superseded."""
        acceptor = self._acceptor
        acceptor.raise_guard(ballot_at(instant, _NOBODY))
        while not acceptor.pending.is_whole:
            await pause(self._env, _PAUSE_MS)
        slices = Slices(self._env)
        for prefix in list(acceptor.pending):
            while prefix[KEY_TABLE] != LOG_TABLE_ID and self._is_open(prefix, instant):
                await pause(self._env, _PAUSE_MS)
            await slices.breathe()

    def _is_open(self, prefix: bytes, instant: int) -> bool:
        state = self._acceptor.state(prefix)
        if state.accepted <= state.committed or state.accepted_value is None:
            return False
        # Check the origins, since a later round may have adopted an older change.
        value = unpack_value(state.accepted_value)
        return any(time_of(origin) <= instant for origin, _ in value)


class SerialBarrier:
    """The barrier of serial tables in a ring with groups, which only Raft entries write."""

    def __init__(self, barrier: PurgeBarrier) -> None:
        self._barrier = barrier

    async def wait(self, instant: int) -> None:
        await self._barrier.wait_for_groups(instant)

    async def wait_for_kept(self, instant: int) -> None:
        """Return at once: hints and logged batches hold rows of plain tables alone."""
