"""The table of stream commands; `programs.streams` implements them."""

import re
from collections.abc import Callable
from functools import partial

from anel.doors.resp.client import Client, Operation
from anel.doors.resp.commands.data_command import data_command
from anel.doors.resp.databases import Database
from anel.doors.resp.declarations.command import (
    DELETE,
    ONE_KEY,
    READ,
    SLOW_READ,
    WRITE,
    Keys,
    Run,
)
from anel.doors.resp.execution.running import run_planned
from anel.doors.resp.execution.waiting import Blocked
from anel.doors.resp.plan import MakePlan, Plan, plan_of
from anel.doors.resp.programs.key_view import RefusalError
from anel.doors.resp.programs.streams.streams import ReadOptions

_ADD = (*WRITE, "fast")
_REMOVE = (*DELETE, "fast")
_PER_ENTRY = "O(N) for N entries"
_OPTION_WORDS = {b"COUNT": 2, b"BLOCK": 2, b"GROUP": 3}
_FIRST_ID = re.compile(rb"\*1\r\n\*2\r\n\$\d++\r\n(\d++-\d++)")


class StreamKeys(Keys):
    """The keys of XREAD and XREADGROUP: the first half of the arguments after STREAMS."""

    def of(self, words: list[bytes]) -> list[bytes]:
        at = 1
        while at < len(words) and words[at].upper() != b"STREAMS":
            at += _OPTION_WORDS.get(words[at].upper(), 1)
        return words[at + 1 : at + 1 + (len(words) - at - 1) // 2]

    def refusal(self, words: list[bytes]) -> bytes | None:
        """Return an error reply if the options are invalid, and None otherwise."""
        try:
            ReadOptions.read(words)
        except RefusalError as refusal:
            return refusal.reply
        return None


class _Tailing(Operation):
    """A running XREAD BLOCK. Each `$` is resolved once, to the stream's current last id.

    So is the `+` of an empty stream, whose reader must not miss the first of several new entries.
    """

    def __init__(
        self, client: Client, make_plan: MakePlan, words: list[bytes], options: ReadOptions
    ) -> None:
        super().__init__(client)
        self._make_plan = make_plan
        self._words = list(words)
        self._options = options

    def begin(self, start: int = 0) -> None:
        """Resolve the next `$` or `+` from the word `start` on, or wait for entries if none is left."""
        at, half, _, block_ms, *_ = self._options
        for index in range(max(at + half, start), len(self._words)):
            if self._words[index] in (b"$", b"+"):
                asked = [b"xrevrange", self._words[index - half], b"+", b"-", b"COUNT", b"1"]
                self._then(
                    run_planned(_plan_last, self.client, asked), partial(self._read, index)
                )
                return
        plan = self._make_plan(self._words, self.client.database)
        if isinstance(plan, bytes):
            self.finish(plan)
            return
        assert block_ms is not None
        blocked = Blocked(self.client, self._words, plan, block_ms)
        blocked.check_rights()  # They may have changed while `$` was read.
        blocked.begin()
        self._then(blocked.reply or blocked, self.finish)

    def _then(self, reply: bytes | Operation, take: Callable[[bytes], None]) -> None:
        if isinstance(reply, bytes):
            take(reply)
        else:
            reply.when_done = take

    def _read(self, index: int, reply: bytes) -> None:
        if reply.startswith(b"-"):
            self.finish(reply)
            return
        found = _FIRST_ID.match(reply)
        if found is None or self._words[index] == b"$":
            self._words[index] = b"0-0" if found is None else found[1]
        self.begin(index + 1)


def _plan_last(words: list[bytes], database: Database) -> Plan:
    return plan_of(words, words[1:2], writes=False, database=database).fresh()


def _reading(make_plan: MakePlan) -> Run:
    def run(client: Client, words: list[bytes]) -> bytes | Operation:
        try:
            options = ReadOptions.read(words)
        except RefusalError as refusal:
            return refusal.reply
        if options.block_ms is None:
            return run_planned(make_plan, client, words)
        operation = _Tailing(client, make_plan, words, options)
        operation.begin()
        return operation.reply or operation

    return run


COMMANDS = (
    *(
        data_command("stream", *row)
        for row in (
            (
                "xadd",
                "key [NOMKSTREAM] [MAXLEN | MINID [= | ~] threshold [LIMIT count]] "
                "* | id field value [field value ...]",
                -5,
                _ADD,
                "5.0.0",
                "Add an entry to a stream.",
                ONE_KEY,
            ),
            ("xlen", "key", 2, READ, "5.0.0", "Return the number of entries.", ONE_KEY),
            (
                "xrange",
                "key start end [COUNT count]",
                -4,
                SLOW_READ,
                "5.0.0",
                "Return entries within a range of IDs.",
                ONE_KEY,
                "",
                _PER_ENTRY,
            ),
            (
                "xrevrange",
                "key end start [COUNT count]",
                -4,
                SLOW_READ,
                "5.0.0",
                "Return entries within a range of IDs, last first.",
                ONE_KEY,
                "",
                _PER_ENTRY,
            ),
            (
                "xdel",
                "key id [id ...]",
                -3,
                _REMOVE,
                "5.0.0",
                "Delete entries.",
                ONE_KEY,
                "",
                _PER_ENTRY,
            ),
            (
                "xtrim",
                "key MAXLEN | MINID [= | ~] threshold [LIMIT count]",
                -4,
                DELETE,
                "5.0.0",
                "Remove the first entries.",
                ONE_KEY,
                "",
                _PER_ENTRY,
            ),
            (
                "xsetid",
                "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
                -3,
                _ADD,
                "5.0.0",
                "Set the last ID of a stream.",
                ONE_KEY,
            ),
        )
    ),
    data_command(
        "stream",
        "xread",
        "[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]",
        -4,
        ("readonly", "blocking", "movablekeys"),
        "5.0.0",
        "Return entries after given IDs; wait for some if there are none.",
        StreamKeys(),
        "",
        _PER_ENTRY,
        run=_reading,
    ),
)
