"""Recovers the acceptor states of tables after the loss of a store.

A value may have been chosen with one of the lost acceptances, so the switch to Raft does not ask
this node until the recovery is done. The ring's log needs none of this: a new store votes only in a
new configuration, whose partition is empty (`anel.metadata.log_store`).

The recovery picks a ballot F above any that the acceptor can have answered::

    1  every member has replied since this node started, so its hybrid clock is past theirs;
       F = that clock + CLOCK_DRIFT_MS_MAX
    2  wait until the clock has passed F
    3  GUARD   every other member durably promises to reject ballots up to F
    4  STATES  copy from ALL other replicas the greatest accepted value, the greatest commit and
               the ledger of each shared partition; start over if the ring changes
    5  copy the rows from all of them (`anel.repair.refill`), and make F the floor

Why F is high enough: a proposer takes its ballot from its own clock, or from a ballot that outbid
it plus a few microseconds. Clocks never go back, even across restarts, because their ceiling is
durable. Each reply in step 1 carried a clock later than all of those ballots.

Why this is safe: a value chosen with the lost acceptance was also accepted by another member, and
step 4 finds it there. A value that another member might still accept, completing a quorum with
the lost acceptance, has a ballot up to F, which step 3 rejects. The floor of step 5 replaces the
lost promises. Rows are copied after states, so they contain every commit that the states name.

Ballots can exceed F only in partitions whose rows have future timestamps from clients. Such a
ballot is copied with FAR_US added. If there is no other replica, what was lost stays lost.

Waiting out the clock drift would not do, since an old quorum may be completed after the node has
answered for something else. Nor can it return as a new acceptor, since others may hold its old
answers.

Source: CORRECTNESS 6 and 17; Michael et al., "Recovering Shared Objects Without Stable Storage"
(2017), on why a majority is not enough to replace a lost promise.
"""

from functools import partial

from anel.data.mutation import token_of_key
from anel.data.timestamp import HybridClock
from anel.env import NodeId, short
from anel.errors import CorruptData, UnknownFormat
from anel.flow import pause
from anel.internode.messages import (
    REPLY,
    MessageType,
    Status,
    body_of,
    pack_control,
    request_of,
)
from anel.limits import (
    CLOCK_DRIFT_MS_MAX,
    PAXOS_STATES_AT_ONCE,
    PAXOS_STATES_BYTES,
    READ_TIMEOUT_MS,
)
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_state import AcceptorState, pack_state, unpack_state
from anel.paxos.ballot import NO_BALLOT, Ballot, ballot_at, time_of
from anel.paxos.state_store import STATE
from anel.paxos.upkeep_messages import Guard, GuardAnswer, States, StatesAnswer
from anel.paxos.value import merged_ledgers
from anel.repair.services import RepairServices, Slices

FAR_US = 1_000_000
_WAIT_MS = 20


class AcceptorRefill:
    """Recovers this node's acceptor, and serves the recovery of other nodes.

    Attributes:
        copied: How many states this node has copied from others, for the metrics.
    """

    def __init__(
        self, services: RepairServices, acceptor: Acceptor, clock: HybridClock
    ) -> None:
        self._services = services
        self._env = services.env
        self._store = services.store
        self._acceptor = acceptor
        self._clock = clock
        self._floor: Ballot = NO_BALLOT
        self._guarded: dict[NodeId, bool] = {}
        # Where to resume with each peer; None once it is done.
        self._after: dict[NodeId, bytes | None] = {}
        self._epoch = 0  # The ring epoch in which `_after` is valid.
        self.copied = 0

    # ------------------------------------------------------------------ from other nodes

    def on_guard(self, peer: NodeId, message: bytes) -> None:
        """Handle PAXOS_GUARD: durably reject ballots up to the one that a recovering peer names."""
        body: Guard = body_of(message, Guard)
        status = Status.WRONG_EPOCH
        if body.epoch == self._services.ring.epoch:
            status = Status.OK
            self._acceptor.raise_guard(body.ballot)
        self._reply(peer, message, MessageType.PAXOS_GUARD, GuardAnswer(status))

    def on_states(self, peer: NodeId, message: bytes) -> None:
        """Handle PAXOS_STATES: send a page of the states that this node shares with the peer."""
        body: States = body_of(message, States)
        answer = StatesAnswer(self._refusal(body.epoch), [], b"", more=False)
        if answer.status is Status.OK:
            try:
                answer = self._page(peer, body.after, body.end)
            except CorruptData, UnknownFormat:
                answer = StatesAnswer(Status.DAMAGED, [], b"", more=False)
        self._reply(peer, message, MessageType.PAXOS_STATES, answer)

    def _reply(self, peer: NodeId, message: bytes, kind: MessageType, answer: object) -> None:
        packed = pack_control(kind | REPLY, request_of(message), answer)

        def send() -> None:
            self._env.send(peer, packed)

        self._store.when_durable(send, forced=True)

    def _refusal(self, epoch: int) -> Status:
        if epoch != self._services.ring.epoch:
            return Status.WRONG_EPOCH
        if self._acceptor.has_lost or self._store.recovering:
            return Status.RECOVERING
        return Status.OK

    def _page(self, peer: NodeId, after: bytes, end: bytes) -> StatesAnswer:
        start = STATE + after + b"\0" if after else STATE
        found = self._store.metas(STATE, start, PAXOS_STATES_AT_ONCE, PAXOS_STATES_BYTES)
        if end:
            found = [state for state in found if state[0] < STATE + end]
        states = []
        for name, _ in found:
            prefix = name[len(STATE) :]
            if self._services.is_replica(peer, prefix[:16], token_of_key(prefix)):
                packed = pack_state(self._acceptor.state(prefix))
                if packed is not None:
                    states.append((prefix, packed))
        last = found[-1][0][len(STATE) :] if found else after
        acceptor = self._acceptor
        return StatesAnswer(
            Status.OK,
            states,
            last,
            more=bool(found),
            floor=acceptor.floor,
            guard=acceptor.guard,
        )

    # ------------------------------------------------------------------ this node's recovery

    @property
    def is_needed(self) -> bool:
        """Whether this node has lost its promises and not yet recovered them."""
        return self._acceptor.has_lost

    async def copy(self) -> str:
        """Run steps 2 to 4 of the recovery. Every member must have replied since this node started.

        Returns:
            An empty string on success, or else a description of what it is waiting for.
            Another call resumes where this one stopped.
        """
        if self._floor == NO_BALLOT:
            self._floor = _ballot_ahead(self._clock, self._services.node)
        while self._clock.now() <= time_of(self._floor):
            await pause(self._env, _WAIT_MS)
        services = self._services
        if self._epoch != services.ring.epoch:
            # States may have moved from a node not yet asked to one already asked.
            self._epoch = services.ring.epoch
            self._after = {}
        for take in (self._guard, self._copy_from):
            for peer in services.others():
                missing = await take(peer)
                if missing:
                    return f"node {short(peer)} {missing}"
        return ""

    def finish(self) -> None:
        """End the recovery. The rows must have been copied too."""
        self._acceptor.recover(self._floor)

    def accept_loss(self) -> None:
        """End the recovery without the missing states, whose loss an operator has accepted."""
        floor = max(self._floor, _ballot_ahead(self._clock, self._services.node))
        self._acceptor.recover(floor)

    async def _guard(self, peer: NodeId) -> str:
        if peer in self._guarded:
            return ""
        services = self._services
        body = Guard(services.ring.epoch, self._floor)
        build = partial(_pack, MessageType.PAXOS_GUARD, body)
        answer = await services.ask(peer, build, _read_guarded, READ_TIMEOUT_MS)
        if answer is None or answer.status is not Status.OK:
            return f"to refuse old ballots ({_said(answer)})"
        self._guarded[peer] = True
        return ""

    def _shares_with(self, peer: NodeId) -> bool:
        services = self._services
        placements = dict.fromkeys(table.replication for table in services.tables.all())
        return any(
            peer in part.replicas
            for placement in placements
            for part in services.ring.token_map.ranges_of(services.node, placement)
        )

    async def _copy_from(self, peer: NodeId) -> str:
        services = self._services
        if not self._shares_with(peer):
            return ""
        slices = Slices(self._env)
        while (after := self._after.get(peer, b"")) is not None:
            build = partial(_pack, MessageType.PAXOS_STATES, States(services.ring.epoch, after))
            answer = await services.ask(peer, build, _read_states, READ_TIMEOUT_MS)
            if answer is None or answer.status is not Status.OK:
                return f"to send its Paxos states ({_said(answer)})"
            for prefix, packed in answer.states:
                self._take_over(prefix, unpack_state(packed))
                await slices.breathe()
            self._after[peer] = answer.last if answer.more else None
        return ""

    def _take_over(self, prefix: bytes, theirs: AcceptorState) -> None:
        if self._services.tables.get(prefix[:16]) is None:
            return  # The table was dropped.
        far_us = self._clock.now() + CLOCK_DRIFT_MS_MAX * 1000
        put_together(self._acceptor, prefix, theirs, (self._floor, far_us))
        self.copied += 1


def _ballot_ahead(clock: HybridClock, node: NodeId) -> Ballot:
    """Return a ballot above any that a node can have issued so far, allowing for clock skew."""
    return ballot_at(clock.now() + CLOCK_DRIFT_MS_MAX * 1000, node)


def put_together(
    acceptor: Acceptor, prefix: bytes, theirs: AcceptorState, bounds: tuple[Ballot, int]
) -> None:
    """Merge another acceptor's state of a partition into this acceptor's, and store it.

    Args:
        bounds: The `floor` and `far_us` arguments of `merged`.
    """
    mine = acceptor.state(prefix)
    is_later = theirs.committed > mine.committed
    lacks_value = theirs.committed == mine.committed and mine.committed_value is None
    value = theirs.committed_value if is_later or lacks_value else None
    acceptor.take_over(prefix, merged(mine, theirs, *bounds), value)


def merged(
    mine: AcceptorState, theirs: AcceptorState, floor: Ballot, far_us: int
) -> AcceptorState:
    """Merge two acceptor states, keeping the greatest promise, acceptance and commit.

    Args:
        floor: Promises up to this ballot need not be kept, because the floor covers them.
        far_us: A ballot later than this time stems from a future timestamp, not from a clock.
    """
    after = AcceptorState()
    after.ledger = merged_ledgers(mine.ledger, theirs.ledger)
    for state in (mine, theirs):
        if state.committed > after.committed:
            after.committed, after.committed_value = state.committed, None
        if state.committed == after.committed and state.committed_value is not None:
            after.committed_value = state.committed_value
    for state in (mine, theirs):
        if state.accepted > max(after.accepted, after.committed):
            after.accepted, after.accepted_value = state.accepted, state.accepted_value
    after.promised = mine.promised
    promised = max(theirs.promised or NO_BALLOT, theirs.top)
    if promised > max(floor, mine.promised or NO_BALLOT):
        after.promised = promised
        if time_of(promised) > far_us:
            after.promised = ballot_at(time_of(promised) + FAR_US, NodeId(bytes(16)))
    return after


def _pack(kind: MessageType, body: object, request: int) -> bytes:
    return pack_control(kind, request, body)


def _said(answer: GuardAnswer | StatesAnswer | None) -> str:
    return "no answer" if answer is None else answer.status.name


def _read_guarded(message: bytes) -> GuardAnswer:
    answer: GuardAnswer = body_of(message, GuardAnswer)
    return answer


def _read_states(message: bytes) -> StatesAnswer:
    answer: StatesAnswer = body_of(message, StatesAnswer)
    return answer
