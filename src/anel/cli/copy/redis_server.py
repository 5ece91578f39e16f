"""A connection to one Redis server of a copy. It never runs a command twice."""

import time
from collections.abc import Iterator, Sequence
from typing import Any, TypeAlias

import redis
from redis.exceptions import OutOfMemoryError, ReadOnlyError, ResponseError

from anel.cli.copy.endpoint import CONNECT_TIMEOUT_S, REPLY_TIMEOUT_S, Endpoint
from anel.cli.copy.report import interruption
from anel.cli.failures import CommandFailed

Command: TypeAlias = tuple[bytes, ...]

_USUAL_DATABASES = 16
_SCAN_COUNT = b"1000"  # Enough keys to share the round trips and the fsyncs of a batch.
# These errors are about the server, so the next key would fare no better.
_SERVER_ERRORS = ("UNKNOWN ", "NOREPLICAS ", "BUSY ", "MISCONF ")


def fields_of(reply: list[Any]) -> dict[bytes, Any]:
    return dict(zip(reply[::2], reply[1::2], strict=True))


def checked(reply: Any) -> Any:
    """Return a reply of a pipeline, or raise it if it is an error."""
    if isinstance(reply, ResponseError):
        raise reply
    return reply


class Server:
    """Returns replies as RESP2 has them; redis-py's parsed forms drop a stream's repeated fields.

    Attributes:
        key_counts: The approximate number of keys in each database that may have some.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        options: dict[str, Any] = {
            "host": endpoint.host,
            "port": endpoint.port or 6379,
            "username": endpoint.user or None,
            "password": endpoint.password or endpoint.secret("PASSWORD"),
            "protocol": 2,
            "socket_connect_timeout": CONNECT_TIMEOUT_S,
            "socket_timeout": REPLY_TIMEOUT_S,
        }
        if endpoint.has_tls:
            options |= {
                "ssl_ca_certs": endpoint.ca,
                "ssl_certfile": endpoint.options.get("cert"),
                "ssl_keyfile": endpoint.options.get("key"),
                "ssl_check_hostname": True,
            }
        connect: Any = redis.SSLConnection if endpoint.has_tls else redis.Connection
        self._connection = connect(**options)
        try:
            self._inspect()
        except BaseException:
            self.close()
            raise

    def _inspect(self) -> None:
        lines = self.call(b"INFO").decode(errors="replace").splitlines()
        info = dict(line.split(":", 1) for line in lines if ":" in line)
        mode = info.get("redis_mode") or info.get("server_mode", "standalone")
        if mode != "standalone":
            raise CommandFailed(
                f"{self.endpoint} runs in {mode} mode, so it does not hold all keys: name a "
                "sentinel's primary, or move a cluster with RedisShake"
            )
        self._prefers_multi = (
            "anel_version" in info and self._exchange([(b"MULTI",), (b"EXEC",)])[1] == []
        )
        if info.get("master_link_status") == "down":
            raise CommandFailed(f"{self.endpoint} is a replica that has lost its primary")
        self.run_id = info.get("run_id")
        # Anel's INFO may be some seconds old, so the usual databases are scanned in any case.
        self.key_counts = dict.fromkeys(range(_USUAL_DATABASES), 0) | {
            int(name[2:]): int(text.partition(",")[0].removeprefix("keys="))
            for name, text in info.items()
            if name.startswith("db") and name[2:].isdecimal()
        }
        self.is_7_or_later = self._knows(b"PEXPIRETIME", b"key")
        self.has_field_expiries = self._knows(
            b"HPEXPIRETIME", b"key", b"FIELDS", b"1", b"field"
        )
        seconds, microseconds = map(int, self.call(b"TIME"))
        self._clock_offset_s = seconds + microseconds / 1e6 - time.monotonic()

    def _knows(self, *command: bytes) -> bool:
        return "unknown command" not in str(self.pipeline([command])[0])

    def close(self) -> None:
        self._connection.disconnect()

    def now_ms(self) -> int:
        """Return the time on the server's clock."""
        return int(1000 * (time.monotonic() + self._clock_offset_s))

    def call(self, *command: bytes) -> Any:
        return checked(self.pipeline([command])[0])

    def pipeline(self, commands: Sequence[Command]) -> list[Any]:
        """Return the reply to each command, or a `ResponseError` if that command was refused."""
        # Anel runs a MULTI as one program, which takes half the CPU or less. Only GET has a
        # faster path. An EXEC that is refused has run nothing.
        gets = sum(command[0] == b"GET" for command in commands)
        if len(commands) > 1 and self._prefers_multi and 2 * gets < len(commands):
            *_, replies = self._exchange([(b"MULTI",), *commands, (b"EXEC",)])
            if isinstance(replies, list):
                return [
                    self._refusal(r) if isinstance(r, ResponseError) else r for r in replies
                ]
        return self._exchange(commands)

    def _exchange(self, commands: Sequence[Command]) -> list[Any]:
        try:
            self._connection.send_packed_command(self._connection.pack_commands(commands))
            return [self._reply() for _ in commands]
        except redis.AuthenticationError as error:
            variable = self.endpoint.variable("PASSWORD")
            raise CommandFailed(f"{self.endpoint} needs a valid {variable}: {error}") from error
        except redis.RedisError as error:
            raise interruption(f"{self.endpoint} failed: {error}") from error

    def _reply(self) -> Any:
        try:
            return self._connection.read_response()
        except ResponseError as error:
            return self._refusal(error)

    def _refusal(self, error: ResponseError) -> ResponseError:
        """Return the error of one command, or raise it if it concerns the whole server."""
        if isinstance(error, OutOfMemoryError | ReadOnlyError) or str(error).startswith(
            _SERVER_ERRORS
        ):
            raise interruption(f"{self.endpoint} failed: {error}") from error
        return ResponseError(f"the {self.endpoint.side} answered: {error}")

    def select(self, database: int) -> bool:
        """Switch to a database, and return whether the server has it."""
        try:
            self.call(b"SELECT", b"%d" % database)
        except ResponseError as error:
            if "out of range" in str(error):
                return False
            raise
        return True

    def scan(self) -> Iterator[list[bytes]]:
        """Yield the names of the selected database's keys, in batches."""
        cursor = None
        while cursor != b"0":
            cursor, names = self.call(b"SCAN", cursor or b"0", b"COUNT", _SCAN_COUNT)
            if names:
                yield list(dict.fromkeys(names))

    def absent(self, names: list[bytes], *, on_error: bool) -> list[bytes]:
        """Return the names that no key has; `on_error` says whether a refused name is one."""
        (count,) = self.pipeline([(b"EXISTS", *names)])
        if count in (0, len(names)):
            return [] if count else names
        replies = self.pipeline([(b"EXISTS", name) for name in names])
        return [
            name
            for name, reply in zip(names, replies, strict=True)
            if reply == 0 or (on_error and reply != 1)
        ]

    def evicts(self) -> bool:
        """Return whether the selected database evicts keys when it is full."""
        lines = self.call(b"INFO", b"memory").splitlines()
        return b"maxmemory:0" not in lines and b"maxmemory_policy:noeviction" not in lines

    def libraries(self) -> dict[bytes, bytes]:
        """Return the code of each library of functions."""
        listed = self.call(b"FUNCTION", b"LIST", b"WITHCODE") if self.is_7_or_later else []
        return {each[b"library_name"]: each[b"library_code"] for each in map(fields_of, listed)}
