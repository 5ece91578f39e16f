"""A pool of processes that run Lua scripts. They start on demand and end with the node.

The commands that a script calls run on a stack of their own (a greenlet), so that a large one can
pause and let the event loop turn.
"""

import asyncio
import logging
import socket
import sys
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import msgspec
from greenlet import getcurrent, greenlet

from anel.coordinator.fault import fault
from anel.doors.resp.scripts.runs import KilledError, Script
from anel.errors import AnelError, InternalError, InvalidRequest, Overloaded
from anel.limits import (
    RESP_SCRIPT_BYTES_MAX,
    RESP_SCRIPT_SLOW_MS,
    RESP_SCRIPTS_WAITING_MAX,
    SLICE_NS_MAX,
)
from anel.runtime.lua.frames import CALL, DEFERRED, LOG, SIZE, STUCK_S, TEXT, Job, framed
from anel.system.alarms import OUT_OF_CPU, OUT_OF_TIME
from anel.system.children import start_helper

_PROCESSES = 2  # With two, one slow script does not block the scripts of other partitions.
_PROCESSES_MAX = 4  # While some are slow. Each script may take much of the node's memory.
_SLOW_S = RESP_SCRIPT_SLOW_MS / 1000
_READ_BYTES = 1 << 16
_LEVELS = (logging.DEBUG, logging.DEBUG, logging.INFO, logging.WARNING)

log = logging.getLogger("anel.script")


class _Task(NamedTuple):
    job: Job
    text: bytes
    call: Callable[[list[bytes]], bytes]
    done: Callable[[bytes | AnelError], None]


class _Stack(greenlet):  # type: ignore[misc]
    """Runs one command after another. Switching to it yields a reply, or None after a pause."""

    until_ns = 0  # The end of the present slice.

    def run(self, command: Callable[[], bytes]) -> None:
        assert self.parent is not None
        while True:
            result: bytes | AnelError
            try:
                result = command()
            except Exception as error:  # noqa: BLE001 - It ends this script, and no other.
                result = fault(error)
            del command  # It refers to all that its script has read.
            command = self.parent.switch(result)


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
        self._began_s = 0.0
        self._stack = _Stack()
        self._is_paused = False  # The input waits for a later turn of the loop.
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

    @property
    def is_slow(self) -> bool:
        """Whether it has been running its script for long."""
        return self._task is not None and time.monotonic() - self._began_s >= _SLOW_S

    def kill(self, *, is_function: bool) -> bool:
        """End a slow script or a slow function, and return whether there was one."""
        task = self._task
        if task is None or not self.is_slow or (task.job.function is not None) != is_function:
            return False
        self._ended(KilledError())
        return True

    def run(self, task: _Task) -> None:
        self._task, self._failure, self._was_told = task, b"", False
        self._began_s = time.monotonic()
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
        if not self._is_paused:
            self._stack.until_ns = time.monotonic_ns() + SLICE_NS_MAX
            self._take_input()

    def _take_input(self) -> None:
        """Take the messages that have arrived, in slices, since deferred commands come together."""
        while len(self._input) >= SIZE.size and not (self.is_over or self._is_paused):
            if time.monotonic_ns() > self._stack.until_ns:
                self._pause()
                return
            end = SIZE.size + SIZE.unpack_from(self._input)[0]
            if len(self._input) < end:
                return
            message = msgspec.msgpack.decode(self._input[SIZE.size : end])
            del self._input[:end]
            self._take(message)

    def _pause(self, then: Callable[[], None] | None = None) -> None:
        self._is_paused = True
        self._loop.call_soon(self._resume, then)

    def _resume(self, then: Callable[[], None] | None) -> None:
        if self.is_over:
            return
        self._is_paused = False
        self._stack.until_ns = time.monotonic_ns() + SLICE_NS_MAX
        if then is not None:
            then()
        self._take_input()

    def _execute(self, place: bytes | None, command: Callable[[], bytes] | None = None) -> None:
        """Begin a command, or go on with the one that has paused. A deferred one has a `place`."""
        result = self._stack.switch(command)
        if result is None:
            self._pause(partial(self._execute, place))
        elif isinstance(result, AnelError):
            self._ended(result)
        elif place is None:
            self._send(result)
        elif result.startswith(b"-"):
            self._failure = result[:-2].partition(b"\0")[0] + place + b"\r\n"

    def _take(self, message: list[Any]) -> None:
        task = self._task
        assert task is not None
        match message:
            case [kind, words] if kind == CALL and not self._failure:
                self._execute(None, partial(task.call, words))
            case [kind, _] if kind == CALL and self._was_told:
                self._ended()
            case [kind, _] if kind == CALL:
                self._was_told = True
                self._send(b"")
            case [kind, words, place] if kind == DEFERRED:
                if not self._failure:
                    self._execute(place, partial(task.call, words))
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

    def _ended(self, reason: AnelError | None = None) -> None:
        """End the process and its script; without a `reason`, its exit status tells why."""
        task, self._task = self._task, None
        self.close()
        self._idle(self)
        status = self._popen.returncode
        if task is not None and (outcome := self._failure or reason):
            task.done(outcome)
        elif task is not None and status in (OUT_OF_CPU, OUT_OF_TIME):
            seconds = task.job.seconds + (STUCK_S if status == OUT_OF_TIME else 0)
            task.done(
                InvalidRequest(
                    f"the script took longer than {seconds:g} s without calling a command, and "
                    "has changed nothing"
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
            self._stack.throw()


class LuaProcesses:
    """Implements `anel.doors.resp.scripts.runner.Interpreters` with a pool of processes.

    Args:
        seconds_max: Returns the CPU time that a script may use from one call to the next.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, seconds_max: Callable[[], float]
    ) -> None:
        self._loop = loop
        self._seconds_max = seconds_max
        self._idle: list[_Process] = []
        self._all: list[_Process] = []
        self._waiting: deque[_Task] = deque()
        self._timer: asyncio.TimerHandle | None = None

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
            script.redis_version.encode(),
            self._seconds_max(),
            RESP_SCRIPT_BYTES_MAX,
            script.only_compiles,
            script.function,
        )
        self._waiting.append(_Task(job, script.text, call, done))
        self._go()

    def pause(self) -> None:
        stack = getcurrent()
        if isinstance(stack, _Stack) and time.monotonic_ns() > stack.until_ns:
            assert stack.parent is not None
            stack.parent.switch(None)

    def kill(self, *, is_function: bool) -> int:
        return sum(process.kill(is_function=is_function) for process in list(self._all))

    def _may_grow(self) -> bool:
        """Return whether another process may start. If not, ask again once some may be slow."""
        count = len(self._all)
        if count < _PROCESSES or (
            count < _PROCESSES_MAX and all(process.is_slow for process in self._all)
        ):
            return True
        if self._timer is None and count < _PROCESSES_MAX:
            self._timer = self._loop.call_later(_SLOW_S / 4, self._on_timer)
        return False

    def _on_timer(self) -> None:
        self._timer = None
        self._go()

    def _go(self) -> None:
        while self._waiting:
            if not self._idle:
                if not self._may_grow():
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
        if len(self._idle) >= _PROCESSES:
            process.close()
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
        if self._timer is not None:
            self._timer.cancel()
        for process in self._all:
            process.close()
        self._all.clear()
