"""`Client`: the blocking DHT API. Each call reuses an idle connection or opens one."""

import socket
import threading
from typing import TYPE_CHECKING, Self

from anel.client import calls
from anel.client.calls import Bytes, Call, Login
from anel.client.contacts import Contacts
from anel.client.tls import Tls, context_of
from anel.env import Address
from anel.errors import AnelError, NotSupported, RemoteProtocolError, Timeout
from anel.system.sockets import is_readable

if TYPE_CHECKING:  # HTTP and TLS are imported only when they are used.
    from ssl import SSLContext

    from anel.client.bucket import Bucket, HttpResponse, Request

TIMEOUT_MS_DEFAULT = 10_000  # Longer than the ring's timeouts, so that its error arrives first.
IDLE_MAX = 8


class Client:
    """A client that uses a ring as a key-value store. Threads may share it.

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
        self._http_doors: dict[Address, Address] = {}
        self._lock = threading.Lock()

    def put(self, key: Bytes, value: Bytes) -> bytes | None:
        """Store a value if the key is absent. Return the existing value, or None if stored.

        Raises:
            OutcomeUnknown: The write may have taken effect, or may still do so.
            AnelError: The write had no effect.
        """
        return self._do(calls.put(key, value))

    def update(self, key: Bytes, value: Bytes) -> bytes | None:
        """Replace an existing key's value. Return the old value, or None if the key is absent.

        Raises:
            OutcomeUnknown: The write may have taken effect, or may still do so.
            AnelError: The write had no effect.
        """
        return self._do(calls.update(key, value))

    def get(self, key: Bytes) -> bytes | None:
        """Return the key's value, or None if the key is absent.

        Raises:
            AnelError: The key could not be read.
        """
        return self._do(calls.get(key))

    def delete(self, key: Bytes) -> bytes | None:
        """Remove a key. Return its value, or None if the key was absent.

        Raises:
            OutcomeUnknown: The delete may have taken effect, or may still do so.
            AnelError: The delete had no effect.
        """
        return self._do(calls.delete(key))

    def bucket(self, name: str) -> "Bucket":
        """Return a bucket, whose keys accept every write and keep conflicting values."""
        from anel.client.bucket import Bucket

        return Bucket(name, self._ask_http)

    def close(self) -> None:
        """Close the connections; a later call opens new ones."""
        with self._lock:
            idle, self.idle = self.idle, []
        for connection in idle:
            connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _do(self, call: Call) -> bytes | None:
        with self._lock:
            asked = self._contacts.round()
        for address in asked.addresses:
            try:
                connection = self._connection(address)
            except OSError as reason:
                asked.failed(address, reason)
                continue
            try:
                value = connection.ask(call)
            except (OSError, EOFError, RemoteProtocolError) as reason:
                connection.close()
                asked.failed_after_sending(address, call, reason)
            except AnelError as reason:
                self._keep(connection)
                asked.failed_after_sending(address, call, reason)
            else:
                self._keep(connection)
                return value
        raise asked.over()

    def _ask_http(self, request: "Request") -> "HttpResponse":
        """Send a request to one node after another. Repeating a bucket request is harmless."""
        from anel.client.bucket import UnansweredError, ask_at

        if self._login is not None:
            request = request._replace(headers=request.headers | self._login.header())
        unanswered: UnansweredError | None = None
        with self._lock:
            asked = self._contacts.round()
        for address in asked.addresses:
            try:
                door = self._http_door(address)
                return ask_at(door, request, self._timeout_s, self._tls)
            except (OSError, EOFError, *calls.NOTHING_DONE) as reason:
                # The node may have restarted on another port.
                self._http_doors.pop(address, None)
                asked.failed(address, reason)
                if isinstance(reason, UnansweredError) and request.method != "GET":
                    unanswered = reason
            except Timeout as reason:
                asked.failed(address, reason)
                if request.method != "GET":
                    raise
        if unanswered is not None:
            raise calls.unknown_outcome(
                f"a node received the write but did not answer ({unanswered}): read before "
                "retrying"
            ) from unanswered
        raise asked.over()

    def _http_door(self, address: Address) -> Address:
        """Return the address of the HTTP door on the node whose Redis door is at `address`."""
        known = self._http_doors.get(address)
        if known is None:
            connection = self._connection(address)
            try:
                known = calls.http_door_of(connection.ask(calls.doors()))
            finally:
                connection.close()
            if known is None:
                raise NotSupported(f"the node at {address[0]}:{address[1]} has no buckets")
            self._http_doors[address] = known
        return known

    def _connection(self, address: Address) -> "_Connection":
        while True:
            with self._lock:
                found = next((each for each in self.idle if each.address == address), None)
                if found is None:
                    break
                self.idle.remove(found)
            if found.is_open():
                return found
            found.close()
        connection = _Connection(address, self._timeout_s, self._tls)
        if self._login is not None:
            try:
                connection.log_in(self._login)
            except BaseException:
                connection.close()
                raise
        return connection

    def _keep(self, connection: "_Connection") -> None:
        with self._lock:
            self.idle.append(connection)
            surplus = self.idle.pop(0) if len(self.idle) > IDLE_MAX else None
        if surplus is not None:
            surplus.close()


class _Connection:
    """A connection to one node, on which one call is made at a time."""

    def __init__(
        self, address: Address, timeout_s: float, tls: "SSLContext | None" = None
    ) -> None:
        self.address = address
        self._socket = socket.create_connection(address, timeout_s)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self._socket = tls.wrap_socket(self._socket, server_hostname=address[0])
        self._answers = self._socket.makefile("rb")

    def is_open(self) -> bool:
        """Return whether the connection is usable: no data or end of file has arrived."""
        return not is_readable(self._socket)

    def log_in(self, login: Login) -> None:
        """Authenticate the connection.

        Raises:
            LoginFailed: The node rejects the login.
        """
        self._socket.sendall(login.request())
        line = self._answers.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("the node closed the connection")
        calls.check_ok(line)

    def ask(self, call: Call) -> bytes | None:
        """Send a call and return its value."""
        self._socket.sendall(call.request)
        line = self._answers.readline()
        if not line.endswith(b"\n"):  # Closed before the reply's first line was complete.
            raise EOFError("the node closed the connection")
        if not call.has_value:
            calls.check_ok(line)
            return None
        size = calls.size_of(line)
        if size is None:
            return None
        body = self._answers.read(size + 2)
        if len(body) < size + 2:
            raise EOFError("the node closed the connection")
        return calls.value_of(body)

    def close(self) -> None:
        self._answers.close()
        self._socket.close()
