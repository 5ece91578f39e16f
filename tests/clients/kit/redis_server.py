"""A redis-server of our own on a free loopback port, as the reference the door is held against.

python -m tests.clients.kit.redis_server    record tests/vectors/resp/conversations.txt again
"""

import shutil
import socket
import subprocess
import tempfile
import time
from functools import cache
from pathlib import Path
from typing import Self

from anel.testing.free_ports import HOST, FreePorts
from tests.vectors import conversations

REDIS_VERSION = "7.2.11"  # Valkey is the reference for what later versions have added.
START_SECONDS_MAX = 60.0  # Far above what is needed: machines that test are slow and shared.
_END = conversations.array([b"ECHO", b"-end-"])
_END_ANSWER = b"$5\r\n-end-\r\n"
_INSTALLED = Path(__file__).parents[3] / ".venv" / "bin"
MISSING = (
    f"redis-server {REDIS_VERSION} is not installed: put it on the PATH, or install micromamba "
    "and run `sh tools/install_programs.sh .venv redis-server`"
)


@cache
def find_program() -> str | None:
    """Return the path of a redis-server of `REDIS_VERSION`, if there is one."""
    for path in (shutil.which("redis-server", path=_INSTALLED), shutil.which("redis-server")):
        if path and f" v={REDIS_VERSION} ".encode() in subprocess.check_output(
            [path, "--version"]
        ):
            return path
    return None


class RedisServer:
    """One redis-server process, without persistence, stopped at the end of the block."""

    def __init__(self, *options: str) -> None:
        self._options = options

    def _program(self) -> str:
        if (program := find_program()) is None:
            raise FileNotFoundError(MISSING)
        return program

    def __enter__(self) -> Self:
        program = self._program()
        self._ports = FreePorts()
        self.port = self._ports.take()
        self.address = (HOST, self.port)
        self._ports.ready()
        self._folder = tempfile.TemporaryDirectory(prefix="anel-redis-")
        self._process = subprocess.Popen(
            [
                program,
                "--port",
                str(self.port),
                "--bind",
                HOST,
                "--save",
                "",
                "--dir",
                self._folder.name,
                *self._options,
            ],
            stdout=subprocess.DEVNULL,
        )
        deadline = time.monotonic() + START_SECONDS_MAX
        while True:
            try:
                self.connect().close()
            except OSError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.02)
            else:
                return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()  # It does not see SIGTERM within an endless command.
        self._process.wait()
        self._ports.close()
        self._folder.cleanup()

    def connect(self) -> socket.socket:
        """Open a connection."""
        return socket.create_connection((HOST, self.port))

    def ask(self, connection: socket.socket, data: bytes) -> tuple[bytes, bool]:
        """Send bytes; give all that comes back, and whether that was the end."""
        # After a whole command an echo tells that its answer is complete. Bytes that may leave
        # the server waiting are dealt with once it has answered others, being of one thread.
        end = _END_ANSWER if data.startswith(b"*") and data.count(b"*") == 1 else b""
        connection.sendall(data + _END if end else data)
        if not end:
            self._turn_round()
        connection.setblocking(bool(end))
        answer = b""
        try:
            while chunk := connection.recv(65_536):
                answer += chunk
                if end and answer.endswith(end):
                    return answer.removesuffix(end), False
        except BlockingIOError:
            connection.setblocking(True)
            return answer, False
        except ConnectionResetError:  # It closed before it had read everything.
            pass
        return answer, True

    def _turn_round(self) -> None:
        """Wait until its loop has gone round: reading, writing, closing."""
        with self.connect() as other:
            for _ in range(3):
                other.sendall(b"PING\r\n")
                assert other.recv(100) == b"+PONG\r\n"

    def converse(self, conversation: conversations.Conversation) -> conversations.Conversation:
        """Have a whole conversation with the emptied server."""
        with self.connect() as cleaner:
            self.ask(cleaner, conversations.array([b"FLUSHALL"]))
        with self.connect() as connection:
            turns = conversations.converse(
                conversation, lambda data: self.ask(connection, data)
            )
            return conversation._replace(turns=list(turns))


class ValkeyServer(RedisServer):
    """The same for Valkey 9, which has expiring hash fields."""

    def _program(self) -> str:
        name = "valkey-server"
        if not (program := shutil.which(name, path=_INSTALLED) or shutil.which(name)):
            raise FileNotFoundError(f"run `sh tools/install_programs.sh .venv {name}`")
        return program


def main() -> None:
    """Record every conversation again."""
    with RedisServer() as server:
        conversations.rewrite([server.converse(each) for each in conversations.load()])


if __name__ == "__main__":
    main()
