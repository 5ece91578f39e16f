"""The ring's own log on one node: proposes entries, learns what is decided, applies in order.

::

    propose    make the entry from what is known here -> append it by Paxos (`log_program`)
                 decided         apply it; the proposer is told
                 behind          read what is missing, apply it, make the entry anew
                 no answer       the same again, until LOG_PROPOSE_MS; then it is unknown
    apply      entry n only after n - 1: the kind's applier, then this node's position, both
               durable with the next sync
    hear       what another node tells: entries that follow, or the state after a later one

Any node proposes, one entry at a time; that the maker runs again on what came in between is how
two changes that exclude each other are told apart. Spreading is `log_gossip`'s matter, and who
votes `log_voters`'s.

Source: CORRECTNESS 20; decision 0017; Lamport, "Paxos Made Simple" (2001), section 3.
"""

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Protocol, TypeAlias

from anel.data.consistency import ConsistencyLevel
from anel.data.log_entry import (
    Configuration,
    EntryKind,
    LogEntry,
    Position,
    Snapshot,
    decode_entry,
    decode_snapshot,
    encode_entry,
    encode_snapshot,
)
from anel.data.schema.schema_state import Stamp
from anel.env import Env, short
from anel.errors import (
    AnelError,
    ChangeUnknown,
    CorruptData,
    InvalidRequest,
    LogUnavailable,
    NotReady,
    Overloaded,
    RequestFailed,
    RequestRefused,
    Unavailable,
    UnknownFormat,
    WriteTimeout,
)
from anel.internode.messages import Status
from anel.limits import (
    LOG_ENTRY_BYTES_MAX,
    LOG_PROPOSE_MS,
    LOG_QUEUE_MAX,
    LOG_READ_MAX,
)
from anel.metadata import log_program
from anel.metadata.log_program import Verdict
from anel.metadata.log_store import INCARNATION_SIZE, LogStore
from anel.metadata.log_voters import Electorate
from anel.paxos.proposers import Proposers
from anel.paxos.round import Scope
from anel.programs.program import Program
from anel.ring.ring import Ring

_log = logging.getLogger("anel.log")
_NS = 1_000_000
_SERIAL = ConsistencyLevel.SERIAL
PAUSE_MS = 20  # Before a proposal that got no answer is tried again, doubled each time.
PAUSE_DOUBLINGS_MAX = 4
# A state that is empty is not told: to earlier releases it would be a kind that they do not know.
_UNTOLD_WHILE_EMPTY: dict[int, bytes] = {EntryKind.ROLES: b"", EntryKind.GROUPS: b""}

Make: TypeAlias = Callable[[Stamp], tuple[str, bytes] | None]
"""Gives an entry's summary and body from what this node knows now; None: there is nothing to
decide. May raise RequestRefused."""
Decided: TypeAlias = Callable[[RequestRefused | RequestFailed | None], None]


class Applier(Protocol):
    """What the entries of one kind are about."""

    def apply(self, body: bytes) -> None:
        """Take in one decided entry's body; written at once, durable with the next sync.

        Raises:
            CorruptData, UnknownFormat: It cannot be read: this node must not go on.
        """

    def state(self) -> bytes:
        """Return what all entries so far amount to."""

    def install(self, state: bytes) -> None:
        """Take in what entries amount to that this node has missed."""


@dataclass(slots=True)
class _Proposal:
    kind: EntryKind
    make: Make
    done: Decided
    deadline_ns: int
    known: int = -1  # After which entry it was made.
    jumps: int = 0  # How often this node had passed over entries then.
    entry: LogEntry | None = None
    data: bytes = b""
    brings_snapshot: bool = False
    may_have_happened: bool = False
    is_decided: bool = False
    tries: int = 0


class RingLog:
    """The log, as one node knows it and adds to it.

    Attributes:
        book: What is kept on disk.
        appliers: By kind.
        halted: Why no further entry can be applied; empty while all is well.
        listeners: Called after each entry that was applied or state that was installed.
        voters: Tells which of its voters can vote.
        proposed, decided, retried, unavailable, unknown: How often each thing happened.

    Args:
        env: The node's world.
        book: Where the log is kept.
        ring: This node's place. Once out of the ring it stays where it is in the log, for it does
            not take the views that follow.
        proposers: Runs the log's programs by Paxos.
        voters: As above.
        is_silent: Tells whether this node votes in no configuration up to a number just now.
        now: The node's hybrid logical clock.
    """

    def __init__(
        self,
        env: Env,
        store: LogStore,
        ring: Ring,
        proposers: Proposers,
        *,
        voters: Electorate,
        is_silent: Callable[[int], bool],
        now: Callable[[], int],
    ) -> None:
        self._env = env
        self._ring = ring
        self._proposers = proposers
        self._now = now
        self._queue: deque[_Proposal] = deque()
        self._current: _Proposal | None = None
        self._jumps = 0
        self._when_read: list[Callable[[bool], None]] = []
        self.store = store
        self.voters = voters
        self._is_silent = is_silent
        self.appliers: dict[int, Applier] = {}
        self.listeners: list[Callable[[], None]] = []
        self.halted = ""
        self.proposed = self.decided = self.retried = self.unavailable = self.unknown = 0

    @property
    def position(self) -> Position | None:
        """Up to where this node knows the log; None before it knows of any."""
        return self.store.position

    def load(self) -> None:
        """Read what is on disk.

        Raises:
            UnknownFormat: A newer release wrote it.
            CorruptData: It cannot be read.
        """
        self.store.load(self._env.random.randbytes(INCARNATION_SIZE))

    # ------------------------------------------------------------------ for the rounds

    def scope(self, prefix: bytes) -> Scope | None:
        """Return who votes on a configuration's partition; None for one not known here."""
        made = self._configuration(prefix)
        if made is None:
            return None
        return Scope(made.number, made.nodes, made.required, 0, while_refilled=True)

    def refusal(self, prefix: bytes) -> Status:
        """Tell why this node does not vote on a partition; OK when it does.

        One that has not heard of a configuration yet is not asked to vote unless it is in it;
        with which store is known once it has heard.
        """
        made = self._configuration(prefix)
        if made is None:
            return Status.FAILED
        is_voter = made.store_of(self._ring.self_id) == self.store.incarnation
        may_vote = is_voter and not self._is_silent(made.number)
        return Status.OK if may_vote else Status.RECOVERING

    def _configuration(self, prefix: bytes) -> Configuration | None:
        known = () if self.position is None else self.position.configurations
        return next((made for made in reversed(known) if made.prefix == prefix), None)

    # ------------------------------------------------------------------ proposing

    def propose(self, kind: EntryKind, make: Make, done: Decided) -> None:
        """Have an entry decided.

        Args:
            kind: Whose applier takes it.
            make: Called with a stamp later than all before, each time this node has learned of
                further entries in between, until the entry stands or `make` refuses.
            done: Called once: None when it is decided and applied here (not yet synced);
                LogUnavailable or NotReady when nothing was done; ChangeUnknown.
        """
        if self.position is None or self.halted:
            done(NotReady(self.halted or "this node does not know the ring's log yet"))
            return
        if len(self._queue) >= LOG_QUEUE_MAX:
            done(
                Overloaded(
                    f"{LOG_QUEUE_MAX} schema and ring changes are already queued on this node"
                )
            )
            return
        self.proposed += 1
        deadline_ns = self._env.now_ns() + LOG_PROPOSE_MS * _NS
        self._queue.append(_Proposal(kind, make, done, deadline_ns))
        self._next()

    def _next(self) -> None:
        if self._current is None and self._queue:
            self._current = self._queue.popleft()
            self._attempt(self._current)

    def _attempt(self, proposal: _Proposal) -> None:
        position = self.position
        assert position is not None
        if proposal.is_decided:
            self._end(proposal, None)
            return
        if self.halted:
            self._end(proposal, RequestFailed(self.halted))
            return
        if proposal.may_have_happened and proposal.jumps != self._jumps:
            self._give_up(proposal, position.configuration)  # It may be among those.
            return
        if proposal.known != position.index:
            refusal = self._make(proposal, position)
            if refusal is not None or proposal.entry is None:
                self._end(proposal, refusal)
                return
        snapshot = encode_snapshot(self.snapshot()) if proposal.brings_snapshot else b""
        self._run(
            log_program.append(position, proposal.data, snapshot),
            partial(self._appended, proposal),
        )

    def _make(self, proposal: _Proposal, position: Position) -> RequestRefused | None:
        stamp = Stamp(max(self._now(), position.at + 1), self._ring.self_id)
        proposal.known, proposal.jumps, proposal.entry = position.index, self._jumps, None
        proposal.may_have_happened = False  # Its place is another entry's: it never will.
        try:
            made = proposal.make(stamp)
        except RequestRefused as refusal:
            return refusal
        if made is None:
            return None
        proposal.entry = LogEntry(proposal.kind, stamp, *made)
        proposal.data = encode_entry(proposal.entry)
        if len(proposal.data) > LOG_ENTRY_BYTES_MAX:
            proposal.entry = None
            return InvalidRequest(
                f"the change has {len(proposal.data)} bytes and an entry of the ring's log "
                f"at most {LOG_ENTRY_BYTES_MAX}: split it into several changes"
            )
        return None

    def _appended(self, proposal: _Proposal, answer: bytes | AnelError) -> None:
        if not isinstance(answer, bytes):
            self._failed(proposal, answer)
            return
        told = log_program.answer_of(answer)
        if told.verdict == Verdict.DONE:
            self.apply(told.head.last, proposal.data)
            proposal.is_decided = True
            self._attempt(proposal)
        elif told.verdict == Verdict.FULL:
            proposal.brings_snapshot = True
            self._attempt(proposal)
        elif told.verdict == Verdict.DIFFERENT:
            self._differs()
            self._attempt(proposal)
        else:
            self.retried += 1
            self.catch_up(partial(self._again, proposal))

    def _again(self, proposal: _Proposal, _: bool) -> None:
        position = self.position
        assert position is not None
        if proposal.known == position.index and not proposal.is_decided:
            self._failed(proposal, Overloaded("what is missing could not be read"))
        else:
            self._attempt(proposal)

    def _failed(self, proposal: _Proposal, error: AnelError) -> None:
        if isinstance(error, WriteTimeout):
            proposal.may_have_happened = True
        position = self.position
        assert position is not None
        made = position.configuration
        able = sum(self.voters.can_vote(node) for node in made.nodes)
        is_hopeless = able < made.required and not proposal.may_have_happened
        if not proposal.is_decided and (
            is_hopeless or self._env.now_ns() >= proposal.deadline_ns
        ):
            self._give_up(proposal, made)
            return
        self.retried += 1
        proposal.tries += 1
        pause_ms = PAUSE_MS << min(proposal.tries, PAUSE_DOUBLINGS_MAX)
        pause_ms += self._env.random.randrange(pause_ms)
        self._env.set_timer(pause_ms, partial(self._attempt, proposal))

    def _give_up(self, proposal: _Proposal, made: Configuration) -> None:
        if proposal.may_have_happened:
            self.unknown += 1
            self._end(proposal, ChangeUnknown(_SERIAL, made.required, 0))
        else:
            self.unavailable += 1
            voters = [(short(node), self.voters.can_vote(node)) for node in made.nodes]
            self._end(proposal, LogUnavailable(_SERIAL, made.required, voters))

    def _end(self, proposal: _Proposal, outcome: RequestRefused | RequestFailed | None) -> None:
        assert self._current is proposal
        self._current = None
        proposal.done(outcome)
        self._next()

    # ------------------------------------------------------------------ learning

    def catch_up(self, done: Callable[[bool], None]) -> None:
        """Read from the voters what this node lacks; `done` is told whether all was read."""
        self._when_read.append(done)
        if len(self._when_read) == 1:
            self._read()

    def _read(self) -> None:
        position = self.position
        assert position is not None
        program = log_program.read_entries(position.configuration, position.index, LOG_READ_MAX)
        self._run(program, partial(self._entries_read, position))

    def _entries_read(self, asked_at: Position, answer: bytes | AnelError) -> None:
        position = self.position
        assert position is not None
        if not isinstance(answer, bytes):
            self._read_ends(is_read=False)
            return
        told = log_program.answer_of(answer)
        for offset, data in enumerate(told.entries):
            self.apply(asked_at.index + 1 + offset, data)
        after = self.position
        assert after is not None
        if after.index >= told.head.last or self.halted:
            self._read_ends(is_read=not self.halted)
        elif after.index > position.index:
            self._read()
        else:
            program = log_program.read_snapshot(asked_at.configuration)
            self._run(program, self._snapshot_read)

    def _snapshot_read(self, answer: bytes | AnelError) -> None:
        position = self.position
        assert position is not None
        snapshot = log_program.answer_of(answer).snapshot if isinstance(answer, bytes) else b""
        if snapshot and self.install(decode_snapshot(snapshot)):
            self._read()
        else:
            self._read_ends(is_read=False)

    def _read_ends(self, *, is_read: bool) -> None:
        waiting, self._when_read = self._when_read, []
        for callback in waiting:
            callback(is_read)

    def apply(self, index: int, data: bytes) -> bool:
        """Take in a decided entry if it is the next one; tell whether it was.

        One that this node cannot read halts it: to skip it would be to differ from the others.
        """
        position = self.position
        if position is None or self.halted or not self._is_next(index, position):
            return False
        try:
            entry = decode_entry(data)
            after = position.after(data, entry)
            if entry.kind != EntryKind.CONFIGURATION:
                self._applier(entry.kind).apply(entry.body)
        except (CorruptData, UnknownFormat) as error:
            self._halt(f"entry {index} of the ring's log cannot be applied: {error.text}")
            return False
        if self._ring.has_left:
            return False
        self.store.keep(index, data, after)
        self.decided += 1
        current = self._current
        if current is not None and current.entry == entry:
            current.is_decided = True
        self._tell()
        return True

    def _applier(self, kind: int) -> Applier:
        applier = self.appliers.get(kind)
        if applier is None:
            raise UnknownFormat(f"its kind {kind} is unknown to this release")
        return applier

    def _is_next(self, index: int, position: Position) -> bool:
        return index == position.index + 1

    def begin(self, position: Position) -> None:
        """Take up the log where it begins, or where another node stands."""
        self.store.move(position)
        self._tell()

    def snapshot(self, *, without: int | None = None) -> Snapshot:
        """Return the state after the last entry applied here, but for that of one kind."""
        assert self.position is not None
        states = {
            kind: applier.state()
            for kind, applier in sorted(self.appliers.items())
            if kind != without
        }
        told = {
            kind: state
            for kind, state in states.items()
            if state != _UNTOLD_WHILE_EMPTY.get(kind)
        }
        return Snapshot(self.position, told)

    def install(self, snapshot: Snapshot) -> bool:
        """Take in the state after a later entry than this node's last; tell whether it was."""
        position = self.position
        given = snapshot.position
        if self.halted or (position is not None and given.index <= position.index):
            if position is not None and given.index == position.index:
                self._compare(position, given)
            return False
        try:
            for kind, state in sorted((_UNTOLD_WHILE_EMPTY | snapshot.states).items()):
                self._applier(kind).install(state)
        except (CorruptData, UnknownFormat) as error:
            self._halt(f"a state of the ring's log cannot be taken: {error.text}")
            return False
        if self._ring.has_left:
            return False
        self._jumps += 1
        self.begin(given)
        return True

    def _compare(self, position: Position, given: Position) -> None:
        if given.digest != position.digest:
            self._differs()

    def _differs(self) -> None:
        self._halt(
            "this node's copy of the ring's log conflicts with another node's; "
            "please report this bug"
        )

    def _halt(self, reason: str) -> None:
        if not self.halted:
            self.halted = reason
            _log.critical("%s; the node keeps serving with its current schema", reason)

    # ------------------------------------------------------------------ how

    def _tell(self) -> None:
        for listener in list(self.listeners):
            listener()

    def _run(self, program: Program, done: Callable[[bytes | AnelError], None]) -> None:
        def soon(answer: bytes | AnelError) -> None:
            # Rounds may answer before they return; a long queue must not pile up on the stack.
            self._env.post(partial(done, answer))

        assert self.position is not None
        made = self.position.configuration
        left = sum(not self.voters.has_lost_store(node) for node in made.nodes)
        if left < made.required:  # They would refuse for ever.
            soon(Unavailable(_SERIAL, made.required, left))
        else:
            self._proposers.run_log_program(program, soon)
