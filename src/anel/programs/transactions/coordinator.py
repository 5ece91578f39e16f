"""The coordinator of transactions, on the client's node, and the recovery of abandoned ones."""

from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypeAlias

from anel.coordinator.services import RETRY_MS, Services
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import STATIC, TABLE_SIZE, prefix_of_key, suffix_in
from anel.env import Callback, Timer
from anel.errors import (
    AnelError,
    InvalidRequest,
    Locked,
    NotReady,
    OutcomeUnknown,
    Overloaded,
    RequestRefused,
    Unavailable,
    UnknownTable,
)
from anel.flow import Flow, Signal, gather, pause
from anel.limits import TRANSACTION_PARTITIONS_MAX, TRANSACTION_TIMEOUT_MS
from anel.programs.port import ProgramRequest
from anel.programs.program import Program
from anel.programs.runner import ProgramRunner, check_limits
from anel.programs.transactions.locks import Attempt, lock_in
from anel.programs.transactions.steps import (
    Abort,
    Call,
    Close,
    Commit,
    Finish,
    Read,
    RecordStep,
    Renew,
    Result,
    State,
    Status,
    Step,
    TakeLock,
    decode_result,
    decode_status,
    program_of,
    status_in,
)

TransactionResult: TypeAlias = list[bytes] | AnelError
"""The programs' answers in their order, or the error. Only `OutcomeUnknown` may have written."""

RENEW_MS = 300
# A purge lags by five seconds. After that it could hide that a row came and went between two reads.
REREAD_WITHIN_MS = 3_000
_NS = 1_000_000
_SERIAL = ConsistencyLevel.SERIAL
_NO_DECISION = "the transaction's record could not be reached in time: nothing was done"
_NOTHING_WAS_DONE = (RequestRefused, Unavailable, Overloaded, NotReady)


@dataclass(slots=True)
class TransactionCounters:
    """Events since the node started."""

    committed: int = 0
    retries: int = 0
    wounds: int = 0
    recovered: int = 0


@dataclass(slots=True)
class _Partition:
    """The programs of a transaction that run on one partition, and their places among all."""

    prefix: bytes
    places: list[int] = field(default_factory=list)
    calls: list[Call] = field(default_factory=list)
    suffixes: tuple[bytes, ...] = ()


@dataclass(slots=True)
class _Running:
    """An attempt while it takes its locks; `has_failed` stops those that still wait."""

    attempt: Attempt
    deadline_ns: int
    has_failed: bool = False
    renewal: Timer | None = None


class Transactions:
    """Runs programs on several partitions of serial tables as one strictly serializable step.

    The programs of one transaction must touch different rows: none sees another's writes. Their
    evaluators must call `require_unlocked`, and their tables need a due index (`Door.due_rows`).
    Every call names a `home` for the record: the prefix of a partition in a table with one blob as
    its clustering key and with a due index, which is never dropped or truncated.
    """

    def __init__(self, services: Services, programs: ProgramRunner) -> None:
        self._services = services
        self._env = services.env
        self._programs = programs
        self.counters = TransactionCounters()

    def run(
        self,
        home: bytes,
        programs: Sequence[Program],
        should_commit: Callable[[list[bytes]], bool],
        done: Callable[[TransactionResult], None],
    ) -> None:
        """Run programs, and apply all their writes if `should_commit` accepts their answers.

        Either way the answers are those of one instant. Conflicts are waited out or retried, so
        the programs and `should_commit` may run more than once.
        """
        self._start(programs, partial(self._transact, home, should_commit), done)

    def read(
        self,
        home: bytes,
        programs: Sequence[Program],
        done: Callable[[TransactionResult], None],
    ) -> None:
        """Run programs that write nothing at one instant; it locks only if a row changes."""
        self._start(programs, partial(self._read, home), done)

    def _start(
        self,
        programs: Sequence[Program],
        work: Callable[[list[_Partition]], Coroutine[Signal[Any], None, TransactionResult]],
        done: Callable[[TransactionResult], None],
    ) -> None:
        services, partitions = self._services, _by_partition(programs)
        writes = any(program.writes for program in programs)
        done = services.request_counts.count("writes" if writes else "reads", done)
        if (refusal := self._refusal(partitions)) is not None:
            done(refusal)
            return
        services.in_flight += 1

        async def run() -> None:
            answers = await work(partitions)
            services.in_flight -= 1
            done(answers)

        Flow(self._env, run)

    def _refusal(self, partitions: list[_Partition]) -> AnelError | None:
        if len(partitions) > TRANSACTION_PARTITIONS_MAX:
            most = TRANSACTION_PARTITIONS_MAX
            return InvalidRequest(f"a transaction may use at most {most} partitions")
        steps = (
            program_of(Read(each.calls), each.prefix, each.suffixes) for each in partitions
        )
        return next(filter(None, (check_limits(self._services, step) for step in steps)), None)

    # ------------------------------------------------------------------ reads without locks

    async def _read(self, home: bytes, partitions: list[_Partition]) -> TransactionResult:
        """Read twice. If no version changed, the rows were all so between the two rounds."""
        deadline_ns = self._env.now_ns() + REREAD_WITHIN_MS * _NS
        first = await self._read_round(partitions)
        if isinstance(first, AnelError):
            return first
        if len(partitions) == 1:
            return _in_order(partitions, first)
        second = await self._read_round(partitions)
        if isinstance(second, AnelError):
            return second
        is_unchanged = all(a.stamp == b.stamp for a, b in zip(first, second, strict=True))
        if is_unchanged and self._env.now_ns() < deadline_ns:
            return _in_order(partitions, first)
        return await self._transact(home, lambda _: False, partitions)

    async def _read_round(self, partitions: list[_Partition]) -> list[Result] | AnelError:
        asked = [
            self._step(Read(each.calls), each.prefix, each.suffixes) for each in partitions
        ]
        results = []
        for signal in asked:
            answer = await signal
            if isinstance(answer, AnelError):
                return answer
            results.append(decode_result(answer))
        return results

    # ------------------------------------------------------------------ two-phase commit

    async def _transact(
        self,
        home: bytes,
        should_commit: Callable[[list[bytes]], bool],
        partitions: list[_Partition],
    ) -> TransactionResult:
        services, env = self._services, self._env
        deadline_ns = env.now_ns() + TRANSACTION_TIMEOUT_MS * _NS
        age = services.clock.now()
        while env.now_ns() < deadline_ns:
            began_ms = env.wall_us() // 1000
            attempt = Attempt(age, services.self_id, services.clock.now(), began_ms, home)
            answers = await self._try(_Running(attempt, deadline_ns), should_commit, partitions)
            if answers is not None:
                return answers
            self.counters.retries += 1
        return Overloaded("the transaction did not get its locks in time: nothing was done")

    async def _try(
        self,
        running: _Running,
        should_commit: Callable[[list[bytes]], bool],
        partitions: list[_Partition],
    ) -> TransactionResult | None:
        """Make one attempt; None means that it was aborted, and another may succeed."""
        attempt = running.attempt
        self._renew_later(running)
        results = await gather(
            self._env, [partial(self._lock, running, each) for each in partitions]
        )
        if running.renewal is not None:
            running.renewal.cancel()
        granted = [each for each in results if isinstance(each, Result)]
        held = {
            partition.prefix: result.stamp
            for partition, result in zip(partitions, results, strict=True)
            if isinstance(result, Result)
        }
        if len(held) < len(partitions):
            await self._finish_all(attempt, held, commits=False)
            return next((each for each in results if isinstance(each, AnelError)), None)
        answers = _in_order(partitions, granted)
        commits = should_commit(answers)
        # An attempt that writes nothing must commit too, because a wound may have taken a lock.
        decision = await self._commit(running, held if commits else {})
        if isinstance(decision, OutcomeUnknown):
            return decision if commits else Overloaded(_NO_DECISION)
        if isinstance(decision, AnelError) or decision is State.ABORTED:
            await self._finish_all(attempt, held, commits=False)
            return decision if isinstance(decision, AnelError) else None
        if not commits:
            await self._finish_all(attempt, held, commits=False)
            return answers
        # Scans do not wait for locks, so the client is answered only once the rows are written.
        while not await self._finish_all(attempt, held, commits=True):
            if self._env.now_ns() >= running.deadline_ns:
                return _unknown()
            await pause(self._env, RETRY_MS)
        # If this fails, the sweeper closes the record.
        self._submit(program_of(Close(attempt), attempt.home), lambda _: None)
        self.counters.committed += 1
        return answers

    async def _lock(
        self, running: _Running, partition: _Partition
    ) -> Result | AnelError | None:
        """Lock a partition; None means that the attempt has to be aborted and retried."""
        wounded = None
        while not running.has_failed and self._env.now_ns() < running.deadline_ns:
            step = TakeLock(running.attempt, partition.calls, wounded)
            answer = await self._step(step, partition.prefix, partition.suffixes)
            if isinstance(answer, Locked):
                wounded = None
                continue
            if isinstance(answer, AnelError):
                running.has_failed = True
                return None if isinstance(answer, OutcomeUnknown) else answer
            result = decode_result(answer)
            if result.younger is None:
                return result
            # The next LOCK goes out before the wound ends, so it is queued when the lock is free.
            wounded = result.younger
            self.counters.wounds += 1
            Flow(self._env, partial(self._evict, wounded, partition.prefix, if_lapsed=False))
        return None

    def _renew_later(self, running: _Running) -> None:
        def renewed(answer: bytes | AnelError) -> None:
            if isinstance(answer, bytes) and decode_status(answer).state is not State.OPEN:
                running.has_failed = True

        def renew() -> None:
            self._renew_later(running)
            self._submit(program_of(Renew(running.attempt), running.attempt.home), renewed)

        running.renewal = self._env.set_timer(RENEW_MS, renew)

    async def _commit(self, running: _Running, locks: dict[bytes, int]) -> State | AnelError:
        """Decide to commit. After a step with an unknown outcome only the record can answer."""
        is_unsure = False
        while True:
            status = await self._on_record(Commit(running.attempt, locks))
            if isinstance(status, Status):
                return _unknown() if status.state is State.FORGOTTEN else status.state
            is_unsure = is_unsure or not isinstance(status, _NOTHING_WAS_DONE)
            if not is_unsure:
                return status
            if self._env.now_ns() >= running.deadline_ns:
                return _unknown()
            await pause(self._env, RETRY_MS)

    async def _finish_all(
        self, attempt: Attempt, locks: dict[bytes, int], *, commits: bool
    ) -> bool:
        """Finish an attempt on its partitions; return whether all are known to be finished."""
        asked = [
            (prefix, self._step(Finish(attempt, stamp if commits else None), prefix))
            for prefix, stamp in locks.items()
        ]
        is_dropped = self._services.schema.is_dropped
        finished = [
            isinstance(await signal, bytes) or is_dropped(prefix[:TABLE_SIZE])
            for prefix, signal in asked
        ]
        return all(finished)

    # ------------------------------------------------------------------ wounds and recovery

    def recover(self, key: bytes, value: bytes, done: Callback) -> None:
        """Handle a due lock or record (`is_lock_or_record`), whose coordinator may be dead."""
        self.counters.recovered += 1
        if (lock := lock_in(value)) is not None:
            evict = partial(self._evict, lock.attempt, prefix_of_key(key), if_lapsed=True)
            Flow(self._env, evict, done)
        elif (status := status_in(value)) is not None and status.state is State.COMMITTED:
            Flow(self._env, partial(self._complete, status.attempt), done)
        else:
            done()

    async def _evict(self, holder: Attempt, prefix: bytes, *, if_lapsed: bool) -> None:
        """Abort a lock's holder unless it has committed, and finish it here as its record says."""
        status = await self._on_record(Abort(holder, if_lapsed))
        if isinstance(status, Status) and status.state is not State.OPEN:
            await self._step(Finish(holder, status.locks.get(prefix)), prefix)

    async def _complete(self, attempt: Attempt) -> None:
        """Finish and close a committed attempt."""
        # The sweeper's copy of the record may not be durable yet, so a program reads it again.
        status = await self._on_record(Abort(attempt, if_lapsed=True))
        if (
            isinstance(status, Status)
            and status.state is State.COMMITTED
            and await self._finish_all(attempt, status.locks, commits=True)
        ):
            await self._on_record(Close(attempt))

    # ------------------------------------------------------------------ running steps

    async def _on_record(self, step: RecordStep) -> Status | AnelError:
        answer = await self._step(step, step.attempt.home)
        return answer if isinstance(answer, AnelError) else decode_status(answer)

    def _step(
        self, step: Step, prefix: bytes, suffixes: tuple[bytes, ...] = ()
    ) -> Signal[bytes | AnelError]:
        answered: Signal[bytes | AnelError] = Signal()
        self._submit(program_of(step, prefix, suffixes), answered.fire)
        return answered

    def _submit(self, program: Program, done: Callable[[bytes | AnelError], None]) -> None:
        """Run a step. It bypasses the node's limits, since it may be what frees other requests."""
        services = self._services
        table = services.schema.table_by_id(program.prefix[:TABLE_SIZE])
        if table is None:
            done(UnknownTable("a table of the transaction does not exist"))
            return
        deadline_ns = self._env.now_ns() + services.write_timeout_ms * _NS
        request = ProgramRequest(program, _SERIAL, _SERIAL, done, deadline_ns)
        self._programs.engine.submit(table, request)


def is_lock_or_record(key: bytes, value: bytes) -> bool:
    """Return whether a due row is a transaction's, which `Transactions.recover` handles."""
    return (
        lock_in(value) is not None if suffix_in(key) == STATIC else status_in(value) is not None
    )


def _unknown() -> OutcomeUnknown:
    return OutcomeUnknown(_SERIAL, 1, 0)


def _by_partition(programs: Sequence[Program]) -> list[_Partition]:
    partitions: dict[bytes, _Partition] = {}
    for place, program in enumerate(programs):
        partition = partitions.setdefault(program.prefix, _Partition(program.prefix))
        partition.places.append(place)
        partition.calls.append((program.language, program.payload))
        partition.suffixes += program.suffixes
    return list(partitions.values())


def _in_order(partitions: list[_Partition], results: list[Result]) -> list[bytes]:
    by_place = {
        place: answer
        for partition, result in zip(partitions, results, strict=True)
        for place, answer in zip(partition.places, result.answers, strict=True)
    }
    return [by_place[place] for place in range(len(by_place))]
