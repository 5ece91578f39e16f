"""A minimal Redis client: pipelines in RESP2."""

from asyncio import StreamReader
from collections.abc import Sequence
from typing import Any

from anel.chaos.links.link import Failed, Link
from anel.doors.resp.protocol.reply import bulks

_NOTHING_DONE = ("NOREPLICAS X2", "LOADING X4", "ERR X3")


class RespLink(Link):
    """A connection to a Redis port."""

    timeout_s = 20.0  # A transaction may wait for locks.

    async def run(self, *commands: Sequence[object]) -> Any:
        """Send commands at once, and return the reply to the last one, with strings decoded."""
        words = ([str(word).encode() for word in command] for command in commands)
        async with self._exchange() as (reader, writer):
            self._holds_state = commands[0][0] == "WATCH"
            writer.write(b"".join(map(bulks, words)))
            return [await _reply(reader) for _ in commands][-1]


async def _reply(reader: StreamReader) -> Any:
    line = (await reader.readuntil(b"\r\n")).decode().rstrip()
    kind, rest = line[0], line[1:]
    if kind == "-":
        name = " ".join(rest.split()[:2]).rstrip(":")
        raise Failed(name, is_nothing_done=name in _NOTHING_DONE)
    if kind in "*$" and rest == "-1":
        return None
    if kind == "*":
        return [await _reply(reader) for _ in range(int(rest))]
    if kind == "$":
        return (await reader.readexactly(int(rest) + 2))[:-2].decode()
    return rest
