"""Executes a batch, or as many of its first commands as do well in one program.

Nobody has asked for a batch to be atomic, so it may end before any command. The client's node then
runs that command alone, and sends the others again (`anel.doors.resp.execution.batching`).

Source: docs/design/redis-commands.md#batches.
"""

from collections.abc import Callable

from anel.doors.resp.programs.execution import Execution
from anel.doors.resp.programs.payload import EXEC, RAN, SCRIPT, Flag, Words, framed
from anel.doors.resp.programs.steps import STEPS
from anel.errors import CorruptData, RequestRefused
from anel.programs.partitions import HeldError
from anel.programs.program import Outcome, UnsureError
from anel.programs.rows import Rows, TooLongError, too_long

_COMPOUND = (SCRIPT, RAN, EXEC)
# A command that would wait or fail must not make other clients' commands do so.
_ENDS_SHARED = (TooLongError, UnsureError, HeldError, RequestRefused, CorruptData)


def execute_batch(execution: Execution, on_script: Callable[[Execution], None]) -> Outcome:
    """Execute a batch's commands; `on_script` takes over at a script."""
    commands, is_shared = execution.payload.commands, execution.payload.flags & Flag.SHARED
    count = len(commands)
    if execution.moment.is_full:
        # A command that may add data is judged alone, or a DEL would pay for it.
        count = next((at for at, words in enumerate(commands) if _may_grow(words)), count)
    endings = _ENDS_SHARED if is_shared else TooLongError
    while count:
        if count < len(execution.payload.commands):
            execution = execution.first(count)
        try:
            if execution.advance():
                on_script(execution)
            if not execution.is_speculative:  # Otherwise it has ended before its script.
                _drop_large_reads(execution)
                return execution.outcome()
        except endings as ending:
            if isinstance(ending, TooLongError):  # In slices, it would hold all commands' keys.
                assert isinstance(execution.rows, Rows)
                execution.rows.pause_with(too_long)
        done = len(execution.replies)
        count = done if done < count else count // 2
    return Outcome(framed(()))


def _drop_large_reads(execution: Execution) -> None:
    """Leave out the last reads of a batch whose replies are too large to be logged."""
    payload, replies = execution.payload, execution.replies
    if not payload.is_read and execution.reply_bytes > execution.enough_bytes:
        while replies and _only_reads(payload.commands[len(replies) - 1]):
            execution.reply_bytes -= len(replies.pop())


def _only_reads(words: Words) -> bool:
    return words[0] in STEPS and not STEPS[words[0]].writes


def _may_grow(words: Words) -> bool:
    return words[0] in _COMPOUND or (words[0] in STEPS and STEPS[words[0]].may_grow)
