"""One acceptor's states: in its store, and the latest of them in memory as well.

Whoever reads a state may change it, so reading takes it out of memory. It is back once it was
written, or given back as it was: what is in memory is what the store has.
"""

from collections.abc import Iterable

from anel.limits import PAXOS_RECENT_BYTES_MAX, PAXOS_RECENT_MAX
from anel.paxos.acceptor_state import (
    AcceptorState,
    is_pruned,
    pack_state,
    unpack_state,
)
from anel.storage.store import Record, Store

STATE = b"paxos/"  # Then the partition's prefix. On disk since format 1.


class KeptStates:
    """The states of one acceptor.

    Args:
        store: Where they lie, among the rows that they speak of.

    Attributes:
        unpruned: About how many of them pruning would take something of.
    """

    __slots__ = ("_recent", "_store", "unpruned")

    def __init__(self, store: Store) -> None:
        self._store = store
        self._recent: dict[bytes, AcceptorState] = {}
        self.unpruned = 0

    def read(self, prefix: bytes) -> AcceptorState:
        """Read a partition's state; one that says nothing where there is none."""
        state = self._recent.pop(prefix, None)
        if state is not None:
            return state
        kept = self._store.get_meta(STATE + prefix)
        return AcceptorState() if kept is None else unpack_state(kept)

    def give_back(self, prefix: bytes, state: AcceptorState) -> None:
        """Take a state that was read and not changed, unless it is large."""
        if state.size <= PAXOS_RECENT_BYTES_MAX:
            self._remember(prefix, state)

    def _remember(self, prefix: bytes, state: AcceptorState) -> None:
        recent = self._recent
        recent[prefix] = state
        if len(recent) > PAXOS_RECENT_MAX:
            del recent[next(iter(recent))]

    def write(self, prefix: bytes, state: AcceptorState, records: Iterable[Record]) -> None:
        """Write a state and merge the rows that it speaks of, both or neither."""
        packed = pack_state(state)
        self._store.apply_with(prefix, records, ((STATE + prefix, packed),))
        is_unpruned = packed is not None and not is_pruned(packed)
        self.unpruned += is_unpruned - state.is_unpruned
        state.is_kept, state.is_unpruned = packed is not None, is_unpruned
        if packed is None or len(packed) <= PAXOS_RECENT_BYTES_MAX:
            self._remember(prefix, state)

    def remove(self, states: Iterable[tuple[bytes, bytes]]) -> None:
        """Remove states, given as the store has them: by name, with their bytes."""
        gone: list[tuple[bytes, None]] = []
        for name, packed in states:
            self._recent.pop(name[len(STATE) :], None)
            self.unpruned -= not is_pruned(packed)
            gone.append((name, None))
        self._store.put_metas(gone)
