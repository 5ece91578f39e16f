"""The table of stream commands; `programs.streams` implements them."""

from anel.doors.resp.client import Client, Operation
from anel.doors.resp.commands.data_command import data_command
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
from anel.doors.resp.execution.tailing import Tailing
from anel.doors.resp.plan import MakePlan
from anel.doors.resp.programs.key_view import RefusalError
from anel.doors.resp.programs.streams.streams import ReadOptions

_ADD = (*WRITE, "fast")
_REMOVE = (*DELETE, "fast")
_PER_ENTRY = "O(N) for N entries"
_OPTION_WORDS = {b"COUNT": 2, b"BLOCK": 2, b"GROUP": 3}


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


def _reading(make_plan: MakePlan) -> Run:
    def run(client: Client, words: list[bytes]) -> bytes | Operation:
        try:
            options = ReadOptions.read(words)
        except RefusalError as refusal:
            return refusal.reply
        if options.block_ms is None:
            return run_planned(make_plan, client, words)
        operation = Tailing(client, make_plan, words, options)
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
