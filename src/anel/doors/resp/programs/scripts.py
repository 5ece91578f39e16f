"""Scripts in programs: one runs beforehand, and its program does again what it did.

::

    SCRIPT script     first: run it on the rows as they are, without writing; then evaluate
    RAN run           its commands once more, in one go. If they get the replies that the script
                      got, it would do the same now, and what they write counts. Else SCRIPT again

So a program stays a pure function of its rows, however long its script takes. What a script is told
of time and chance is part of its run.
"""

from collections.abc import Callable, Sequence
from functools import partial
from hashlib import sha256
from typing import TypeAlias, TypeVar

import msgspec

from anel.doors.resp.programs.changes import Change, changes
from anel.doors.resp.programs.key_view import KeyView, needs_groups
from anel.doors.resp.programs.steps import run_step
from anel.doors.resp.protocol.reply import OK
from anel.errors import AnelError, CorruptData, NotSupported, Overloaded
from anel.programs.program import Prepared, UnreadyError

T = TypeVar("T")

SCRIPT, RAN = b"anel.script", b"anel.ran"
SETRESP = b"anel.setresp"  # Among a script's commands: the version of the replies after it.
_RUNS_MAX = 10  # Others write the same keys past the program's partition: CQL, a repair.


class Script(msgspec.Struct, array_like=True, frozen=True):
    """A script to run. Between nodes: fields are only ever added at the end.

    Attributes:
        text: In Lua.
        keys: KEYS.
        arguments: ARGV.
        database: The number of the client's.
        tag: Of its first key.
        is_read: It may not write.
        only_compiles: Only look whether it is a script.
        rights: What its caller may do; empty: everything.
        runs: How many have come to nothing.
        function: The text is a library, and this is its function to call. With `only_compiles`
            the reply lists the library's functions.
    """

    text: bytes
    keys: tuple[bytes, ...]
    arguments: tuple[bytes, ...]
    database: int
    tag: bytes
    is_read: bool = False
    only_compiles: bool = False
    rights: bytes = b""
    runs: int = 0
    function: bytes | None = None


class Run(msgspec.Struct, array_like=True, frozen=True):
    """A script that ran.

    Attributes:
        script: What ran.
        now_ms: Its time.
        chance: What its random choices went by.
        commands: What it did, as programs have it.
        replies: A digest of what it was told.
        reply: Its own.
    """

    script: Script
    now_ms: int
    chance: int
    commands: tuple[tuple[bytes, ...], ...]
    replies: bytes
    reply: bytes


RunScript: TypeAlias = Callable[[KeyView, Script, Callable[[Run], None]], None]
"""Runs a script on a view, which is of no further use."""


class Commands:
    """The commands of one run of a script.

    Args:
        view: What they work on; it speaks version 2 until SETRESP.
        now_ms: The script's time.
        chance: What its random choices go by.

    Attributes:
        done: They themselves.
        changes: The events of what they did.
    """

    def __init__(self, view: KeyView, now_ms: int, chance: int) -> None:
        self._view = view
        self._chance = chance
        self._replies = sha256()
        self.done: list[tuple[bytes, ...]] = []
        self.changes: list[Change] = []
        view.set_protocol(2)
        view.now_ms = now_ms

    @property
    def replies(self) -> bytes:
        """The digest of all replies."""
        return self._replies.digest()

    def run(self, words: Sequence[bytes]) -> bytes:
        """Run the next one: its reply."""
        view = self._view
        self.done.append(tuple(words))
        if words[0] == SETRESP:
            view.set_protocol(3 if words[-1] == b"3" else 2)
            return OK
        view.chance = self._chance + len(self.done)
        reply = run_step(view, words)
        self._replies.update(b"%d " % len(reply))
        self._replies.update(reply)
        if not reply.startswith(b"-"):
            self.changes += changes(words, view.touches)
        view.touches.clear()
        return reply


def words_of(script: Script) -> list[bytes]:
    """Return the command that runs a script."""
    return [SCRIPT, msgspec.msgpack.encode(script)]


def unready(
    run: RunScript | None,
    view: KeyView,
    words: Sequence[bytes],
    payload_with: Callable[[Sequence[bytes]], bytes],
) -> UnreadyError | AnelError:
    """Return what makes a program wait for its script, or why it cannot run.

    Args:
        run: Runs it.
        view: What the program's commands before it have left.
        words: The command.
        payload_with: Gives the program's payload with another command in its place.
    """
    if not view.reads_more:
        return needs_groups("Lua scripts")
    if run is None:
        return NotSupported("this node runs no Lua scripts")
    script = _read(words, Script)
    if script.runs >= _RUNS_MAX:
        return Overloaded(
            f"others changed the script's keys in each of {_RUNS_MAX} runs: retry"
        )

    def begin(prepared: Prepared) -> None:
        def ended(ran: Run) -> None:
            prepared(payload_with([RAN, msgspec.msgpack.encode(ran)]))

        run(view, script, ended)

    return UnreadyError(begin)


def replay(
    view: KeyView, words: Sequence[bytes], payload_with: Callable[[Sequence[bytes]], bytes]
) -> tuple[bytes, Sequence[Change]]:
    """Do what a script did: its reply, and the events. See `unready` for the arguments.

    Raises:
        UnreadyError: It would do something else by now.
    """
    run = _read(words, Run)
    protocol, now_ms, chance = view.protocol, view.now_ms, view.chance
    commands = Commands(view, run.now_ms, run.chance)
    for command in run.commands:
        commands.run(command)
    view.set_protocol(protocol)
    view.now_ms, view.chance = now_ms, chance
    if commands.replies != run.replies:
        script = msgspec.structs.replace(run.script, runs=run.script.runs + 1)
        again = payload_with(words_of(script))
        raise UnreadyError(partial(_give, again))
    return run.reply, commands.changes


def _give(payload: bytes, prepared: Prepared) -> None:
    prepared(payload)


def _read(words: Sequence[bytes], form: type[T]) -> T:
    try:
        return msgspec.msgpack.decode(words[1], type=form)
    except (msgspec.MsgspecError, IndexError) as error:
        raise CorruptData("a script's bytes cannot be read") from error
