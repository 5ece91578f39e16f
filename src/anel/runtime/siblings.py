"""Lets process 0 of a machine query the others, over a Unix socket in each one's folder.

This needs neither the ring nor a login, so it also works while a process waits to join.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

from anel.errors import AnelError
from anel.runtime.identity import has_left
from anel.runtime.net import local_socket
from anel.runtime.process_settings import process_folder

SOCKET = "process.sock"
TIMEOUT_S = 4.0  # Metrics may wait 2 s for the backlog; a probe of Kubernetes waits 5 s.


class Siblings:
    """Implements `anel.doors.http.machine.Siblings`.

    Args:
        data: The machine's folder.
        process: The index of this process.
        count: The number of processes on the machine.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, data: Path, process: int, count: int
    ) -> None:
        self.process = process
        self._loop = loop
        self._own = process_folder(data, process)
        others = () if process else range(1, count)
        self._folders = {other: process_folder(data, other) for other in others}
        self._server: local_socket.LocalSocket | None = None
        self._asking: set[asyncio.Task[None]] = set()

    async def serve(self, answer: local_socket.Take) -> None:
        """Answer the questions of process 0 from now on."""
        if self.process:
            self._server = await local_socket.serve(self._loop, self._own / SOCKET, answer)

    def ask(self, question: bytes, done: Callable[[dict[int, bytes]], None]) -> None:
        """Ask the machine's other processes; `done` gets their answers by process index.

        Only process 0 asks. Processes that have left the ring are omitted.
        """
        task = self._loop.create_task(self._ask_all(question, done))
        self._asking.add(task)
        task.add_done_callback(self._asking.discard)

    def close(self) -> None:
        """Stop answering and asking."""
        if self._server is not None:
            self._server.close()
            self._server = None
        for task in self._asking:
            task.cancel()

    async def _ask_all(self, question: bytes, done: Callable[[dict[int, bytes]], None]) -> None:
        asked = (_ask(folder, question) for folder in self._folders.values())
        answers = zip(self._folders, await asyncio.gather(*asked), strict=True)
        done({process: answer for process, answer in answers if answer is not None})


async def _ask(folder: Path, question: bytes) -> bytes | None:
    """Return a process's answer: empty if it gives none, and None if it has left the ring."""
    try:
        return await local_socket.ask_on_loop(folder / SOCKET, question, TIMEOUT_S)
    except OSError:
        try:
            return None if has_left(folder) else b""
        except AnelError:  # Its node.json is unreadable; that process reports it.
            return b""
