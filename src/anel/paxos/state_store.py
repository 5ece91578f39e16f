"""Stores an acceptor's states, with a cache of the most recent ones.

Callers mutate the state that they read, so a read removes it from the cache. It returns to the
cache when it is written, or handed back unchanged. The cache therefore always matches the store.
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

STATE = b"paxos/"  # Followed by the partition's prefix. On disk: never change.


class KeptStates:
    """The states of one acceptor, kept as metadata in the same store as the rows.

    Attributes:
        unpruned: The approximate number of states that are not pruned.
    """

    __slots__ = ("_recent", "_store", "unpruned")

    def __init__(self, store: Store) -> None:
        self._store = store
        self._recent: dict[bytes, AcceptorState] = {}
        self.unpruned = 0

    def read(self, prefix: bytes) -> AcceptorState:
        """Return a partition's state, or an empty state if none is stored."""
        state = self._recent.pop(prefix, None)
        if state is not None:
            return state
        kept = self._store.get_meta(STATE + prefix)
        return AcceptorState() if kept is None else unpack_state(kept)

    def give_back(self, prefix: bytes, state: AcceptorState) -> None:
        """Return an unchanged state to the cache, unless it is large."""
        if state.size <= PAXOS_RECENT_BYTES_MAX:
            self._remember(prefix, state)

    def _remember(self, prefix: bytes, state: AcceptorState) -> None:
        recent = self._recent
        recent[prefix] = state
        if len(recent) > PAXOS_RECENT_MAX:
            del recent[next(iter(recent))]

    def write(self, prefix: bytes, state: AcceptorState, records: Iterable[Record]) -> None:
        """Write a state and merge its committed records in one atomic batch."""
        packed = pack_state(state)
        self._store.apply_with(prefix, records, ((STATE + prefix, packed),))
        is_unpruned = packed is not None and not is_pruned(packed)
        self.unpruned += is_unpruned - state.is_unpruned
        state.is_kept, state.is_unpruned = packed is not None, is_unpruned
        if packed is None or len(packed) <= PAXOS_RECENT_BYTES_MAX:
            self._remember(prefix, state)

    def remove(self, states: Iterable[tuple[bytes, bytes]]) -> None:
        """Delete states, given as (key, value) pairs from the store."""
        gone: list[tuple[bytes, None]] = []
        for name, packed in states:
            self._recent.pop(name[len(STATE) :], None)
            self.unpruned -= not is_pruned(packed)
            gone.append((name, None))
        self._store.put_metas(gone)
