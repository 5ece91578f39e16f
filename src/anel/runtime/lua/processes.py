"""A pool of processes that run Lua scripts. They start on demand and end with the node."""

import asyncio
import logging
import socket
import sys
import time
from collections import deque
from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

from anel.doors.resp.client import REDIS_VERSION
from anel.doors.resp.scripts.runs import Script
from anel.errors import AnelError, InternalError, InvalidRequest, Overloaded
from anel.limits import RESP_SCRIPT_BYTES_MAX, RESP_SCRIPTS_WAITING_MAX, SLICE_NS_MAX
from anel.runtime.lua.frames import CALL, DEFERRED, LOG, SIZE, TEXT, Job, framed
from anel.system.alarms import OUT_OF_CPU, OUT_OF_TIME
from anel.system.children import start_helper

_PROCESSES = 2  # With two, one slow script does not block the scripts of other partitions.
_READ_BYTES = 1 << 16
_LEVELS = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)

log = logging.getLogger("anel.script")


class _Task(NamedTuple):
    job: Job
    text: bytes
    call: Callable[[list[bytes]], bytes]
    done: Callable[[bytes | AnelError], None]


class _Process:
    """One Lua process. Its exit is detected when its socket closes."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, idle: Callable[["_Process"], None]
    ) -> None:
        self._loop = loop
        self._idle = idle
        self._task: _Task | None = None
        self._failure = b""  # The script's reply, once a deferred command has failed.
        # Whether the script has been told to abort for that failure. A further call ends its process.
        self._was_told = False
        self._deadline_s = 0.0
        self._buffer = memoryview(bytearray(_READ_BYTES))
        self._input = bytearray()
        self._output = bytearray()
        self.is_over = False
        self._link, theirs = socket.socketpair()
        try:
            self._popen = start_helper(
                [sys.executable, "-P", "-m", "anel.runtime.lua.child", str(theirs.fileno())],
                theirs,
            )
        except OSError:
            self._link.close()
            raise
        finally:
            theirs.close()
        self._link.setblocking(False)
        loop.add_reader(self._link, self._readable)

    def run(self, task: _Task) -> None:
        self._task, self._failure, self._was_told = task, b"", False
        self._deadline_s = time.monotonic() + task.job.seconds_in_all
        self._send(msgspec.msgpack.encode(task.job))

    def _send(self, message: bytes) -> None:
        is_waiting = bool(self._output)
        self._output += framed(message)
        if not (is_waiting or self._flush()):
            self._loop.add_writer(self._link, self._writable)

    def _writable(self) -> None:
        if self._flush():
            self._loop.remove_writer(self._link)

    def _flush(self) -> bool:
        """Write what the socket takes, and return whether that was all."""
        try:
            while self._output:
                del self._output[: self._link.send(self._output)]
        except BlockingIOError:
            return False
        except OSError:
            self._output.clear()  # The reader sees the error too.
        return True

    def _readable(self) -> None:
        try:
            count = self._link.recv_into(self._buffer)
        except BlockingIOError:
            return
        except OSError:
            count = 0
        if not count:
            self._ended()
            return
        self._input += self._buffer[:count]
        self._take_input()

    def _take_input(self) -> None:
        """Take the messages that have arrived, in slices, since deferred commands come together."""
        until_ns = time.monotonic_ns() + SLICE_NS_MAX
        while len(self._input) >= SIZE.size and not self.is_over:
            if time.monotonic_ns() > until_ns:
                self._loop.call_soon(self._resume)
                return
            end = SIZE.size + SIZE.unpack_from(self._input)[0]
            if len(self._input) < end:
                return
            message = msgspec.msgpack.decode(self._input[SIZE.size : end])
            del self._input[:end]
            self._take(message)

    def _resume(self) -> None:
        # The process stops its own timer before it sends its last commands.
        if self._task is not None and time.monotonic() > self._deadline_s:
            self._ended(OUT_OF_TIME)
        else:
            self._take_input()

    def _take(self, message: list[Any]) -> None:
        task = self._task
        assert task is not None
        match message:
            case [kind, words] if kind == CALL and not self._failure:
                self._send(task.call(words))
            case [kind, _] if kind == CALL and self._was_told:
                self._ended()
            case [kind, _] if kind == CALL:
                self._was_told = True
                self._send(b"")
            case [kind, words, place] if kind == DEFERRED:
                if not self._failure and (reply := task.call(words)).startswith(b"-"):
                    self._failure = reply[:-2].partition(b"\0")[0] + place + b"\r\n"
            case [kind, int(level), bytes(text)] if kind == LOG:
                if not self._failure:
                    log.log(_LEVELS[level], "%s", text.decode("utf-8", "backslashreplace"))
            case [kind] if kind == TEXT:
                self._send(task.text)
            case [_, bytes(reply)]:
                self._task = None
                self._idle(self)
                task.done(self._failure or reply)
            case _:
                raise AssertionError("unexpected message from a script's process")

    def _ended(self, status: int | None = None) -> None:
        """End the process and its script; by default, its exit status tells why."""
        task, self._task = self._task, None
        self.close()
        self._idle(self)
        status = status or self._popen.returncode
        if task is not None and self._failure:
            task.done(self._failure)
        elif task is not None and status in (OUT_OF_CPU, OUT_OF_TIME):
            job = task.job
            seconds = job.seconds if status == OUT_OF_CPU else job.seconds_in_all
            task.done(
                InvalidRequest(
                    f"the script took longer than {seconds:g} s, and has changed nothing"
                )
            )
        elif task is not None:
            log.error("the process that ran a script has ended status=%s", status)
            task.done(InternalError("the script's interpreter has ended; see the node's log"))

    def close(self) -> None:
        if not self.is_over:
            self.is_over = True
            self._loop.remove_reader(self._link)
            self._loop.remove_writer(self._link)
            self._link.close()
            self._popen.kill()
            self._popen.wait()


class LuaProcesses:
    """Implements `anel.doors.resp.scripts.runner.Interpreters` with a pool of processes.

    Args:
        seconds_max: Returns a script's CPU time limit. Other commands on its partition wait
            while it runs.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, seconds_max: Callable[[], float]
    ) -> None:
        self._loop = loop
        self._seconds_max = seconds_max
        self._idle: list[_Process] = []
        self._all: list[_Process] = []
        self._waiting: deque[_Task] = deque()

    def run(
        self,
        script: Script,
        null: bytes,
        call: Callable[[list[bytes]], bytes],
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        if len(self._waiting) >= RESP_SCRIPTS_WAITING_MAX:
            done(Overloaded("too many scripts are waiting on this node"))
            return
        assert script.text is not None
        job = Job(
            script.digest,
            script.keys,
            script.arguments,
            null,
            REDIS_VERSION.encode(),
            self._seconds_max(),
            RESP_SCRIPT_BYTES_MAX,
            script.only_compiles,
            script.function,
        )
        self._waiting.append(_Task(job, script.text, call, done))
        self._go()

    def _go(self) -> None:
        while self._waiting:
            if not self._idle:
                if len(self._all) >= _PROCESSES:
                    return
                try:
                    process = _Process(self._loop, self._take_back)
                except OSError as error:
                    refusal = Overloaded(
                        f"cannot start a process for the script: {error.strerror}"
                    )
                    self._waiting.popleft().done(refusal)
                    continue
                self._all.append(process)
                self._idle.append(process)
            self._idle.pop().run(self._waiting.popleft())

    def _take_back(self, process: _Process) -> None:
        if process.is_over:
            self._all.remove(process)
            if process in self._idle:
                self._idle.remove(process)
        else:
            self._idle.append(process)
        if self._waiting:
            self._loop.call_soon(self._go)

    def close(self) -> None:
        """End all processes without calling the callbacks of their scripts."""
        self._waiting.clear()
        for process in self._all:
            process.close()
        self._all.clear()
