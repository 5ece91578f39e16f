"""Redis clients for the cache storm: a RESP3 connection, and a client-side cache in each mode."""

import asyncio
from contextlib import suppress
from io import BytesIO

from anel.doors.resp.protocol.reply import bulks

MODES = ("", "NOLOOP", "OPTIN", "OPTOUT", "BCAST", "BCAST NOLOOP PREFIX k", "REDIRECT")
_TIMEOUT_S = 5


class Push(list):
    """A message that answers no command."""


def _parse(source):
    line = source.readline().decode()
    if not line.endswith("\r\n"):
        raise EOFError
    kind, text = line[0], line[1:-2]
    if kind in "*>%":
        items = [_parse(source) for _ in range(int(text) * (2 if kind == "%" else 1))]
        return Push(items) if kind == ">" else items
    if kind == "$":
        data = source.read(int(text) + 2)
        if len(data) < int(text) + 2:
            raise EOFError
        return data[:-2].decode()
    if kind == "-":
        return ConnectionError(text)
    return None if kind == "_" else text


def read_of(key):
    return f"HGET {key} f" if key.endswith("hash") else f"GET {key}"


class Link(asyncio.Protocol):
    """One connection. An error reply raises ConnectionError, and leaves it open."""

    def __init__(self, on_invalidation=lambda _: None):
        self._on_invalidation = on_invalidation
        self._data, self._awaited, self.is_open = b"", [], False

    async def open(self, ring, node):
        await ring.network.connect("client", ring.address(node, "resp"), lambda: self)
        await self.call(f"HELLO 3; SELECT {ring.database}")
        return self

    def close(self):
        if self.is_open:
            self.is_open = False
            self._transport.abort()

    def connection_made(self, transport):
        self._transport, self.is_open = transport, True

    def connection_lost(self, _):
        self.is_open = False
        self._on_invalidation(None)
        while self._awaited:
            self._awaited.pop(0)(ConnectionError("closed"))

    def data_received(self, data):
        self._data += data
        with suppress(EOFError):
            while self._data:
                source = BytesIO(self._data)
                frame = _parse(source)
                self._data = source.read()
                if not isinstance(frame, Push):
                    self._awaited.pop(0)(frame)
                elif frame[0] == "invalidate":
                    self._on_invalidation(frame[1])

    async def call(self, text, keep=lambda _: None, timeout_s=_TIMEOUT_S):
        """Send commands that semicolons separate, and return the last reply.

        `keep` gets that reply before any later invalidation is handled.
        """
        if not self.is_open:
            raise ConnectionError("closed")
        commands, replies, answered = text.split(";"), [], asyncio.Event()

        def take_last(reply):
            replies.append(reply)
            if not isinstance(reply, ConnectionError):
                keep(reply)
            answered.set()

        self._awaited += [replies.append] * (len(commands) - 1) + [take_last]
        self._transport.write(b"".join(bulks(each.encode().split()) for each in commands))
        async with asyncio.timeout(timeout_s):
            await answered.wait()
        if isinstance(replies[-1], ConnectionError):
            raise replies[-1]
        return replies[-1]


class Cache:
    """Keeps some keys, and reads each again as soon as it is invalidated.

    Args:
        blocks: Once it has all keys, its connection waits in BLPOP for ever.
    """

    def __init__(self, ring, node, mode, keys, *, blocks=False):
        self._ring, self._node, self._mode = ring, node, mode
        self._keys, self._blocks = keys, blocks
        self._has_work = asyncio.Event()
        self._writes, self._invalidated = [], set()
        self.values = {}

    def __str__(self):
        kind = "blocked cache" if self._blocks else "cache"
        return f"the {kind} with [{self._mode}] at node {self._node}"

    def write(self, value):
        """Set one of its strings on its own connection, and cache what it reads back."""
        strings = [key for key in self._keys if not key.endswith("hash")]
        self._writes.append((self._ring.random.choice(strings), value))
        self._has_work.set()

    def _invalidate(self, keys):
        for key in keys or self._keys:
            self.values.pop(key, None)
            self._invalidated.add(key)
        self._has_work.set()

    async def run(self):
        while True:
            link, listener = Link(self._invalidate), Link(self._invalidate)
            with suppress(OSError):
                await link.open(self._ring, self._node)
                options = self._mode
                if options == "REDIRECT":
                    await listener.open(self._ring, self._node)
                    options += f" {await listener.call('CLIENT ID')}"
                await link.call(f"CLIENT TRACKING ON {options}")
                await self._serve(link)
            link.close()
            listener.close()
            await asyncio.sleep(0.2)

    async def _serve(self, link):
        while link.is_open:
            self._has_work.clear()
            missing = [key for key in self._keys if key not in self.values]
            try:
                if self._writes:
                    await self._write_and_read(link, *self._writes.pop())
                elif missing:
                    await self._fetch(link, missing[0], read_of(missing[0]))
                elif self._blocks:
                    await link.call("BLPOP nothing 0", timeout_s=None)
                else:
                    await self._has_work.wait()
            except ConnectionError:  # It keeps its connection, and so its other values.
                await asyncio.sleep(0.2)

    async def _write_and_read(self, link, key, value):
        self.values.pop(key, None)
        if self._mode == "OPTOUT":
            await self._fetch(link, key, f"CLIENT CACHING NO; SET {key} {value}; GET {key}")
        else:
            await self._fetch(link, key, f"MULTI; SET {key} {value}; GET {key}; EXEC")

    async def _fetch(self, link, key, commands):
        def keep(reply):
            value = reply[-1] if isinstance(reply, list) else reply
            # Two connections have no common order, so Redis asks such a client to be careful.
            may_be_old = self._mode == "REDIRECT" and key in self._invalidated
            if not (may_be_old or isinstance(value, ConnectionError)):
                self.values[key] = value

        if self._mode == "OPTIN":
            commands = f"CLIENT CACHING YES; {commands}"
        self._invalidated.discard(key)
        await link.call(commands, keep)
