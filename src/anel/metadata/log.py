"""The ring's log on one node: proposes entries, learns decided ones, and applies them in order.

::

    propose    build an entry from the local state, and append it by Paxos (`log_program`)
                 decided     apply it and report success
                 behind      read and apply the missing entries, then build the entry again
                 no reply    retry until LOG_PROPOSE_MS, and at least once; then the outcome is unknown
                 suspended   past that time, append nothing, since the client may have gone on
                 no entry    in the local state the change is invalid, or one of schema or roles is
                             needless: read the log, and judge it again if entries were missing
    apply      pass entry n to the applier of its kind, only after n - 1; then store the position
    install    take a snapshot from another node, if this one is too far behind for entries

Any node may propose, one entry at a time. An entry is rebuilt whenever another one came first, so
of two conflicting changes the second fails its validation. `log_gossip` spreads the log to all
nodes, and `log_voters` chooses the voters.

Source: CORRECTNESS 13, 20 and 36; docs/design/schema.md#the-rings-log and
docs/design/schema.md#changes-that-append-nothing; Lamport, "Paxos Made Simple" (2001),
section 3.
"""

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Protocol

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
    Late,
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
    NS_PER_MS,
)
from anel.metadata import log_program, log_size
from anel.metadata.log_program import LogOutcome
from anel.metadata.log_store import INCARNATION_SIZE, LogStore
from anel.metadata.log_voters import Electorate
from anel.pauses import PauseDetector
from anel.paxos.proposers import Proposers
from anel.paxos.round import Scope
from anel.programs.program import Program
from anel.ring.ring import Ring

_log = logging.getLogger("anel.log")
_SERIAL = ConsistencyLevel.SERIAL
PAUSE_MS = 20  # The backoff before retrying a proposal; it doubles each time.
PAUSE_DOUBLINGS_MAX = 4
# A stored snapshot may lack these states, which then count as empty.
_EMPTY_IF_ABSENT: dict[int, bytes] = {EntryKind.ROLES: b"", EntryKind.GROUPS: b""}
# A client is told of these changes once. Nodes ask for the others again until they see them done.
_CLIENTS_KINDS = (EntryKind.SCHEMA, EntryKind.ROLES)

type Make = Callable[[Stamp], tuple[str, bytes] | None]
"""Builds an entry's summary and body from the current state, or returns None if nothing needs to
change. It raises `RequestRefused` if the change is invalid, and `NotReady` if it must wait.
"""
type Decided = Callable[[RequestRefused | RequestFailed | None], None]


class Applier(Protocol):
    """The state machine for one kind of log entry, such as the schema or the roles."""

    def apply(self, body: bytes) -> None:
        """Apply a decided entry. Its writes become durable with the next sync.

        Raises:
            CorruptData, UnknownFormat: The entry cannot be decoded, which halts the log here.
        """

    def state(self) -> bytes:
        """Return a snapshot of the state after all entries applied so far."""

    def install(self, state: bytes) -> None:
        """Install another node's snapshot in place of the entries that this node missed."""


@dataclass(slots=True)
class _Proposal:
    kind: EntryKind
    make: Make
    done: Decided
    deadline_ns: int
    proposed_ns: int
    reads_before: int  # The number of reads of the log that had begun when it was proposed.
    spare_bytes: int
    known: int = -1  # The index of the last entry when this one was built.
    jumps: int = 0  # The number of snapshots installed by then.
    entry: LogEntry | None = None
    refusal: RequestRefused | NotReady | None = None  # Why there is no entry, unless needless.
    data: bytes = b""
    brings_snapshot: bool = False
    may_have_happened: bool = False
    is_decided: bool = False
    tries: int = 0


class RingLog:
    """This node's copy of the ring's log, and its proposals.

    Args:
        ring: A node that has left the ring stops applying entries.
        is_silent: Returns whether a log recovery currently bars this node from voting in the
            configuration with the given number.
        now: The node's hybrid logical clock.

    Attributes:
        store: The position and the recent entries on disk.
        appliers: The state machine for each `EntryKind`.
        halted: Why no further entry can be applied; empty in normal operation.
        listeners: Called after each applied entry and each installed snapshot.
        voters: Reports which voters are able to vote.
        proposed, decided, retried, unavailable, unknown: Event counts for the metrics.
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
        pauses: PauseDetector,
        now: Callable[[], int],
    ) -> None:
        self._env = env
        self._ring = ring
        self._proposers = proposers
        self._now = now
        self._queue: deque[_Proposal] = deque()
        self._current: _Proposal | None = None
        self._is_starting = False
        self._jumps = 0
        self._pauses = pauses
        self._reads_begun = 0
        self._last_complete_read = 0  # The number of the last read that reached the log's end.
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
        """The last applied entry and the voters there, or None if this node has no log yet."""
        return self.store.position

    def load(self) -> None:
        """Load the log from disk.

        Raises:
            UnknownFormat: A newer release wrote it.
            CorruptData: It cannot be decoded.
        """
        self.store.load(self._env.random.randbytes(INCARNATION_SIZE))

    # ------------------------------------------------------------------ for the acceptor

    def scope(self, prefix: bytes) -> Scope | None:
        """Return the voters that decide the log partition `prefix`; None if it is unknown here."""
        made = self._configuration(prefix)
        if made is None:
            return None
        return Scope(made.nodes, made.required)

    def refusal(self, prefix: bytes) -> Status:
        """Return OK if this node may vote on a configuration's partition, or else the reason.

        It votes only if it knows the configuration, and is named in it with its current store.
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

    def propose(self, kind: EntryKind, make: Make, done: Decided, spare_bytes: int = 0) -> None:
        """Propose an entry.

        Args:
            make: Builds the entry, given a stamp later than all earlier entries. It is called
                again whenever other entries were decided first.
            done: Receives None once the entry is decided and applied here (but not yet synced).
                If `make` refuses, or builds no entry for the schema or the roles, that verdict is
                passed on only once this node has all entries that were decided before this call.
                `LogUnavailable` and `NotReady` mean that nothing was done. After
                `ChangeUnknown` the entry may still be decided.
            spare_bytes: By how much the entry may exceed its limit.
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
        self._pauses.check()  # A pause that ends here is none of this proposal's.
        now_ns = self._env.now_ns()
        deadline_ns = now_ns + LOG_PROPOSE_MS * NS_PER_MS
        self._queue.append(
            _Proposal(kind, make, done, deadline_ns, now_ns, self._reads_begun, spare_bytes)
        )
        self._next()

    def _next(self) -> None:
        # One read may end the whole queue at once, which must not overflow the stack.
        if self._is_starting:
            return
        self._is_starting = True
        try:
            while self._current is None and self._queue:
                self._current = self._queue.popleft()
                self._attempt(self._current)
        finally:
            self._is_starting = False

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
            # A snapshot may have included the entry.
            self._give_up(proposal, position.configuration)
            return
        if proposal.known != position.index:
            proposal.refusal = self._make(proposal, position)
        if proposal.entry is None and not self._is_verdict_final(proposal):
            self._end(proposal, proposal.refusal)
            return
        if self._pauses.waited_ms(proposal.proposed_ns) > LOG_PROPOSE_MS:
            # A drop would hit the table that its client has since created through another node.
            # A mere read of the log fails too, since the next step of its request may be a drop.
            if proposal.may_have_happened:
                self._give_up(proposal, position.configuration)
            else:
                self._end(proposal, Late())
            return
        if proposal.entry is None:
            if self._last_complete_read > proposal.reads_before:
                self._end(proposal, proposal.refusal)
            else:
                self.catch_up(partial(self._judge_again, proposal))
            return
        snapshot = encode_snapshot(self.snapshot()) if proposal.brings_snapshot else b""
        self._run(
            log_program.append(position, proposal.data, snapshot),
            partial(self._appended, proposal),
        )

    def _is_verdict_final(self, proposal: _Proposal) -> bool:
        """Return whether nobody would ask again after a proposal that has no entry."""
        is_refused = isinstance(proposal.refusal, RequestRefused) and not self._ring.has_left
        return is_refused or proposal.kind in _CLIENTS_KINDS

    def _make(
        self, proposal: _Proposal, position: Position
    ) -> RequestRefused | NotReady | None:
        stamp = Stamp(max(self._now(), position.at + 1), self._ring.self_id)
        proposal.known, proposal.jumps, proposal.entry = position.index, self._jumps, None
        # Another entry took its index, so it cannot be decided.
        proposal.may_have_happened = False
        try:
            made = proposal.make(stamp)
        except (RequestRefused, NotReady) as refusal:
            return refusal
        if made is None:
            return None
        proposal.entry = LogEntry(proposal.kind, stamp, *made)
        proposal.data = encode_entry(proposal.entry)
        if len(proposal.data) > LOG_ENTRY_BYTES_MAX + proposal.spare_bytes:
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
        if told.verdict == LogOutcome.DONE:
            self.apply(told.head.last, proposal.data)
            proposal.is_decided = True
            self._attempt(proposal)
        elif told.verdict == LogOutcome.FULL and self.is_outgrown():
            reason = f"{log_size.OUTGROWN}, so nothing was done: {log_size.RESTORE_ANEW}"
            self._end(proposal, InvalidRequest(reason))
        elif told.verdict == LogOutcome.FULL:
            proposal.brings_snapshot = True
            self._attempt(proposal)
        elif told.verdict == LogOutcome.DIFFERENT:
            self._differs()
            self._attempt(proposal)
        else:
            self.retried += 1
            self.catch_up(partial(self._again, proposal))

    def _again(self, proposal: _Proposal, _: bool) -> None:
        position = self.position
        assert position is not None
        if proposal.known == position.index and not proposal.is_decided:
            self._failed(proposal, Overloaded("the missing log entries could not be read"))
        else:
            self._attempt(proposal)

    def _judge_again(self, proposal: _Proposal, is_read: bool) -> None:
        if is_read:
            self._attempt(proposal)
        else:
            self._failed(proposal, Overloaded("the ring's log could not be read"))

    def _failed(self, proposal: _Proposal, error: AnelError) -> None:
        if isinstance(error, WriteTimeout):
            proposal.may_have_happened = True
        position = self.position
        assert position is not None
        made = position.configuration
        able = sum(self.voters.can_vote(node) for node in made.nodes)
        is_hopeless = able < made.required and not proposal.may_have_happened
        # One silent proposer can use up all the time, although the next one would answer.
        is_first_silence = proposal.may_have_happened and not proposal.tries
        is_late = self._env.now_ns() >= proposal.deadline_ns and not is_first_silence
        if not proposal.is_decided and (is_hopeless or is_late):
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
        """Read and apply missing entries from the voters; `done` receives whether it succeeded."""
        self._when_read.append(done)
        if len(self._when_read) == 1:
            self._read()

    def _read(self) -> None:
        position = self.position
        assert position is not None
        self._reads_begun += 1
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
            if not told.head.is_sealed:  # Otherwise the log goes on under the next voters.
                self._last_complete_read = self._reads_begun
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
        """Apply a decided entry if it is the next one, and return whether it was applied.

        An entry that cannot be decoded halts the log here, since skipping it would diverge.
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
        """Set the position: to the start of a new log, or to that of an installed snapshot."""
        self.store.move(position)
        self._tell()

    def snapshot(self, *, without: int | None = None) -> Snapshot:
        """Return a snapshot at the last applied entry, leaving out the state of kind `without`."""
        assert self.position is not None
        states = {
            kind: applier.state()
            for kind, applier in sorted(self.appliers.items())
            if kind != without
        }
        return Snapshot(self.position, states)

    def snapshot_bytes(self) -> int:
        """Return the size of a snapshot without making one; 0 if this node has no log yet."""
        if self.position is None:
            return 0
        states_bytes = sum(len(applier.state()) for applier in self.appliers.values())
        return len(encode_snapshot(Snapshot(self.position))) + states_bytes

    def is_outgrown(self) -> bool:
        """Return whether a snapshot is too large to store, so that the log stops when one is due."""
        return self.snapshot_bytes() > log_size.SNAPSHOT_BYTES_MAX

    def install(self, snapshot: Snapshot) -> bool:
        """Install a snapshot if it is ahead of this node, and return whether it was installed."""
        position = self.position
        given = snapshot.position
        if self.halted or (position is not None and given.index <= position.index):
            if position is not None and given.index == position.index:
                self._compare(position, given)
            return False
        try:
            for kind, state in sorted((_EMPTY_IF_ABSENT | snapshot.states).items()):
                self._applier(kind).install(state)
        except (CorruptData, UnknownFormat) as error:
            self._halt(f"a snapshot of the ring's log cannot be installed: {error.text}")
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

    # ------------------------------------------------------------------ helpers

    def _tell(self) -> None:
        for listener in list(self.listeners):
            listener()

    def _run(self, program: Program, done: Callable[[bytes | AnelError], None]) -> None:
        def soon(answer: bytes | AnelError) -> None:
            # Paxos may call back synchronously; a long queue must not overflow the stack.
            self._env.post(partial(done, answer))

        assert self.position is not None
        made = self.position.configuration
        left = sum(not self.voters.has_lost_store(node) for node in made.nodes)
        if left < made.required:  # Too many voters lost their disks for a quorum ever to form.
            soon(Unavailable(_SERIAL, made.required, left))
        else:
            self._proposers.run_log_program(program, soon)
