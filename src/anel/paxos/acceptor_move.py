"""Moves the acceptor states of tables when a ring without Raft groups changes.

A ring switches to Raft only once no change is pending, and then learns from the replicas what was
chosen. So a new replica merges the old replicas' states into its own before they delete them::

    promised     the greatest ballot that any source promised or accepted
    accepted     the value with the greatest ballot, so that the switch finds what was chosen
    committed    the greatest commit; its rows are copied first

Source: CORRECTNESS 16, 17 and 21; docs/design/ring-changes.md#ring-changes.
"""

from functools import partial

from anel.data.timestamp import HybridClock
from anel.env import NodeId
from anel.internode.messages import MessageType, Status, body_of, pack_control
from anel.limits import CLOCK_DRIFT_MS_MAX, PAXOS_STATES_AT_ONCE, READ_TIMEOUT_MS
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_refill import put_together
from anel.paxos.acceptor_state import unpack_state
from anel.paxos.state_store import STATE
from anel.paxos.upkeep_messages import States, StatesAnswer
from anel.repair.services import RepairServices


class AcceptorMove:
    """Copies acceptor states for the ranges that this node gains, and deletes those it loses."""

    def __init__(
        self, services: RepairServices, acceptor: Acceptor, clock: HybridClock
    ) -> None:
        self._services = services
        self._acceptor = acceptor
        self._clock = clock

    async def fetch(
        self, peer: NodeId, start: bytes, end: bytes
    ) -> list[tuple[bytes, bytes]] | None:
        """Fetch a peer's states between two store keys; return None if it cannot serve them now."""
        services = self._services
        found: list[tuple[bytes, bytes]] = []
        after, is_whole = start, False
        while not is_whole:
            body = States(services.ring.epoch, after, end)
            answer = await services.ask(
                peer, partial(_pack, body), _read_states, READ_TIMEOUT_MS
            )
            if answer is None or answer.status is not Status.OK:
                return None
            self._acceptor.take_floor(answer.floor)
            self._acceptor.raise_guard(answer.guard)
            found += answer.states
            after, is_whole = answer.last, not answer.more
        return found

    def take_over(self, states: list[tuple[bytes, bytes]]) -> None:
        """Merge fetched states into this node's. Their rows must already be here."""
        far_us = self._clock.now() + CLOCK_DRIFT_MS_MAX * 1000
        for prefix, packed in states:
            if self._services.tables.get(prefix[:16]) is not None:
                theirs = unpack_state(packed)
                put_together(self._acceptor, prefix, theirs, (self._acceptor.floor, far_us))

    def remove(self, start: bytes, end: bytes) -> bool:
        """Delete a batch of states between two store keys; return whether more may be left."""
        store = self._services.store
        found = store.metas(STATE + start[:16], STATE + start, PAXOS_STATES_AT_ONCE)
        gone = [state for state in found if state[0] < STATE + end]
        if gone:
            self._acceptor.forget(gone)
        return len(gone) == PAXOS_STATES_AT_ONCE


def _pack(body: States, request: int) -> bytes:
    return pack_control(MessageType.PAXOS_STATES, request, body)


def _read_states(message: bytes) -> StatesAnswer:
    answer: StatesAnswer = body_of(message, StatesAnswer)
    return answer
