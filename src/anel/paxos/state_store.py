"""Stores an acceptor's states as metadata, in the same store as the rows."""

from collections.abc import Iterable

from anel.paxos.acceptor_state import AcceptorState, pack_state, unpack_state
from anel.storage.store import Record, Store

STATE = b"paxos/"  # Followed by the partition's prefix. On disk: never change.


def read_state(store: Store, prefix: bytes) -> AcceptorState:
    """Return a partition's state, or an empty state if none is stored."""
    kept = store.get_meta(STATE + prefix)
    return AcceptorState() if kept is None else unpack_state(kept)


def write_state(
    store: Store, prefix: bytes, state: AcceptorState, records: Iterable[Record]
) -> None:
    """Write a state and merge its committed records in one atomic batch."""
    store.apply_with(prefix, records, ((STATE + prefix, pack_state(state)),))
