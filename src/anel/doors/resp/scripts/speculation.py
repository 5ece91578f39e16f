"""Runs a program with scripts ahead of its commit, and keeps the result if it is still valid.

This module runs at the leader.

A run is void if a key that it took for live expires before the commit. Among keys that expire all
the time, the script therefore runs again as of a time in the near future, and commits as of exactly
that time (docs/design/transactions.md#long-programs).
"""

from collections.abc import Mapping, Sequence
from functools import partial

import msgspec
from msgspec.structs import replace

from anel.data import row
from anel.data.mutation import ROW
from anel.doors.resp.element_rows import element_of
from anel.doors.resp.layout import lasting_head_of
from anel.doors.resp.programs.all_keys import hold_spread_database
from anel.doors.resp.programs.changes import Change
from anel.doors.resp.programs.evaluator import execute
from anel.doors.resp.programs.execution import Execution
from anel.doors.resp.programs.fetching import FetchedRows
from anel.doors.resp.programs.key_view import GiveNotice, is_head
from anel.doors.resp.programs.payload import (
    QUESTIONS,
    RAN,
    SCRIPT,
    STILL_LISTING,
    Kind,
    Payload,
    encode,
    read,
)
from anel.doors.resp.programs.script_runs import (
    LISTING_QUESTION,
    TEXT_QUESTION,
    QuestionsError,
    Run,
    RunScript,
    replay,
    run_in,
    script_in,
    words_of,
    words_of_run,
)
from anel.errors import Overloaded
from anel.limits import CLOCK_DRIFT_MS_MAX, PROGRAM_SHARING_MS
from anel.programs.partitions import Partitions
from anel.programs.program import Moment, Outcome, Prepared, StoppedAtExpiryError, UnreadyError
from anel.programs.read_set import ReadSet, Reread
from anel.programs.rows import Rows, TooEarlyError, TooLongError

_RUNS_MAX = 10  # Expiry, and writes that bypass programs such as a repair's, can force a rerun.
_SLOW_RUN_COST = 4  # A slow run that an expiry spoils counts as so many, which allows three.
_QUICK_RUNS = 2  # A quick script is seldom spoiled again, so it first repeats at once.
_AHEAD_MS_MIN = 20  # For the way from a run to its commit.
_AHEAD_MS_MAX = 10_000  # Its keys may be held for so long, if the next run ends early.


class _Ahead(bytes):
    """A payload whose scripts are to run as of `ahead_ms` in the future."""

    ahead_ms: int


class _Ran(bytes):
    """A payload whose scripts have run; if as of a future time, that is `due_ms`."""

    due_ms = 0
    has_listed = False  # They rely on a listing of the spread database.


class Speculated(_Ran):
    """A payload whose scripts have run, together with the execution in which they did.

    Its bytes alone are a complete program, which replays the scripts' commands.
    """

    execution: Execution
    reads: ReadSet

    def validate(self, rows: Rows) -> dict[int, int] | None:
        """Return the new timestamps of the rows that it has read, or None if more has changed.

        Raises:
            UnreadyError: A script must run again, because one that saw a later TIME may have
                committed first.
        """
        rereads = self.reads.read_again(rows)
        restamped = None if rereads is None else _restamped(rereads, rows)
        if restamped is None and self.reads.is_whole:
            payload = read(self)
            for at, words in enumerate(payload.commands):
                if words[0] == RAN and run_in(words).reads_clock:
                    raise run_again(payload, at)
        return restamped

    def outcome_on(
        self, rows: Rows, moment: Moment, restamped: dict[int, int]
    ) -> Outcome | None:
        """Return the validated run's outcome as of `moment`, or None if it must be replayed.

        Raises:
            UnsureError: A key that it used has since expired by some clocks only.
        """
        view = self.execution.view
        if view.has_listed or (restamped and view.reads_stamps):
            return None
        # The keys that it created keep the speculative run's timestamp as their key version, which is unique
        # only if it is later than their stored rows.
        if self.reads.newest >= self.execution.moment.timestamp:
            return None
        if view.forgotten_to != moment.forgotten_to or not view.expires_alike(moment):
            return None
        view.move_to(rows, moment, restamped)
        return self.execution.outcome()


def _restamped(rereads: list[Reread], rows: Rows) -> dict[int, int] | None:
    """Map the old timestamps of rows to their new ones; return None if more than that changed.

    The writes of an earlier program in a script batch get a later timestamp when they commit. Commands
    do compare timestamps for equality (`RankIndex.find`), so the mapping must be one to one.
    """
    if all(before == after for _, before, after in rereads):
        return {}
    stamps: dict[int, int] = {}
    for suffix, before, after in rows.paced(rereads):
        is_keys = suffix.startswith(ROW)
        if len(before) != len(after) or not (is_keys or before == after):
            return None
        if not (is_keys and before):
            continue
        (content, old), (same, new) = _split(suffix, before), _split(suffix, after)
        if content != same or stamps.setdefault(old, new) != new:
            return None
    return stamps if len(set(stamps.values())) == len(stamps) else None


def _split(suffix: bytes, raw: bytes) -> tuple[object, int]:
    """Return the content of a key's head or element, and its timestamp."""
    if not is_head(suffix):
        return element_of(raw), row.stamp_of(raw)
    head = lasting_head_of(raw)
    if head is None:
        return None, row.stamp_of(raw)
    return replace(head, timestamp=0), head.timestamp


def run_commands(
    run: RunScript,
    give_notice: GiveNotice,
    payload: bytes,
    rows: Mapping[bytes, bytes],
    moment: Moment,
) -> Outcome:
    """Evaluate a payload of commands that may include scripts.

    Raises:
        UnreadyError: A script has to run first.
        TooEarlyError: The scripts have run as of a time that has not come yet.
    """
    if isinstance(payload, _Ran) and payload.has_listed and isinstance(rows, Partitions):
        hold_spread_database(rows)  # First, since that changes the program's time.
    if isinstance(payload, _Ran) and 0 < payload.due_ms - moment.now_ms <= _AHEAD_MS_MAX:
        raise TooEarlyError(payload.due_ms)
    if isinstance(payload, _Ahead):
        due_ms = moment.now_ms + payload.ahead_ms
        # This raises at the first script. An outcome before that must not come from the future.
        _execute(
            run, give_notice, payload, rows, moment._replace(now_ms=due_ms, skew_ms=0), due_ms
        )
    ran_at = None
    if (
        isinstance(payload, Speculated)
        and isinstance(rows, Rows)
        and not moment.is_full
        and (restamped := payload.validate(rows)) is not None
    ):
        if (kept := payload.outcome_on(rows, moment, restamped)) is not None:
            return kept
        ran_at = payload.execution.moment
    return _execute(run, give_notice, payload, rows, moment, 0, ran_at)


def _execute(
    run: RunScript,
    give_notice: GiveNotice,
    payload: bytes,
    rows: Mapping[bytes, bytes],
    moment: Moment,
    due_ms: int,
    ran_at: Moment | None = None,
) -> Outcome:
    decoded = read(payload, rows)
    reads = None
    if (
        SCRIPT in payload
        and any(words[0] == SCRIPT for words in decoded.commands)
        and isinstance(rows, Rows)
        and not isinstance(rows, FetchedRows)  # Those are read anew for each run.
        and decoded.kind is not Kind.VERSIONS
    ):
        reads = ReadSet(rows)
    execution = Execution(decoded, rows, moment, give_notice, reads)
    if ran_at is not None:
        # With another time or seed, a command such as XADD or SPOP would spoil each run of a script.
        execution.view.now_ms, execution.view.chance = ran_at.now_ms, ran_at.timestamp
    try:
        return execute(execution, partial(_on_script, run, reads, due_ms))
    except QuestionsError as asked:
        if LISTING_QUESTION in asked.args:
            return Outcome(STILL_LISTING)
        return Outcome(QUESTIONS + msgspec.msgpack.encode(asked.args))


def _on_script(
    run: RunScript, reads: ReadSet | None, due_ms: int, execution: Execution
) -> None:
    if not _replay_runs(execution):
        return
    payload = execution.payload
    if script_in(payload.commands[len(execution.replies)]).runs >= _RUNS_MAX:
        if (
            payload.kind is Kind.BATCH
        ):  # It ends here, so that the script fails no other command.
            raise TooLongError
        raise Overloaded(
            "other clients changed the script's keys, or they expired, in each of its runs: retry"
        )
    raise UnreadyError(_SpeculativeRun(run, execution, reads, due_ms).run_script)


def _replay_runs(execution: Execution) -> bool:
    """Execute commands up to a script that has not run; return whether there is one."""
    while execution.advance():
        words = execution.payload.commands[at := len(execution.replies)]
        if words[0] == SCRIPT:
            return True
        if (replayed := replay(execution.view, words)) is None:
            if _is_spoiled_by_expiry(execution, run_in(words)):
                raise _run_ahead(execution.payload, at)
            raise run_again(execution.payload, at)
        execution.add(*replayed)
    return False


def run_again(payload: Payload, at: int) -> UnreadyError:
    """Return the `UnreadyError` that discards the runs of the script `at` and of those after it."""
    again = _without_runs(payload, at, cost=1)
    return UnreadyError(lambda prepared: prepared(again))


def _is_spoiled_by_expiry(execution: Execution, run: Run) -> bool:
    if isinstance(execution.rows, FetchedRows):  # Under locks, time stands still anyway.
        return False
    # A run breaks off at a key that has expired by some clocks only.
    skew_ms = 0 if run.is_whole else CLOCK_DRIFT_MS_MAX
    return execution.view.has_met_expiry_after(run.now_ms - skew_ms)


def _run_ahead(payload: Payload, at: int) -> UnreadyError:
    """Return the `UnreadyError` for the script `at`, which an expiry has spoiled.

    All scripts of a program share one time. None that calls TIME may run ahead of the clock.
    """
    runs = {n: run_in(words) for n, words in enumerate(payload.commands) if words[0] == RAN}
    duration_ms = sum(run.duration_ms for run in runs.values())
    is_slow = runs[at].duration_ms > PROGRAM_SHARING_MS
    cost = _SLOW_RUN_COST if is_slow else 1
    is_needed = is_slow or runs[at].script.runs >= _QUICK_RUNS
    reads_clock = any(run.reads_clock for run in runs.values())
    again: bytes
    if is_needed and not reads_clock:
        again = ahead = _Ahead(_without_runs(payload, min(runs), cost))
        ahead.ahead_ms = min(_AHEAD_MS_MIN + round(2 * duration_ms), _AHEAD_MS_MAX)
    else:
        again = _without_runs(payload, at, cost)
    kind = StoppedAtExpiryError if reads_clock and not runs[at].is_whole else UnreadyError
    return kind(lambda prepared: prepared(again), follows_expiry=True)


def _without_runs(payload: Payload, at: int, cost: int) -> bytes:
    """Discard the runs from the script `at` on, and count `cost` runs against that script."""
    commands = list(payload.commands)
    for later in range(at, len(commands)):
        if commands[later][0] == RAN:
            script = run_in(commands[later]).script
            commands[later] = words_of(replace(script, runs=script.runs + cost * (later == at)))
    return encode(payload._replace(commands=commands))


class _SpeculativeRun:
    """Goes from one script to the next for as long as the view holds exactly their effects.

    Args:
        reads: What the execution has read; None if its result is not to be kept.
        due_ms: The execution's time if that lies in the future, and otherwise 0.
    """

    def __init__(
        self, run: RunScript, execution: Execution, reads: ReadSet | None, due_ms: int
    ) -> None:
        self._run, self._execution, self._reads = run, execution, reads
        self._due_ms = due_ms
        self._commands = list(execution.payload.commands)
        self._is_batch = execution.payload.kind is Kind.BATCH
        self._duration_ms = 0.0

    def run_script(self, prepared: Prepared) -> None:
        execution = self._execution
        script = script_in(self._commands[len(execution.replies)])
        self._run(execution.view, script, partial(self._on_run, prepared))

    def _on_run(self, prepared: Prepared, run: Run, events: Sequence[Change]) -> None:
        execution = self._execution
        at = len(execution.replies)
        if self._due_ms and run.reads_clock:  # Its earlier run did not.
            prepared(encode(execution.payload))
            return
        if self._is_batch and at and (run.needs_more or execution.view.reads_stamps):
            # It must not involve the scripts before it, so it waits for the next batch.
            # Only a script whose text is missing has surely left nothing in the view.
            prepared(self._payload(at, is_kept=run.questions == (TEXT_QUESTION,)))
            return
        self._commands[at] = words_of_run(run)
        self._duration_ms += run.duration_ms
        if not run.is_whole:
            prepared(self._payload(at + 1, is_kept=False))
            return
        execution.add(run.reply, events)
        if self._is_batch and self._duration_ms > PROGRAM_SHARING_MS:
            prepared(self._payload(at + 1, is_kept=True))
            return
        try:
            has_script = _replay_runs(execution)
        except Exception:  # noqa: BLE001 - The program meets it again, and tells of it.
            prepared(self._payload(len(execution.replies), is_kept=False))
            return
        if has_script:
            self.run_script(prepared)
        else:
            prepared(self._payload(len(self._commands), is_kept=True))

    def _payload(self, count: int, *, is_kept: bool) -> bytes:
        """Return the prepared payload. A batch is cut to its first `count` commands."""
        execution, reads = self._execution, self._reads
        commands = self._commands[:count] if self._is_batch else self._commands
        payload = encode(execution.payload._replace(commands=commands))
        if not is_kept or reads is None:
            ran = _Ran(payload)
        else:
            ran = Speculated(payload)
            ran.execution, ran.reads = execution, reads
        ran.due_ms = self._due_ms
        ran.has_listed = execution.view.has_listed and not execution.view.lacks_listing
        return ran
