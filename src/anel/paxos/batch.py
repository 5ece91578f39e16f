"""Programs that go through one round together, and what comes of evaluating them.

They are evaluated one after another, each on what those before it left, stamped one microsecond
apart; their changes are one change under the round's ballot. A batch that must be proposed
again stays the same batch: what each of its attempts answered is kept by the ballot, so that
the attempt that was chosen after all is the one that is answered (CORRECTNESS 18).
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from anel.coordinator.fault import fault
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import FIRST_ROW_KIND, merge_record
from anel.env import Env
from anel.errors import AnelError, InvalidRequest, OutcomeUnknown, Overloaded, ReadTimeout
from anel.limits import CLOCK_DRIFT_MS_MAX, PROGRAM_CHANGE_BYTES_MAX, ROW_BYTES_MAX
from anel.paxos.ballot import Ballot
from anel.paxos.partition_view import PartitionView
from anel.programs.port import ProgramRequest
from anel.programs.program import (
    ALL_ACCEPTORS,
    Evaluator,
    Language,
    Moment,
    Outcome,
    UnreadyError,
    UnsureError,
)
from anel.programs.rows import Rows
from anel.storage.store import Record

Answers: TypeAlias = Sequence[bytes | AnelError]

PAUSE_MS_MAX = 1_000
SHORT_TRIES = 4


@dataclass(slots=True)
class Batch:
    """Programs of one round.

    Attributes:
        asked: Of the same levels.
        attempts: What came of it at each ballot at which something was proposed.
        tries: How often it was begun anew.
        late: How often of these because no quorum answered in time.
        suffixes: The rows that its programs read or write, as far as known.
    """

    requests: Sequence[ProgramRequest]
    attempts: "dict[Ballot, Evaluated]" = field(default_factory=dict)
    tries: int = 0
    late: int = 0
    suffixes: dict[bytes, None] = field(default_factory=dict)

    def __post_init__(self) -> None:
        for request in self.requests:
            self.suffixes.update(dict.fromkeys(request.program.suffixes))

    @property
    def level(self) -> ConsistencyLevel:
        """SERIAL or LOCAL_SERIAL."""
        return self.requests[0].level

    @property
    def commit_level(self) -> ConsistencyLevel:
        """Of a plain table: where changes must be before they are answered."""
        return self.requests[0].commit_level

    @property
    def hears_all(self) -> bool:
        """Its round should hear all acceptors, as long as all answer."""
        return not self.late and any(
            request.program.language is Language.NOTHING
            and request.program.payload == ALL_ACCEPTORS
            for request in self.requests
        )

    @property
    def deadline_ns(self) -> int:
        """When nobody waits for it any more."""
        return max(request.deadline_ns for request in self.requests)

    def pause_ms(self, lost_ms: int, env: Env) -> int:
        """Draw how long to wait before it is tried again.

        Args:
            lost_ms: How long the round took that was outbid. After some tries pauses are as
                long, or longer: two proposers far apart would outbid each other for ever.
            env: Gives the chance.
        """
        widest_ms = 2 << min(self.tries, 4)
        if self.tries > SHORT_TRIES:
            widest_ms += 2 * lost_ms
        return 1 + env.random.randrange(min(widest_ms, PAUSE_MS_MAX))


class Evaluated(NamedTuple):
    """What came of a batch.

    Attributes:
        answers: One for each program.
        changed: Likewise, whether it changes something.
        records: What it changes, in all.
        missing: Rows that it writes and that are not known: read them and evaluate again.
        unsure_until_ms: If not 0, nothing is decided: evaluate again then, by the wall clock.
        newest: If not 0, nothing is decided: evaluate again with a greater timestamp.
    """

    answers: Answers
    changed: Sequence[bool]
    records: Sequence[Record]
    missing: Sequence[bytes]
    unsure_until_ms: int = 0
    newest: int = 0


class Instant(NamedTuple):
    """When a batch is evaluated.

    Attributes:
        timestamp: Of what its first program writes; the next ones follow.
        now_ms: The wall clock.
        own_since: Changes from this timestamp on were this node's, made in this life.
    """

    timestamp: int
    now_ms: int
    own_since: int


def evaluate(
    batch: Batch,
    view: PartitionView,
    evaluators: Mapping[Language, Evaluator],
    instant: Instant,
    rows_of: Callable[[Mapping[bytes, bytes]], Rows] | None = None,
) -> Evaluated:
    """Evaluate a batch; the view stays as it is.

    Args:
        batch: Its programs.
        view: The rows that they name.
        evaluators: By language.
        instant: When.
        rows_of: Gives a program more rows than those it names, which are given to it. Then the
            batch has one program.

    Raises:
        UnreadyError: That program has something to do first.
    """
    after = view.copy()
    answers: list[bytes | AnelError] = []
    changed: list[bool] = []
    written: dict[bytes, bytes] = {}
    missing: list[bytes] = []
    last = len(batch.requests) - 1
    for index, request in enumerate(batch.requests):
        program = request.program
        skew_ms = 0
        if program.writes:
            oldest = view.oldest(program.suffixes)
            if oldest is not None and oldest < instant.own_since:
                skew_ms = CLOCK_DRIFT_MS_MAX
        rows = after.shown(program.suffixes)
        if rows_of is not None:
            rows = rows_of(rows)
        try:
            outcome = evaluators[program.language](
                program.payload,
                rows,
                Moment(instant.timestamp + index, instant.now_ms, skew_ms),
            )
            if isinstance(rows, Rows):
                after.learn(rows, [rows.items()])
                if outcome.records and rows.newest >= instant.timestamp:
                    return Evaluated((), (), (), (), newest=rows.newest)
            lacking = after.missing(
                suffix for suffix, _ in outcome.records if suffix[0] >= FIRST_ROW_KIND
            )
            if not lacking:
                _check_size(outcome, after)
        except UnsureError as unsure:
            return Evaluated((), (), (), (), unsure.until_ms)
        except UnreadyError:
            raise
        except Exception as error:  # noqa: BLE001 - It fails its program, nothing else.
            answers.append(fault(error))
            changed.append(False)
            continue
        answers.append(outcome.answer)
        changed.append(bool(outcome.records))
        missing += lacking
        if index < last:
            after.merge(outcome.records)
        for suffix, value in outcome.records:
            written[suffix] = merge_record(suffix, written.get(suffix, b""), value)
    return Evaluated(answers, changed, list(written.items()), missing)


def until_expired_ms(until_ms: int, env: Env) -> int:
    """Return how long to wait until something has expired by every clock, whatever clocks do."""
    return min(max(until_ms - env.wall_us() // 1000, 1), CLOCK_DRIFT_MS_MAX)


def _check_size(outcome: Outcome, view: PartitionView) -> None:
    size = sum(len(suffix) + len(value) for suffix, value in outcome.records)
    if size > PROGRAM_CHANGE_BYTES_MAX:
        raise InvalidRequest(
            f"a conditional request may change at most {PROGRAM_CHANGE_BYTES_MAX} bytes, not "
            f"{size}"
        )
    for suffix, value in outcome.records:
        if suffix[0] >= FIRST_ROW_KIND and len(value) + len(view.rows[suffix]) > ROW_BYTES_MAX:
            merged = merge_record(suffix, view.rows[suffix], value)
            if len(merged) > ROW_BYTES_MAX:
                raise InvalidRequest(
                    f"the row would have {len(merged)} bytes, at most {ROW_BYTES_MAX} are "
                    "allowed"
                )


def too_late(request: ProgramRequest, required: int) -> AnelError:
    """Say that nothing was done in time."""
    if not request.program.writes:
        return ReadTimeout(request.level, required, 0)
    return Overloaded(
        "no quorum of promises in time (too few replicas respond, or too much contention on "
        "this partition): nothing was done, retry after a pause"
    )


def given_up(batch: Batch, request: ProgramRequest, required: int) -> AnelError:
    """Say that a program's batch ended without being chosen, as far as is known."""
    if batch.attempts and request.program.writes:
        return OutcomeUnknown(batch.level, required, 0)
    return too_late(request, required)
