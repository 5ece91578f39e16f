"""Clients of a simulated ring that write conditionally and record a history.

They send the Redis door's programs directly to a node: the DHT's four calls, compare-and-set,
counters, SET mixed with INCR, MULTI and WATCH. The script that releases a lock goes through the
door. The results become a history for `linearizability.check`:

    an answer                the operation ended at that time
    an unknown outcome       it never ends, and may take effect at any time
    no answer at all         likewise; its node has died or is stalled
    Unavailable, Overloaded  it is left out of the history, so its effect must not be seen
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import partial

from anel.data.consistency import ConsistencyLevel
from anel.doors.resp.layout import plain_value, prefix_of_tag, string_row, suffix_of
from anel.doors.resp.programs.payload import (
    one_command,
    replies_of,
    transaction,
    versions,
    versions_of,
)
from anel.doors.resp.protocol.reply import OK, bulk
from anel.errors import (
    AnelError,
    CorruptData,
    OutcomeUnknown,
    Overloaded,
    ReadFailed,
    ReadTimeout,
    RequestRefused,
    Unavailable,
    WriteFailed,
    WriteTimeout,
)
from anel.programs.port import Ran
from anel.programs.program import Language, Program
from anel.simulation.checkers.sequential import (
    NEVER,
    UNKNOWN,
    Action,
    Add,
    Answer,
    CompareAndSet,
    Get,
    Operation,
    Put,
    State,
)
from anel.simulation.ring import Machine, SimulatedRing, table_of
from anel.simulation.workloads import conditional_collections
from anel.simulation.workloads.conditional_actions import (
    Together,
    may_write,
    read_answer,
    words_of,
    words_of_step,
    written,
)
from anel.simulation.workloads.conditional_collections import DoorCalls
from anel.simulation.workloads.conditional_cql import CqlCalls

SERIAL, QUORUM = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
PROTOCOL = 2
_REFUSALS = (Unavailable, Overloaded)
_REFUSALS_OF_CQL = (*_REFUSALS, RequestRefused, ReadTimeout, ReadFailed)
_UNKNOWN_OF_CQL = (WriteTimeout, WriteFailed)
type Watched = Sequence[tuple[bytes, bytes]]


class Workload(Enum):
    """What clients do with one partition."""

    COUNT = "counted up"
    NUMBER = "set beside counting"
    DHT = "put, updated, deleted"
    REGISTER = "compared and set"
    GROUP = "two keys in MULTI"
    PLAIN = "IF on a plain table"
    SERIAL = "IF beside other writes on a serial table"
    COUNTER = "a CQL counter"
    QUEUE = "a list, waited for"
    PRIORITY = "a sorted set, waited for"
    STREAM = "a stream with a group"


TABLES = {Workload.PLAIN: "plain", Workload.SERIAL: "serial", Workload.COUNTER: "counts"}
"""The tables of the workloads that speak CQL."""

COLLECTIONS = {
    Workload.QUEUE: conditional_collections.QUEUE,
    Workload.PRIORITY: conditional_collections.PRIORITY,
    Workload.STREAM: conditional_collections.STREAM,
}
"""The collection that each of these workloads uses through the Redis door."""


class Result(Enum):
    """How a request ended."""

    NOTHING = "no answer"
    ANSWER = "answered"
    UNKNOWN = "outcome unknown"
    REFUSED = "refused, nothing was done"
    EMPTY = "answered without the current value"


@dataclass(frozen=True, slots=True)
class Partition:
    """A partition that clients contend for.

    Attributes:
        tag: Its keys' hash tag.
        keys: One key, or two for the GROUP workload.
    """

    tag: bytes
    workload: Workload
    keys: tuple[bytes, ...]

    @property
    def initial(self) -> State:
        """The partition's state before the first write."""
        if self.workload in COLLECTIONS:
            return conditional_collections.initial_of(COLLECTIONS[self.workload])
        return (None,) * len(self.keys) if self.workload is Workload.GROUP else None

    @property
    def is_number(self) -> bool:
        """Whether the partition's single key holds numbers."""
        return self.workload in (Workload.COUNT, Workload.NUMBER)


def partition_of(number: int, workload: Workload) -> Partition:
    """Build partition number `number`, with the hash tag and keys that its workload needs."""
    tag = b"p%d" % number
    if workload is Workload.GROUP:
        return Partition(tag, workload, (b"{%b}a" % tag, b"{%b}b" % tag))
    return Partition(tag, workload, (tag,))


@dataclass(slots=True)
class Request:
    """One client request. `ended` and `answer` mean the same as in `sequential.Operation`.

    Attributes:
        through: The index of the coordinator's machine.
        generation: That machine's generation at the time.
    """

    partition: Partition
    action: Action
    began: int
    through: int
    generation: int
    result: Result = Result.NOTHING
    ended: int = NEVER
    answer: Answer = UNKNOWN

    def operation(self) -> Operation:
        """Convert the request to an operation for the checker."""
        return Operation(self.partition.tag, self.action, self.began, self.ended, self.answer)


class ConditionalClients:
    """All clients of one ring.

    Attributes:
        cql: Sends the CQL requests.
        door: Sends the requests on collections.
        is_open: If False, a WATCH in progress is not followed by EXEC.
        complaints: Violations outside the history, such as a duplicate or malformed answer.
        seen: The value last seen in each partition, which the next condition uses.
    """

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._numbers = 0
        self.cql = CqlCalls(ring)
        self.door = DoorCalls()
        self.is_open = True
        self.requests: list[Request] = []
        self.complaints: list[str] = []
        self.seen: dict[bytes, State] = {}

    def new_number(self) -> int:
        """Return a unique number, too far from the others for increments to reach it."""
        self._numbers += 1
        return self._numbers * 1_000_000

    def new_value(self) -> bytes:
        """Return a value no client wrote before."""
        self._numbers += 1
        return b"v%d" % self._numbers

    def count(self, result: Result, *, writes: bool | None = None) -> int:
        """Count the requests with a result; `writes` selects only writes or only reads."""
        return sum(
            request.result is result and writes in (None, may_write(request.action))
            for request in self.requests
        )

    def is_scan(self, request: Request) -> bool:
        """Return whether a request reads its whole table."""
        table = TABLES.get(request.partition.workload)
        return table is not None and self.cql.is_scan(request.through, table, request.action)

    def operations(self, partition: Partition) -> list[Operation]:
        """Return the history of a partition."""
        return [
            request.operation()
            for request in self.requests
            if request.partition is partition
            and request.result not in (Result.REFUSED, Result.EMPTY)
        ]

    # ------------------------------------------------------------------ asking

    def ask(self, machine: Machine, partition: Partition, action: Action) -> Request:
        """Send one command, or a transaction that watches nothing, through a node."""
        request = self._begin(machine, partition, action)
        table = TABLES.get(partition.workload)
        if table is not None:
            self.cql.ask(machine, (table, partition.tag), action, partial(self._hear, request))
            return request
        if partition.workload in COLLECTIONS:
            assert isinstance(action, conditional_collections.KINDS)
            self.door.ask(machine, partition.tag, action, partial(self._hear, request))
            return request
        writes = may_write(action)
        if isinstance(action, Together):
            steps = [words_of_step(step, partition.keys) for step in action.steps]
            payload = transaction(steps, (), protocol=PROTOCOL, is_read=not writes)
        else:
            words = words_of(action, partition.keys[0])
            if words[0] == b"eval":
                self.door.run(machine, words, partial(self._hear_reply, request))
                return request
            payload = one_command(words, protocol=PROTOCOL, is_read=not writes)
        self._send(machine, request, payload)
        return request

    def watch_and(self, machine: Machine, partition: Partition, change: Put | Together) -> None:
        """Send WATCH, GET and then MULTI, which applies only if the key is unchanged.

        Args:
            machine: The coordinator of all three requests.
            partition: The partition whose first key is watched.
            change: The body of the MULTI; a `Together` for the GROUP workload.
        """
        key = partition.keys[0]
        generation = machine.generation
        found: list[bytes] = []

        def looked(reply: bytes | AnelError) -> None:
            if isinstance(reply, bytes) and self._goes_on(machine, generation):
                held = read_answer(Get(), reply, is_number=partition.is_number)
                self._execute(machine, partition, change, held, [(key, found[0])])

        def watched(reply: bytes | AnelError) -> None:
            if isinstance(reply, bytes) and self._goes_on(machine, generation):
                found.extend(versions_of(reply))
                get = one_command([b"get", key], protocol=PROTOCOL, is_read=True)
                self.submit(machine, partition, get, looked, writes=False)

        self.submit(machine, partition, versions([key]), watched, writes=False)

    def _goes_on(self, machine: Machine, generation: int) -> bool:
        return self.is_open and machine.node is not None and machine.generation == generation

    def _execute(
        self,
        machine: Machine,
        partition: Partition,
        change: Put | Together,
        held: Answer,
        watched: Watched,
    ) -> None:
        action: Action
        if isinstance(change, Together):
            assert held is None or isinstance(held, bytes)
            action = Together(change.steps, ((0, held),))
            words = [words_of_step(step, partition.keys) for step in change.steps]
        else:
            assert held is None or isinstance(held, bytes | int)
            action = CompareAndSet(held, change.value)
            words = [words_of(change, partition.keys[0])]
        request = self._begin(machine, partition, action)
        payload = transaction(words, watched, protocol=PROTOCOL, is_read=False)
        self._send(machine, request, payload, is_watched=True)

    # ------------------------------------------------------------------ and hearing

    def _begin(self, machine: Machine, partition: Partition, action: Action) -> Request:
        now_ns = self._ring.world.now_ns
        request = Request(partition, action, now_ns, machine.index, machine.generation)
        self.requests.append(request)
        return request

    def submit(
        self, machine: Machine, partition: Partition, payload: bytes, done: Ran, *, writes: bool
    ) -> None:
        node = machine.node
        assert node is not None
        table = table_of(node)
        suffixes = tuple(map(suffix_of, partition.keys))
        prefix = prefix_of_tag(table.id, partition.tag)
        program = Program(Language.RESP, prefix, suffixes, payload, writes)
        node.programs.run(table, program, SERIAL, QUORUM, done)

    def _send(
        self, machine: Machine, request: Request, payload: bytes, *, is_watched: bool = False
    ) -> None:
        def done(answer: bytes | AnelError) -> None:
            if request.result is not Result.NOTHING:
                self.complaints.append(f"{request.action} was answered twice")
            elif isinstance(answer, AnelError):
                request.result = self._result(request, answer)
            else:
                self._take(request, answer, is_watched=is_watched)

        writes = may_write(request.action)
        by_program = partial(
            self.submit, machine, request.partition, payload, done, writes=writes
        )
        if is_watched or not self._has_sent_row(machine, request, done, by_program):
            by_program()

    def _has_sent_row(
        self, machine: Machine, request: Request, done: Ran, by_program: Callable[[], None]
    ) -> bool:
        """Try to serve a GET or SET on the Redis door's fast path; return whether it did.

        The fast path is for rows whose only replica is the coordinator.
        """
        node, action, partition = machine.node, request.action, request.partition
        assert node is not None
        table, single_copy = table_of(node), node.programs.single_copy
        if not isinstance(action, Get | Put) or not single_copy.serves(table):
            return False
        row = table, prefix_of_tag(table.id, partition.tag), suffix_of(partition.keys[0])
        if isinstance(action, Get):
            value = plain_value(single_copy.read(*row) or b"")
            if value is not None:
                done(bulk(value))
            return value is not None

        def ended(is_written: bool | OutcomeUnknown) -> None:
            if isinstance(is_written, OutcomeUnknown):
                done(is_written)
            elif is_written:
                done(OK)
            elif machine.node is node:
                by_program()

        return single_copy.overwrite(*row, partial(string_row, written(action.value)), ended)

    def _hear(self, request: Request, answer: Answer | AnelError) -> None:
        """Record a door's answer."""
        if request.result is not Result.NOTHING:
            self.complaints.append(f"{request.action} was answered twice")
        elif isinstance(answer, AnelError):
            request.result = self._result(request, answer)
        else:
            request.ended, request.result = self._ring.world.now_ns, Result.ANSWER
            request.answer = answer
            if answer is not UNKNOWN and request.partition.workload in TABLES:
                self._note(request)

    def _hear_reply(self, request: Request, reply: bytes) -> None:
        """Record the Redis door's reply to a command on one key."""
        error = conditional_collections.error_in(reply)
        if error is None and request.result is Result.NOTHING:
            self._take(request, reply, is_watched=False)
        else:
            self._hear(request, error)

    def _result(self, request: Request, failure: AnelError) -> Result:
        is_cql = request.partition.workload in TABLES
        if request.partition.workload in COLLECTIONS and not may_write(request.action):
            return Result.EMPTY  # A door reads without a program, and such a read may fail.
        # A node that has just restarted knows no table yet. On a plain table, a condition that
        # seemed not to hold can end with ReadTimeout, or with ReadFailed if a quorum cannot be
        # read without a damaged disk.
        refusals = _REFUSALS_OF_CQL if is_cql else _REFUSALS
        result = Result.UNKNOWN
        if isinstance(failure, ReadTimeout) and not may_write(request.action):
            result = Result.EMPTY
        elif isinstance(failure, refusals) or (
            isinstance(failure, CorruptData) and self._ring.has_unreadable_only_copy
        ):
            result = Result.REFUSED
        elif not isinstance(failure, _UNKNOWN_OF_CQL if is_cql else OutcomeUnknown):
            self.complaints.append(f"{request.action} ended with {failure!r}")
        return result

    def _take(self, request: Request, answer: bytes, *, is_watched: bool) -> None:
        partition, action = request.partition, request.action
        request.ended, request.result = self._ring.world.now_ns, Result.ANSWER
        if is_watched and replies_of(answer) is None:
            # The version changed, but the value may be equal, so this reveals nothing.
            request.result = Result.EMPTY
            return
        if isinstance(action, Together):
            replies = replies_of(answer)
            request.answer = None if replies is None else tuple(replies)
        elif is_watched:
            request.answer = True
        else:
            request.answer = read_answer(action, answer, is_number=partition.is_number)
        self._note(request)

    def _note(self, request: Request) -> None:
        """Update `seen` with the value that an answer implies."""
        tag, action, answer = request.partition.tag, request.action, request.answer
        after: State
        match action:
            case Together():
                return
            case CompareAndSet(value=value):
                if answer is not True:
                    return
                after = value
            case Add():
                after = answer  # type: ignore[assignment]  # A sum.
            case _:  # The other actions return the previous value.
                after, _ = action.apply(answer)  # type: ignore[arg-type]
        self.seen[tag] = after
