"""Runs one Redis command for the console, under the caller's ACL, and lays out its reply."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.kit.views import (
    Query,
    Sheet,
    Statement,
    cell,
    name_text,
    number_in,
    page_of,
    row_of,
)
from anel.doors.resp.client import Client, RespDoor
from anel.doors.resp.command_table import TABLE
from anel.doors.resp.declarations.command import Command
from anel.doors.resp.declarations.subcommand import find_subcommand
from anel.doors.resp.execution.flows import reply_of
from anel.doors.resp.protocol.failure import wrong_arity
from anel.doors.resp.protocol.inline import split_words
from anel.doors.resp.transaction import keep
from anel.errors import AnelError, InvalidRequest, NotAuthorised, NotReady, error_of
from anel.limits import VIEW_READS_MAX, VIEW_REPLY_VALUES_MAX
from anel.security.roles import Principal

# Commands without keys that change nothing. Those with keys have the flag "readonly".
_HARMLESS = frozenset(
    """ping echo time info role lolwut config|get acl|whoami client|list function|list script|exists
    slowlog|get slowlog|len latency|latest latency|history latency|doctor latency|graph
    latency|histogram memory|stats memory|doctor pubsub|channels pubsub|numsub pubsub|numpat
    cluster|info cluster|nodes cluster|slots cluster|shards cluster|keyslot command|count
    command|docs command|info command|list""".split()  # noqa: SIM905 - It would fill a page.
)
_RING_ERROR = re.compile(r"[A-Z]++ (?:internal )?([ASX][0-9]++): ")
_CURSOR_AT = {"scan": 1, "hscan": 2, "sscan": 2, "zscan": 2}
_REPORTS = ("info", "cluster|info")  # Their replies are lines of NAME:VALUE.


@contextmanager
def connected(door: RespDoor, principal: Principal) -> Iterator[Client]:
    """Provide a temporary RESP3 client that is logged in as `principal` and never blocks."""
    table = door.backend.table_by_id(REDIS_TABLE_ID)
    if table is None:
        raise NotReady("keyspace redis has not been created yet; retry")
    client = Client(door, "console", lambda: None, lambda *_, **__: None)
    try:
        client.table, client.has_ended = table, True
        client.set_protocol(3)
        client.enter(principal)
        yield client
    finally:
        client.is_gone = True
        door.leave(client)


async def execute(client: Client, *words: bytes) -> Any:
    """Run a command and return its decoded reply; an error reply is raised."""
    command, given = TABLE.find(list(words)), list(words)
    reply = None if client.guard is None else client.guard.refusal(client, given)
    if reply is not None:
        raise NotAuthorised(reply[1:].decode(errors="replace").rstrip())
    if not command.words_min <= len(words) <= command.words_max:
        return _Decoder(wrong_arity(command.name)).value()
    if command.needs_libraries:
        await client.door.libraries.refreshed()
    is_exec = command.name == "exec"
    if client.transaction is not None and not is_exec:
        return _Decoder(keep(client, client.transaction, command, given)).value()
    return _Decoder(await reply_of(command.run(client, given)), is_strict=is_exec).value()


def _error(text: str) -> AnelError:
    """Keep the class of a failure of the ring, which tells whether the command may have run."""
    found = _RING_ERROR.match(text)
    return error_of(found[1], text) if found else InvalidRequest(text)


class _Decoder:
    """Decodes a RESP3 reply. Numbers are returned as their text, in bytes.

    An error reply is raised, and with `is_strict` so is an error inside the reply.
    """

    def __init__(self, data: bytes, *, is_strict: bool = False) -> None:
        self._is_strict = is_strict
        self._data = data
        self._at = self._count = 0

    def value(self) -> Any:
        self._count += 1
        if self._count > VIEW_REPLY_VALUES_MAX:
            raise InvalidRequest(
                f"the command ran, but its reply has more than {VIEW_REPLY_VALUES_MAX:,} values; "
                "ask for a range, or use a SCAN command"
            )
        end = self._data.index(b"\r\n", self._at)
        kind, line = self._data[self._at : self._at + 1], self._data[self._at + 1 : end]
        self._at = end + 2
        if kind == b"-" and (self._count == 1 or self._is_strict):
            raise _error(line.decode(errors="replace"))
        if kind == b"_" or (kind in b"$*" and line == b"-1"):
            return None
        if kind in b"$=":
            start, self._at = self._at, self._at + int(line) + 2
            return self._data[start + (4 if kind == b"=" else 0) : self._at - 2]
        if kind in b"*~":
            return [self.value() for _ in range(int(line))]
        if kind == b"%":
            return {text_of(self.value()): self.value() for _ in range(int(line))}
        return line


def text_of(value: Any) -> str:
    """Write a decoded value on one line."""
    if isinstance(value, list):
        return f"[{', '.join(map(text_of, value))}]"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{k}: {text_of(v)}" for k, v in value.items()) + "}"
    return "(nil)" if value is None else str(value, errors="backslashreplace")


def statement_of(client: Client, *words: bytes) -> Statement:
    """Write a command as `run_query` reads it."""
    texts = [name_text(word, special="\"'") for word in words]
    line = " ".join(
        text if text and not set(text) & {" ", "\\"} else f'"{text}"' for text in texts
    )
    number = client.database.number
    return Statement("redis", f"SELECT {number}\n{line}" if number else line)


async def run_query(door: RespDoor, query: Query) -> Sheet:
    """Run one command, written as in redis-cli. A line with SELECT may precede it."""
    lines = [split_words(line) for line in query.text.encode().splitlines() if line.strip()]
    if None in lines:
        raise InvalidRequest("unbalanced quotes in the command")
    *before, words = [words for words in lines if words] or [[]]
    if not words or before[1:] or any(each[0].upper() != b"SELECT" for each in before):
        raise InvalidRequest("write one command; a line such as SELECT 1 may come before it")
    command = _resolved(words)
    is_read = _check(command, words, query)
    with connected(door, query.principal) as client:
        for select in before:
            await execute(client, *select)
        if command.name in _CURSOR_AT:
            return await _scan(client, command.name, words, query.cursor)
        reply = await execute(client, *words)
        if command.name == "keys":
            reply = list(filter(client.may_read, reply))
    columns, rows = _layout(command.name, reply)
    page, cursor = page_of(rows, query.cursor)
    if cursor and not is_read:  # A second page would run the command again.
        page, cursor = rows, ""
    return Sheet(columns, [row_of(values) for values in page], cursor=cursor)


def _resolved(words: list[bytes]) -> Command:
    command = TABLE.find(words)
    if not command.name:
        raise InvalidRequest(f"ERR unknown command '{cell(words[0][:100])}'")
    found = find_subcommand(words, command) if command.subcommands and words[1:] else command
    if isinstance(found, bytes):
        _Decoder(found).value()
    return found if isinstance(found, Command) else command


def _check(command: Command, words: list[bytes], query: Query) -> bool:
    """Refuse a command that the console cannot or may not run; return whether it only reads."""
    name = command.name
    waits = "blocking" in command.flags and (
        not name.startswith("xread") or b"BLOCK" in map(bytes.upper, words)
    )
    is_of_connection = command.group in ("connection", "transactions") and name not in _HARMLESS
    if waits or is_of_connection or name.endswith("subscribe") or name == "monitor":
        raise InvalidRequest(
            f"{name.upper().replace('|', ' ')} needs a connection that stays open; use redis-cli"
        )
    is_read = name in _HARMLESS or (
        "readonly" in command.flags and "write" not in command.flags
    )
    if not is_read:
        query.check_write()
    return is_read


async def _scan(client: Client, name: str, words: list[bytes], start: str) -> Sheet:
    """Repeat a command of the SCAN family until it finds something, or has used up its reads."""
    head, rest = words[: _CURSOR_AT[name]], words[_CURSOR_AT[name] :]
    if start:
        rest[:1] = [b"%d" % number_in(start)]
    cursor = b"0"
    found: list[bytes] = []
    for _ in range(VIEW_READS_MAX):
        cursor, found = await execute(client, *head, *rest)
        if name == "scan":
            found = list(filter(client.may_read, found))
        if found or cursor == b"0":
            break
        rest[0] = cursor
    columns = {"hscan": ["Field", "Value"], "zscan": ["Member", "Score"], "sscan": ["Member"]}
    names = ["Field"] if _omits_values(rest[1:]) else columns.get(name, ["Key"])
    rows = [row_of(found[at : at + len(names)]) for at in range(0, len(found), len(names))]
    return Sheet(names, rows, cursor="" if cursor == b"0" else cursor.decode())


def _omits_values(options: list[bytes]) -> bool:
    """Return whether NOVALUES is among a scan's options. All others have one argument."""
    return b"NOVALUES" in map(bytes.upper, options[::2])


def _layout(name: str, reply: Any) -> tuple[list[str], list[list[bytes | str | None]]]:
    def flat(value: Any) -> bytes | str:
        return value if isinstance(value, bytes) else text_of(value)

    if isinstance(reply, dict):
        return ["Field", "Value"], [[field, flat(value)] for field, value in reply.items()]
    if isinstance(reply, list):
        return ["#", "Value"], [[str(at), flat(value)] for at, value in enumerate(reply, 1)]
    if name in _REPORTS:
        return ["Line"], [
            [line] for line in reply.split(b"\r\n", VIEW_REPLY_VALUES_MAX) if line
        ]
    return ["Value"], [[reply]]
