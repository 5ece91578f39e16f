"""`AsyncClient`: the DHT API for asyncio. Each call reuses an idle connection or opens one."""

import asyncio
from contextlib import suppress
from typing import Self

from anel.client import calls
from anel.client.calls import Bytes, Call, Login
from anel.client.contacts import Contacts
from anel.client.synchronous import IDLE_MAX, TIMEOUT_MS_DEFAULT
from anel.client.tls import Tls, context_of
from anel.env import Address
from anel.errors import AnelError, RemoteProtocolError


class AsyncClient:
    """A client that uses a ring as a key-value store. The tasks of one loop may share it.

    Args:
        contacts: The HOST:PORT of one or more Redis ports; by default 127.0.0.1:6379. If a node
            is down, the next one is tried.
        timeout_ms: How long to wait for one node's reply.
        tls: The file of the nodes' certificate authority, such as "certs/ca.crt", or an
            `ssl.SSLContext`. None disables TLS.
        user, password: The role to log in as. With only a password, the role is `default`.

    Raises:
        ConfigurationError: A contact is not a valid address, the CA file cannot be loaded, or
            `user` is given without a password.
    """

    def __init__(
        self,
        *contacts: str,
        timeout_ms: int = TIMEOUT_MS_DEFAULT,
        tls: Tls = None,
        user: str | None = None,
        password: str | None = None,
    ) -> None:
        self._contacts = Contacts(contacts)
        self._tls = context_of(tls)
        self._login = calls.login_of(user, password)
        self._timeout_s = timeout_ms / 1000
        self.idle: list[_Connection] = []

    async def put(self, key: Bytes, value: Bytes) -> bytes | None:
        """Store a value if the key is absent. Return the existing value, or None if stored.

        Raises:
            OutcomeUnknown: The write may have taken effect, or may still do so.
            AnelError: The write had no effect.
        """
        return await self._do(calls.put(key, value))

    async def update(self, key: Bytes, value: Bytes) -> bytes | None:
        """Replace an existing key's value. Return the old value, or None if the key is absent.

        Raises:
            OutcomeUnknown: The write may have taken effect, or may still do so.
            AnelError: The write had no effect.
        """
        return await self._do(calls.update(key, value))

    async def get(self, key: Bytes) -> bytes | None:
        """Return the key's value, or None if the key is absent.

        Raises:
            AnelError: The key could not be read.
        """
        return await self._do(calls.get(key))

    async def delete(self, key: Bytes) -> bytes | None:
        """Remove a key. Return its value, or None if the key was absent.

        Raises:
            OutcomeUnknown: The delete may have taken effect, or may still do so.
            AnelError: The delete had no effect.
        """
        return await self._do(calls.delete(key))

    async def close(self) -> None:
        """Close the connections; a later call opens new ones."""
        idle, self.idle = self.idle, []
        for connection in idle:
            connection.close()
        for connection in idle:
            await connection.ended()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _do(self, call: Call) -> bytes | None:
        asked = self._contacts.round()
        for address in asked.addresses:
            try:
                connection = await self._connection(address)
            except (TimeoutError, OSError) as reason:
                asked.failed(address, reason)
                continue
            is_good = False
            try:
                async with asyncio.timeout(self._timeout_s):
                    value = await connection.ask(call)
                is_good = True
            except (OSError, EOFError, AnelError) as reason:
                is_good = not isinstance(reason, OSError | EOFError | RemoteProtocolError)
                asked.failed_after_sending(address, call, reason)
            else:
                return value
            finally:
                self._give_back(connection, is_good=is_good)
        raise asked.over()

    async def _connection(self, address: Address) -> "_Connection":
        while True:
            found = next((each for each in self.idle if each.address == address), None)
            if found is None:
                break
            self.idle.remove(found)
            if found.is_open():
                return found
            found.close()
        async with asyncio.timeout(self._timeout_s):
            streams = await asyncio.open_connection(*address, ssl=self._tls)
            connection = _Connection(address, *streams)
            if self._login is not None:
                try:
                    await connection.log_in(self._login)
                except BaseException:
                    connection.close()
                    raise
            return connection

    def _give_back(self, connection: "_Connection", *, is_good: bool) -> None:
        # A cancelled call leaves its reply in flight, so its connection is closed.
        if is_good:
            self.idle.append(connection)
        if not is_good or len(self.idle) > IDLE_MAX:
            (self.idle.pop(0) if is_good else connection).close()


class _Connection:
    """A connection to one node, on which one call is made at a time."""

    def __init__(
        self, address: Address, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self.address = address
        self._reader = reader
        self._writer = writer

    def is_open(self) -> bool:
        """Return whether the node has not closed the connection."""
        return not (self._reader.at_eof() or self._writer.is_closing())

    async def log_in(self, login: Login) -> None:
        """Authenticate the connection.

        Raises:
            LoginFailed: The node rejects the login.
        """
        self._writer.write(login.request())
        line = await self._reader.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("the node closed the connection")
        calls.check_ok(line)

    async def ask(self, call: Call) -> bytes | None:
        """Send a call and return its value."""
        self._writer.write(call.request)
        await self._writer.drain()
        line = await self._reader.readline()
        if not line.endswith(b"\n"):  # Closed before the reply's first line was complete.
            raise EOFError("the node closed the connection")
        size = calls.size_of(line)
        if size is None:
            return None
        return calls.value_of(await self._reader.readexactly(size + 2))

    def close(self) -> None:
        self._writer.close()

    async def ended(self) -> None:
        with suppress(OSError):  # The node may have reset the connection.
            await self._writer.wait_closed()
