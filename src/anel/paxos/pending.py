"""Which partitions an acceptor has accepted something in that it has not seen chosen.

They are few: the ones with a round under way, and what dead proposers left. Kept in memory by
every change of a state; at the start all states are looked at once, a slice at a time.
"""

from anel.env import Env
from anel.errors import CorruptData, DiskFailed, UnknownFormat
from anel.limits import PAXOS_STATES_AT_ONCE, PAXOS_STATES_BYTES
from anel.paxos.acceptor_state import unpack_state
from anel.storage.store import Store


class PendingPartitions(dict[bytes, None]):
    """Those of one acceptor, by their prefixes.

    Attributes:
        is_whole: The states of former lives have been looked at, too.
    """

    def __init__(self, env: Env, store: Store, states: bytes) -> None:
        super().__init__()
        self._env = env
        self._store = store
        self._states = states
        self.is_whole = False

    def note(self, prefix: bytes, *, is_finished: bool) -> None:
        """Note how a partition's state is now."""
        if is_finished:
            self.pop(prefix, None)
        else:
            self[prefix] = None

    def within(self, start: bytes, end: bytes) -> list[bytes]:
        """List the partitions that have rows at start <= store key < end, if they have any."""
        # A partition's first key is longer than its prefix, and a range may begin inside it.
        return sorted(
            prefix
            for prefix in self
            if prefix < end and (prefix >= start or start.startswith(prefix))
        )

    def load(self, at: bytes = b"") -> None:
        """Look at the states that the store has, a slice now and the others later."""
        try:
            states = self._store.metas(
                self._states, at, PAXOS_STATES_AT_ONCE, PAXOS_STATES_BYTES
            )
            for name, value in states:
                state = unpack_state(value)
                if state.accepted > state.committed:
                    self[name[len(self._states) :]] = None
        except (CorruptData, DiskFailed, UnknownFormat):
            return  # Noted by the store; no range is answered for.
        if states:
            self._env.post(lambda: self.load(states[-1][0] + b"\0"))
        else:
            self.is_whole = True
