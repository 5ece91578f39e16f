"""Lua scripts as the commands of programs, and the record of their runs.

Code that runs at the leader uses this module.

The command SCRIPT holds a script that has yet to run, and RAN the record of its run. If the recorded
commands get the same replies when they are replayed, the script would have done the same. The record
includes the time and the random seed that they saw.
"""

from collections.abc import Callable, Collection, Sequence
from hashlib import sha256
from struct import Struct

import msgspec

from anel.doors.kit.admission import ABANDONED
from anel.doors.resp.programs.changes import MESSAGES, Change, changes
from anel.doors.resp.programs.key_view import KeyView
from anel.doors.resp.programs.payload import RAN, READ_KEYS, SCRIPT
from anel.doors.resp.programs.steps import run_step
from anel.doors.resp.protocol.failure import failure
from anel.doors.resp.protocol.reply import OK
from anel.errors import CorruptData, InvalidRequest

RUNNERS = "scripts"  # The name under which other nodes call a node's `ScriptRunner`.
DROPPED = failure(ABANDONED)  # The reply of a script whose client has left before it began.
SETRESP = b"anel.setresp"  # A pseudo-command that sets the RESP version of later replies.
_STEPS_PER_COMMAND = 4
_UNHASHED_BYTES_MAX = 1 << 16
# Of the keys that one run has its client track. Beyond either, that client's cache is emptied.
_READ_KEYS_MAX, _READ_KEY_BYTES_MAX = 4_096, 1 << 20
_SIZE = Struct(">I")

type Question = tuple[bytes, ...]
"""A command about the server that a script calls, such as INFO or PUBSUB, as its words."""
TEXT_QUESTION: Question = (b"anel.text",)
LISTING_QUESTION: Question = (b"anel.listing",)  # It has no answer: see `STILL_LISTING`.
ALONE_QUESTION: Question = (b"anel.alone",)  # Nor has this: the script must leave its batch.
IDLE_QUESTION = b"anel.idle"  # With a key. The answer is its encoded `Idleness`.


class QuestionsError(Exception):
    """A script must run again with the answers to its questions, which are the arguments."""


class KilledError(InvalidRequest):
    """SCRIPT KILL or FUNCTION KILL has ended a script."""


class EvictedError(InvalidRequest):
    """A script has computed for too long in a batch of several clients, and must run alone."""


class Script(msgspec.Struct, array_like=True, frozen=True):
    """A script to run. Sent between nodes: fields are only ever added at the end.

    Attributes:
        text: The Lua source; None if the script travels by its digest.
        keys: KEYS.
        arguments: ARGV.
        database: The number of the client's database.
        tag: The hash tag of its first key.
        is_read: Whether writing is forbidden.
        only_compiles: Whether to compile it without running it.
        rights: The caller's encoded ACL rules; empty if everything is allowed.
        runs: How many earlier runs were discarded.
        function: If set, `text` is a library and this is the function to call in it. With
            `only_compiles`, the reply lists the library's functions instead.
        answers: The replies to the script's commands about the server, such as INFO.
        digest: The SHA-1 of the text.
        ticket: Tells this call from all others, equal ones too; empty if it has none.
        user: The caller's name, if it has `rights`.
        is_guest: Whether the caller is the guest of an open port.
        asks_idle_times: Whether the client's node answers `IDLE_QUESTION`.
        is_no_touch: Whether the caller has turned CLIENT NO-TOUCH on.
        is_cached: Whether the caller's cache may keep the reply, and relies on invalidations.
    """

    text: bytes | None
    keys: tuple[bytes, ...]
    arguments: tuple[bytes, ...]
    database: int
    tag: bytes
    is_read: bool = False
    only_compiles: bool = False
    rights: bytes = b""
    runs: int = 0
    function: bytes | None = None
    answers: dict[Question, bytes] = {}
    digest: bytes = b""
    ticket: bytes = b""
    user: str = ""
    is_guest: bool = False
    asks_idle_times: bool = False
    is_no_touch: bool = False
    is_cached: bool = False


class Run(msgspec.Struct, array_like=True, frozen=True):
    """The record of a script's run, from which its program replays it.

    Attributes:
        now_ms: The time from which its commands count expiries.
        chance: Its random seed.
        commands: The commands that it called, as program steps.
        replies: A digest of those commands' replies.
        reply: The script's own reply.
        is_whole: Whether every command that the script called got a real reply. Only then does
            the view hold all of the script's effects.
        questions: The questions about the server for which it had no answer.
        duration_ms: How long it took.
        reads_clock: Whether it called TIME.
    """

    script: Script
    now_ms: int
    chance: int
    commands: tuple[tuple[bytes, ...], ...]
    replies: bytes
    reply: bytes
    is_whole: bool = True
    questions: tuple[Question, ...] = ()
    duration_ms: float = 0
    reads_clock: bool = False

    @property
    def needs_more(self) -> bool:
        """Whether the script stopped for want of an answer or a row, rather than ended or failed."""
        return not self.is_whole and bool(self.commands or self.questions)


type RunScript = Callable[[KeyView, Script, Callable[[Run, Sequence[Change]], None]], None]
"""Runs a script on a view, and calls back with its run and its keyspace events."""


class Commands:
    """Runs and records the commands of one run of a script.

    Args:
        view: The keys that they work on. Replies use RESP2 until SETRESP.
        chance: The script's random seed.

    Attributes:
        done: The commands that have run.
        changes: Their keyspace events.
    """

    def __init__(self, view: KeyView, now_ms: int, chance: int) -> None:
        self._view = view
        self._chance = chance
        self._replies = sha256()
        self._unhashed = bytearray()  # Hashing many short replies at once costs less.
        self.done: list[tuple[bytes, ...]] = []
        self.changes: list[Change] = []
        self._before = view.protocol, view.now_ms, view.chance
        view.set_protocol(2)
        view.now_ms, view.is_in_script = now_ms, True

    def end(self) -> None:
        """Restore the view for the program's next command, which gets other random numbers."""
        view = self._view
        protocol, view.now_ms, chance = self._before
        view.chance, view.is_in_script = chance + len(self.done), False
        view.set_protocol(protocol)

    @property
    def replies(self) -> bytes:
        """The digest of all replies."""
        self._hash()
        return self._replies.digest()

    def _hash(self) -> None:
        self._replies.update(self._unhashed)
        self._unhashed.clear()

    def run(self, words: Sequence[bytes]) -> bytes:
        """Run the script's next command, and return its reply."""
        view = self._view
        self.done.append(tuple(words))
        if words[0] == SETRESP:
            view.set_protocol(3 if words[-1] == b"3" else 2)
            return OK
        view.chance = self._chance + len(self.done)
        view.step(_STEPS_PER_COMMAND)
        reply = run_step(view, words)
        self._unhashed += b"%d %b" % (len(reply), reply)
        if len(self._unhashed) > _UNHASHED_BYTES_MAX:
            self._hash()
        if (view.touches or words[0] in MESSAGES) and not reply.startswith(b"-"):
            self.changes += changes(words, view.touches)
        view.touches.clear()
        return reply


def with_read_keys(keys: Collection[bytes], reply: bytes) -> bytes:
    """Put the keys that a script's client must track before its reply."""
    are_few = len(keys) <= _READ_KEYS_MAX and sum(map(len, keys)) <= _READ_KEY_BYTES_MAX
    names = msgspec.msgpack.encode(list(keys) if are_few else None)
    return READ_KEYS + _SIZE.pack(len(names)) + names + reply


def split_read_keys(result: bytes) -> tuple[list[bytes] | None, bytes]:
    """Undo `with_read_keys`. The keys are None if they were too many."""
    start = len(READ_KEYS) + _SIZE.size
    end = start + _SIZE.unpack_from(result, len(READ_KEYS))[0]
    keys: list[bytes] | None = msgspec.msgpack.decode(result[start:end])
    return keys, result[end:]


def words_of(script: Script) -> list[bytes]:
    """Return the command that runs a script."""
    return [SCRIPT, msgspec.msgpack.encode(script)]


def script_in(words: Sequence[bytes]) -> Script:
    """Return the script of a command that runs one."""
    return _read(words, Script)


def by_digest(words: Sequence[bytes]) -> list[bytes]:
    """Return the command of a script without its text, which a leader asks for if it lacks it."""
    return words_of(msgspec.structs.replace(script_in(words), text=None))


def words_of_run(run: Run) -> list[bytes]:
    """Return the command that replays a run."""
    return [RAN, msgspec.msgpack.encode(run)]


def run_in(words: Sequence[bytes]) -> Run:
    """Return the run of a command that replays one."""
    return _read(words, Run)


def replay(view: KeyView, words: Sequence[bytes]) -> tuple[bytes, Sequence[Change]] | None:
    """Replay a script's commands; return its reply and events, or None if their replies differ.

    Raises:
        QuestionsError: The script lacked answers about the server.
    """
    run = run_in(words)
    if run.questions:
        raise QuestionsError(*run.questions)
    commands = Commands(view, run.now_ms, run.chance)
    for command in run.commands:
        commands.run(command)
    commands.end()
    return (run.reply, commands.changes) if commands.replies == run.replies else None


def _read[T](words: Sequence[bytes], form: type[T]) -> T:
    try:
        return msgspec.msgpack.decode(words[1], type=form)
    except (msgspec.MsgspecError, IndexError) as error:
        raise CorruptData("malformed script program") from error
