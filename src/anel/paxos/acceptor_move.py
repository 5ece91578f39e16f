"""States of conditional writes on the move: taken over by new acceptors, forgotten by old.

A new acceptor votes from the first moment of a change, beside the old ones, of which a quorum
is needed too. Before these are let go it must know what they know::

    promised     nothing below the greatest ballot that its sources promised or accepted
    accepted     the greatest value, for what was chosen must be found by every later round
    committed    the greatest, with the rows, which come first

So ballots need no epoch in them: whoever begins below what was chosen is refused.

Source: CORRECTNESS 16, 17 and 21; decision 0019.
"""

from functools import partial

from anel.data.timestamp import HybridClock
from anel.env import NodeId
from anel.internode.messages import MessageType, Status, body_of, pack_control
from anel.limits import CLOCK_DRIFT_MS_MAX, PAXOS_STATES_AT_ONCE, READ_TIMEOUT_MS
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_refill import ballot_ahead, put_together
from anel.paxos.acceptor_state import unpack_state
from anel.paxos.state_store import STATE
from anel.paxos.upkeep_messages import States, StatesAnswer
from anel.repair.services import RepairServices


class AcceptorMove:
    """Both ends of a move, on one node.

    Args:
        services: The node's ports.
        acceptor: The node's.
        clock: The node's.
    """

    def __init__(
        self, services: RepairServices, acceptor: Acceptor, clock: HybridClock
    ) -> None:
        self._services = services
        self._acceptor = acceptor
        self._clock = clock

    async def fetch(
        self, peer: NodeId, start: bytes, end: bytes
    ) -> list[tuple[bytes, bytes]] | None:
        """Get a replica's states of the partitions between two store keys; None: not now."""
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
        """Put them together with this node's own: the rows that they speak of are here."""
        far_us = self._clock.now() + CLOCK_DRIFT_MS_MAX * 1000
        for prefix, packed in states:
            if self._services.tables.get(prefix[:16]) is not None:
                theirs = unpack_state(packed)
                put_together(self._acceptor, prefix, theirs, (self._acceptor.floor, far_us))

    def accept_loss(self) -> None:
        """Go on without what dead nodes alone have: they may come back, and speak of it."""
        self._acceptor.excuse(ballot_ahead(self._clock, self._services.node))

    def remove(self, start: bytes, end: bytes) -> bool:
        """Forget the states of partitions between two store keys; True: there are more."""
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
