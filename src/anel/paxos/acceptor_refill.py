"""The way back of an acceptor whose store was found damaged: until its end it does not vote.

What it promised and accepted is lost, and others may count on it. Let F be later than any
ballot that it may have answered. Before its rows are refilled::

    1  every member has answered in this life of the node, so that its clock is past all of
       theirs; F = that clock and CLOCK_DRIFT_MS_MAX more
    2  it waits until its clock has passed F
    3  GUARD   every other member begins nothing up to F any more, and has that on disk
    4  STATES  from ALL of them: the greatest accepted value, the greatest commit, the ledger of
               each partition that is also this node's; all over again once the ring has changed
    5  the rows come from all of them (`anel.repair.refill`); F is its floor; it votes again

Why F is late enough: whoever proposed a ballot to this node had it from its own clock, or from
one that outbid it by a step of microseconds, and no clock goes back, not over a restart either:
its ceiling is durable. Each answer carried a clock that is later than all those.

Why that is enough: a value that was chosen with the lost acceptance was accepted by another
member also, and is found there (4). One that another member might still accept, and so be
chosen with an acceptance that is not there any more, would have a ballot up to F: refused (3).
A lost promise kept this node from ballots up to F: the floor does (5). Rows come after the
states, so that they hold all that the commits say.

Beyond it are only ballots of partitions whose rows have timestamps of the future, which clients
gave: those found are passed by FAR_US. Without another replica what was lost stays lost.

Source: CORRECTNESS 6 and 17; Michael et al., "Recovering Shared Objects Without Stable Storage"
(2017), for why a promise lost with a disk needs more than a majority to be replaced.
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
    """Both sides of it, on one node.

    Args:
        services: The node's ports.
        acceptor: The node's.
        clock: The node's.

    Attributes:
        copied: How many states were taken over from others.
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
        self._after: dict[NodeId, bytes | None] = {}  # None: all of that node's are here.
        self._epoch = 0  # In which they were asked for.
        self.copied = 0

    # ------------------------------------------------------------------ from other nodes

    def on_guard(self, peer: NodeId, message: bytes) -> None:
        """Serve PAXOS_GUARD."""
        body: Guard = body_of(message, Guard)
        status = Status.WRONG_EPOCH
        if body.epoch == self._services.ring.epoch:
            status = Status.OK
            self._acceptor.raise_guard(body.ballot)
        self._reply(peer, message, MessageType.PAXOS_GUARD, GuardAnswer(status))

    def on_states(self, peer: NodeId, message: bytes) -> None:
        """Serve PAXOS_STATES."""
        body: States = body_of(message, States)
        answer = StatesAnswer(self._refusal(body.epoch), [], b"", more=False)
        if answer.status is Status.OK:
            try:
                answer = self._page(peer, body.after, body.end)
            except (CorruptData, UnknownFormat):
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

    # ------------------------------------------------------------------ this node's own

    @property
    def is_needed(self) -> bool:
        """This node's promises were lost."""
        return self._acceptor.has_lost

    async def copy(self) -> str:
        """Take over the states of all others, once every member has answered in this life.

        Returns:
            What is missing, in words; empty when all is here. Called again it goes on.
        """
        if self._floor == NO_BALLOT:
            self._floor = ballot_ahead(self._clock, self._services.node)
        while self._clock.now() <= time_of(self._floor):
            await pause(self._env, _WAIT_MS)
        services = self._services
        if self._epoch != services.ring.epoch:
            # States may have moved from a node not asked yet to one that was.
            self._epoch = services.ring.epoch
            self._after = {}
        for take in (self._guard, self._copy_from):
            for peer in services.others():
                missing = await take(peer)
                if missing:
                    return f"node {short(peer)} {missing}"
        return ""

    def finish(self) -> None:
        """Vote again: call it once the rows are here too."""
        self._acceptor.recover(self._floor)

    def accept_loss(self) -> None:
        """Vote again with what is here."""
        floor = max(self._floor, ballot_ahead(self._clock, self._services.node))
        self._acceptor.excuse(floor)  # Others may come back that know more.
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
                return f"to give its states of conditional writes ({_said(answer)})"
            for prefix, packed in answer.states:
                self._take_over(prefix, unpack_state(packed))
                await slices.breathe()
            self._after[peer] = answer.last if answer.more else None
        return ""

    def _take_over(self, prefix: bytes, theirs: AcceptorState) -> None:
        if self._services.tables.get(prefix[:16]) is None:
            return  # Dropped meanwhile.
        far_us = self._clock.now() + CLOCK_DRIFT_MS_MAX * 1000
        put_together(self._acceptor, prefix, theirs, (self._floor, far_us))
        self.copied += 1


def ballot_ahead(clock: HybridClock, node: NodeId) -> Ballot:
    """Make a ballot above all begun by now, as far as clocks may be apart."""
    return ballot_at(clock.now() + CLOCK_DRIFT_MS_MAX * 1000, node)


def put_together(
    acceptor: Acceptor, prefix: bytes, theirs: AcceptorState, bounds: tuple[Ballot, int]
) -> None:
    """Have an acceptor keep another one's state of a partition with its own.

    Args:
        acceptor: Whose the result is.
        prefix: The partition's.
        theirs: The other's state.
        bounds: The last two arguments of `merged`.
    """
    mine = acceptor.state(prefix)
    is_later = theirs.committed > mine.committed
    lacks_value = theirs.committed == mine.committed and mine.committed_value is None
    value = theirs.committed_value if is_later or lacks_value else None
    acceptor.take_over(prefix, merged(mine, theirs, *bounds), value)


def merged(
    mine: AcceptorState, theirs: AcceptorState, floor: Ballot, far_us: int
) -> AcceptorState:
    """Put two acceptors' states together: the greatest that either has accepted or committed.

    Args:
        mine: What was put together so far.
        theirs: Another acceptor's.
        floor: Stands in for the promise, where nobody promised anything later.
        far_us: No ballot of a clock is later than this.
    """
    after = AcceptorState(is_kept=mine.is_kept)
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
