"""Evaluates a Redis program: takes a hash tag's rows, and returns replies and new rows.

Evaluation is pure: the same payload, rows and moment give the same bytes on every node. A
client's mistake becomes an error reply. A command that fails changes nothing, and, as in Redis,
the later commands of its transaction still run.

Source: CORRECTNESS 14, 15 and 18.
"""

from collections.abc import Mapping

import msgspec

from anel.doors.resp.layout import ordered_key, plain_value, string_row, suffix_of
from anel.doors.resp.programs import fetching, full_disks
from anel.doors.resp.programs.execution import Execution
from anel.doors.resp.programs.key_view import OtherTagError
from anel.doors.resp.programs.payload import (
    ANOTHER_CAME_FIRST,
    FORMAT,
    GET_WORDS,
    OTHER_TAGS,
    QUESTIONS,
    SET_WORDS,
    Flag,
    Kind,
    framed,
    read,
)
from anel.doors.resp.programs.rehearsal import Rehearsed, rehearse, run_again
from anel.doors.resp.programs.scripts import SCRIPT, ConflictError, QuestionsError, RunScript
from anel.doors.resp.protocol.reply import OK, bulk
from anel.programs.program import Moment, Outcome
from anel.programs.read_set import ReadSet
from anel.programs.rows import Rows

_COMMAND = bytes((FORMAT, Kind.COMMAND))
_SIZE_AT = 4 + len(SET_WORDS)  # The offset of the key's size.
_KEY_AT = _SIZE_AT + 4

SHORT_PATH_HEADS = tuple(
    _COMMAND + bytes((protocol | flags, words == GET_WORDS)) + words
    for flags in (0, Flag.ORDERED)
    for protocol in (2, 3)
    for words in (SET_WORDS, GET_WORDS)
)
"""The prefixes of the payloads of plain SET and GET, by which they are recognised.

See `WithShortPath`.
"""


def evaluate(
    payload: bytes,
    rows: Mapping[bytes, bytes],
    moment: Moment,
    run_script: RunScript | None = None,
) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`.

    Args:
        run_script: Runs Lua; None if the node cannot.

    Raises:
        CorruptData: The payload or a row cannot be read.
        UnreadyError: A script has to run first.
    """
    plain = None if moment.is_full else _plain(payload, rows, moment)
    if plain is not None:
        return plain
    if payload.startswith(fetching.FETCH):
        assert isinstance(rows, Rows)  # Only transactions send a fetch.
        return fetching.evaluate(payload, rows, moment)
    return run_commands(payload, rows, moment, run_script)


def run_commands(
    payload: bytes, rows: Mapping[bytes, bytes], moment: Moment, run_script: RunScript | None
) -> Outcome:
    """Evaluate a payload of commands as `evaluate` does, but without the fast paths."""
    try:
        return _run(payload, rows, moment, run_script)
    except OtherTagError:
        return Outcome(OTHER_TAGS)
    except QuestionsError as asked:
        return Outcome(QUESTIONS + msgspec.msgpack.encode(asked.questions))


def _run(
    payload: bytes, rows: Mapping[bytes, bytes], moment: Moment, run_script: RunScript | None
) -> Outcome:
    if isinstance(payload, Rehearsed) and isinstance(rows, Rows) and not moment.is_full:
        kept = payload.outcome_on(rows, moment)
        if kept is not None:
            return kept
    decoded = read(payload)
    if moment.is_full and decoded.kind is Kind.BATCH:
        return Outcome(framed(()))  # Its scripts come again singly, and so are judged singly.
    reads = None
    if (
        SCRIPT in payload
        and any(words[0] == SCRIPT for words in decoded.commands)
        and isinstance(rows, Rows)
        and not isinstance(rows, fetching.FetchedRows)  # Those are read anew for each run.
        and decoded.kind is not Kind.VERSIONS
    ):
        rows = reads = ReadSet(rows)
    execution = Execution(decoded, rows, moment)
    view = execution.view
    if decoded.kind is Kind.VERSIONS:
        return Outcome(b"".join(map(view.version, decoded.commands[0])))
    for key, version in decoded.watched:
        if view.version(key) != version:
            return Outcome(ANOTHER_CAME_FIRST)
    try:
        has_script = execution.advance()
    except ConflictError:
        raise run_again(decoded, len(execution.replies)) from None
    if has_script:
        raise rehearse(run_script, execution, reads)
    outcome = execution.outcome()
    if moment.is_full:
        full_disks.judge(decoded.commands, outcome.records, rows)
    return outcome


def _plain(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome | None:
    """The fast path for the most common programs: plain SET, and GET without an expiry."""
    if len(rows) != 1 or not payload.startswith(_COMMAND) or payload[2] & Flag.TELLS:
        return None
    ((suffix, raw),) = rows.items()
    is_ordered = payload[2] & Flag.ORDERED
    if payload.startswith(SET_WORDS, 4) and not payload[3]:
        at = _KEY_AT + int.from_bytes(payload[_SIZE_AT:_KEY_AT], "big") + 4
        value = payload[at:]
        key = payload[_KEY_AT : at - 4]
        if suffix == suffix_of(ordered_key(key) if is_ordered else key) and len(
            value
        ) == int.from_bytes(payload[at - 4 : at], "big"):
            return Outcome(OK, ((suffix, string_row(value, moment.timestamp)),))
    elif payload.startswith(GET_WORDS, 4) and raw:
        key = payload[_KEY_AT:]
        found = plain_value(raw)
        if found is not None and suffix == suffix_of(ordered_key(key) if is_ordered else key):
            return Outcome(bulk(found))
    return None
