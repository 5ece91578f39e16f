"""What of a node may still bring something old to a replica, and when it no longer does.

A purge waits here (`anel.repair.purging`) until all that was issued up to an instant has come
to its replicas: values that were accepted and perhaps chosen, batches left by coordinators, and
hints, which come last because the others may leave some. Where the ring agrees by groups, their
logs may bring a member old entries for as long as they have them.

Source: CORRECTNESS 5, 8 and 17.
"""

from collections.abc import Callable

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
    """One node's.

    Args:
        env: Its world.
        batches: The batches that it keeps for others.
        hints: The mutations that it keeps for others.
        acceptor: It as an acceptor.
        is_logged: Tells whether the log of a group has an entry of up to an instant.
    """

    def __init__(
        self,
        env: Env,
        batches: BatchLog,
        hints: HintStore,
        acceptor: Acceptor,
        is_logged: Callable[[int], bool],
    ) -> None:
        self._env = env
        self._batches = batches
        self._hints = hints
        self._acceptor = acceptor
        self._is_logged = is_logged

    async def wait(self, instant: int) -> None:
        """End once nothing issued up to an instant is kept here for anyone."""
        await self._wait_for_pending(instant)
        while self._is_logged(instant):
            await pause(self._env, _PAUSE_MS)
        await self.wait_for_kept(instant)

    async def wait_for_kept(self, instant: int) -> None:
        """End once no hint or batch issued up to an instant is kept here for anyone."""
        await self._written()
        while not self._hints.is_loaded or self._has_hint(instant):
            await pause(self._env, _PAUSE_MS)

    def _has_hint(self, instant: int) -> bool:
        oldest = self._hints.oldest()
        return oldest is not None and oldest <= instant

    async def _written(self) -> None:
        while not self._batches.is_loaded:
            await pause(self._env, _PAUSE_MS)
        for batch in self._batches.batches():  # Later ones hold later mutations.
            while self._batches.holds(batch):
                await pause(self._env, _PAUSE_MS)

    async def _wait_for_pending(self, instant: int) -> None:
        """Begin nothing old any more, and see all that was accepted chosen, or replaced."""
        acceptor = self._acceptor
        acceptor.raise_guard(ballot_at(instant, _NOBODY))
        while not acceptor.pending.is_whole:
            await pause(self._env, _PAUSE_MS)
        slices = Slices(self._env)
        for prefix in list(acceptor.pending):
            while prefix[KEY_TABLE] not in acceptor.systems and self._is_open(prefix, instant):
                await pause(self._env, _PAUSE_MS)
            await slices.breathe()

    def _is_open(self, prefix: bytes, instant: int) -> bool:
        state = self._acceptor.state(prefix)
        if state.accepted <= state.committed or state.accepted_value is None:
            return False
        # A later round may have taken over a change of an earlier one.
        value = unpack_value(state.accepted_value)
        return any(time_of(origin) <= instant for origin, _ in value)
