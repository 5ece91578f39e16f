"""COMMAND and its subcommands, made from the table of commands."""

from collections.abc import Mapping
from functools import partial

from anel.doors.resp.client import Client, Operation
from anel.doors.resp.declarations.command import Command, subcommand
from anel.doors.resp.declarations.key_access import READ, WRITE, key_accesses
from anel.doors.resp.declarations.subcommand import run_subcommand
from anel.doors.resp.protocol.failure import SYNTAX
from anel.doors.resp.protocol.glob import matcher
from anel.doors.resp.protocol.reply import Flags, Value, bulks, encode, error
from anel.errors import InvalidRequest
from anel.limits import RESP_SERVER_WORDS_MAX

_CONNECTION = ("@connection",)
_KEY_FLAGS = {
    0: Flags(("RO",)),
    READ: Flags(("RO", "access")),
    WRITE: Flags(("RW", "update")),
    READ | WRITE: Flags(("RW", "access", "update")),
}
_sub = partial(subcommand, extra_categories=_CONNECTION)


class CommandInfo:
    """Answers COMMAND from a table of commands by lower-case name, which includes COMMAND."""

    def __init__(self, commands: Mapping[str, Command]) -> None:
        self._commands = commands

    def run(self, client: Client, words: list[bytes]) -> bytes | Operation:
        """COMMAND [subcommand ...]."""
        if len(words) == 1:
            return self._all(client)
        return run_subcommand(client, words, self._commands["command"])

    def count(self, client: Client, words: list[bytes]) -> bytes:
        """COMMAND COUNT."""
        return b":%d\r\n" % len(self._commands)

    def info(self, client: Client, words: list[bytes]) -> bytes:
        """COMMAND INFO [name ...]."""
        if len(words) == 2:
            return self._all(client)
        if len(words) - 2 > RESP_SERVER_WORDS_MAX:  # Each answer has up to some kilobytes.
            raise InvalidRequest(f"COMMAND INFO takes at most {RESP_SERVER_WORDS_MAX} names")
        found = [self._find(word) for word in words[2:]]
        rows: list[Value] = [None if command is None else _row(command) for command in found]
        return encode(rows, client.protocol)

    def docs(self, client: Client, words: list[bytes]) -> bytes:
        """COMMAND DOCS [name ...]."""
        names = words[2:] or [name.encode() for name in self._commands]
        found = {each.name: each for each in map(self._find, names) if each is not None}
        docs: dict[str, Value] = {name: _document(each) for name, each in found.items()}
        return encode(docs, client.protocol)

    def list_(self, client: Client, words: list[bytes]) -> bytes:
        """COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern]."""
        found = [
            each
            for command in self._commands.values()
            for each in (command, *command.subcommands)
        ]
        match [word.lower() for word in words[2:]]:
            case []:
                pass
            case [b"filterby", b"module", _]:
                found = []
            case [b"filterby", b"aclcat", name]:
                found = [
                    each for each in found if f"@{name.decode('latin-1')}" in each.categories
                ]
            case [b"filterby", b"pattern", pattern]:
                matches = matcher(pattern)
                found = [each for each in found if matches(each.name.encode())]
            case _:
                return SYNTAX
        return bulks(each.name.encode() for each in found)

    def getkeys(self, client: Client, words: list[bytes]) -> bytes:
        """COMMAND GETKEYS | GETKEYSANDFLAGS name [word ...]."""
        command = self._find(words[2])
        if command is None:
            return error("ERR Invalid command specified")
        if not command.words_min <= len(words) - 2 <= command.words_max:
            return error("ERR Invalid number of arguments specified for command")
        accesses = list(key_accesses(command, words[2:]))
        if not accesses:
            return error("ERR The command has no key arguments")
        if words[1].lower() == b"getkeys":
            return bulks(key for key, _ in accesses)
        return encode([[key, _KEY_FLAGS[access]] for key, access in accesses], client.protocol)

    def _all(self, client: Client) -> bytes:
        rows: list[Value] = [_row(command) for command in self._commands.values()]
        return encode(rows, client.protocol)

    def _find(self, word: bytes) -> Command | None:
        name, _, rest = word.decode("latin-1").lower().partition("|")
        command = self._commands.get(name)
        if not rest or command is None:
            return command
        return next((sub for sub in command.subcommands if sub.name == f"{name}|{rest}"), None)


def command_of(info: CommandInfo) -> Command:
    """Return the COMMAND that answers from `info`."""
    return Command(
        "command",
        "[subcommand ...]",
        -1,
        info.run,
        ("loading", "stale"),
        "server",
        "2.8.13",
        "Return details of all commands.",
        subcommands=(
            _sub(
                "command|count", "", 2, info.count, "2.8.13", "Return the number of commands."
            ),
            _sub(
                "command|docs",
                "[name ...]",
                -2,
                info.docs,
                "7.0.0",
                "Return documentation of commands.",
            ),
            _sub(
                "command|info",
                "[name ...]",
                -2,
                info.info,
                "2.8.13",
                "Return details of the given commands, or of all.",
            ),
            _sub(
                "command|list",
                "[FILTERBY MODULE name | ACLCAT category | PATTERN pattern]",
                -2,
                info.list_,
                "7.0.0",
                "Return the names of all commands.",
            ),
            _sub(
                "command|getkeys",
                "name [word ...]",
                -3,
                info.getkeys,
                "2.8.13",
                "Return the keys in a command.",
            ),
            _sub(
                "command|getkeysandflags",
                "name [word ...]",
                -3,
                info.getkeys,
                "7.0.0",
                "Return the keys in a command, and whether it reads or writes each.",
            ),
        ),
        complexity="O(N) for N commands",
        extra_categories=_CONNECTION,
    )


def _row(command: Command) -> Value:
    keys = command.keys
    specs: list[Value] = [_key_spec(command)] if keys.first else []
    subs: list[Value] = [_row(sub) for sub in command.subcommands]
    return [
        command.name.encode(),
        command.arity,
        Flags(command.flags),
        keys.first,
        keys.last,
        keys.step,
        Flags(command.categories),
        [],
        specs,
        subs,
    ]


def _key_spec(command: Command) -> Value:
    keys = command.keys
    is_write = "write" in command.flags
    last = keys.last - keys.first if keys.last > 0 else keys.last
    index: dict[str, Value] = {"index": keys.first}
    reach: dict[str, Value] = {"lastkey": last, "keystep": keys.step, "limit": 0}
    begin: dict[str, Value] = {"type": "index", "spec": index}
    find: dict[str, Value] = {"type": "range", "spec": reach}
    flags = Flags(("RW", "update") if is_write else ("RO", "access"))
    spec: dict[str, Value] = {"flags": flags, "begin_search": begin, "find_keys": find}
    return spec


def _document(command: Command) -> Value:
    document: dict[str, Value] = {
        "summary": command.summary,
        "since": command.since,
        "group": command.group,
        "complexity": command.complexity,
    }
    if command.subcommands:
        document["subcommands"] = {sub.name: _document(sub) for sub in command.subcommands}
    return document
