"""Starts child processes, hands them sockets and pipes, and signals them with their children."""

import contextlib
import os
import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from typing import Any

from anel.system import processes

if sys.platform == "win32":
    import _winapi
    import msvcrt

    from anel.system.windows_job import CREATE_SUSPENDED, Job

PIPE_BYTES = 1 << 16
# What a child's environment must keep of its parent's: Windows opens no socket without the root.
ESSENTIAL_VARIABLES = (
    ("PATH", "SYSTEMROOT", "USERPROFILE", "TEMP", "TMP")
    if sys.platform == "win32"
    else ("PATH", "HOME", "LANG", "LD_LIBRARY_PATH", "TMPDIR")
)
# How the names begin that say where Python finds its packages and libraries, and how it allocates.
_PYTHON_VARIABLES = ("PYTHON", "APPDATA", "DYLD_", "MALLOC_")
# Ctrl-C and systemd send these to all of a node's processes; only the node itself reacts.
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


def shell_command(line: str) -> list[str]:
    """Return the arguments that run a line of a POSIX shell. Windows has none, and only splits it.

    Raises:
        ValueError: On Windows, a quote is not closed.
    """
    return shlex.split(line) if sys.platform == "win32" else ["sh", "-c", line]


def start_helper(
    command: Sequence[str], link: socket.socket, errors: int
) -> subprocess.Popen[bytes]:
    """Start a Python that is not stopped together with this one, and gets none of its secrets.

    It inherits only `link`, the pipe for its `errors`, and the variables that Python needs. It
    must call `ignore_stop_signals`, and exit when the link closes.
    """
    options: dict[str, Any] = {
        "stdin": subprocess.DEVNULL,
        "stdout": subprocess.DEVNULL,
        "stderr": errors,
        "env": {
            name: text
            for name, text in os.environ.items()
            if name in ESSENTIAL_VARIABLES or name.startswith(_PYTHON_VARIABLES)
        },
    }
    if sys.platform == "win32":
        return subprocess.Popen(
            command,
            creationflags=subprocess.CREATE_NEW_PROCESS_GROUP,
            startupinfo=_inheriting(link),
            **options,
        )
    # The child inherits the mask, which covers the time until it ignores these signals.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)
    try:
        return subprocess.Popen(command, pass_fds=[link.fileno()], **options)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


@contextlib.contextmanager
def detached(command: Sequence[str]) -> Iterator[None]:
    """Run a process that Ctrl-C spares. Its input ends with the block, or with this process."""
    if sys.platform == "win32":
        flags = subprocess.CREATE_NEW_PROCESS_GROUP
        child = subprocess.Popen(command, stdin=subprocess.PIPE, creationflags=flags)
    else:
        child = subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True)
    try:
        yield
    finally:
        # After Ctrl-C, `with` waits only 0.25 s, and the child may need longer even to start.
        child.communicate()


def ignore_stop_signals() -> None:
    for number in _STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)


if sys.platform == "win32":

    class ProcessGroup(subprocess.Popen[bytes]):
        """A job object, which also ends with this process and so needs no lifeline."""

        def __init__(
            self,
            command: Sequence[str],
            *,
            link: socket.socket | None = None,
            lifeline: int | None = None,
            **options: Any,
        ) -> None:
            super().__init__(
                command,
                # Suspended, so that it starts no child before it belongs to the job.
                creationflags=subprocess.CREATE_NEW_PROCESS_GROUP | CREATE_SUSPENDED,
                startupinfo=None if link is None else _inheriting(link),
                **options,
            )
            try:
                self._job = Job(self.pid)
            except OSError:
                self.kill()
                self.wait()
                raise
            self.kill_all = self.terminate_all = self._job.close  # Windows has no SIGTERM.
            self.pause_all, self.resume_all = self._job.suspend, self._job.resume

        def resident_bytes(self) -> int:
            # The python.exe of a virtual environment only starts the real one.
            return max(map(processes.resident_bytes, self._job.pids()), default=0)

    def _inheriting(link: socket.socket) -> subprocess.STARTUPINFO:
        link.set_inheritable(True)
        return subprocess.STARTUPINFO(lpAttributeList={"handle_list": [link.fileno()]})

else:

    class ProcessGroup(subprocess.Popen[bytes]):
        """A process that is signalled together with its children, and not by Ctrl-C.

        Args:
            link: A socket that it inherits under the same number.
            lifeline: The reading end of a pipe, inherited likewise, for `in_child.confine`.
            options: Further arguments of `Popen`.
        """

        def __init__(
            self,
            command: Sequence[str],
            *,
            link: socket.socket | None = None,
            lifeline: int | None = None,
            **options: Any,
        ) -> None:
            inherited = [] if link is None else [link.fileno()]
            inherited += [] if lifeline is None else [lifeline]
            super().__init__(command, pass_fds=inherited, start_new_session=True, **options)

        def kill_all(self) -> None:
            self._signal_all(signal.SIGKILL)

        def terminate_all(self) -> None:
            self._signal_all(signal.SIGTERM)
            self.resume_all()  # A paused process cannot handle SIGTERM.

        def pause_all(self) -> None:
            self._signal_all(signal.SIGSTOP)

        def resume_all(self) -> None:
            self._signal_all(signal.SIGCONT)

        def resident_bytes(self) -> int:
            """Return the first process's resident memory, or 0 if it is unknown."""
            return processes.resident_bytes(self.pid)

        def _signal_all(self, number: signal.Signals) -> None:
            # macOS denies the permission if only zombies are left.
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self.pid, number)


def output_pipe() -> tuple[int, int]:
    """Create a pipe of `PIPE_BYTES`; return the end for `read_pipe` and the writing end."""
    if sys.platform == "win32":
        reading, writing = _winapi.CreatePipe(None, PIPE_BYTES)
        flags = os.O_NOINHERIT
        return msvcrt.open_osfhandle(reading, flags), msvcrt.open_osfhandle(writing, flags)
    ends = os.pipe()
    os.set_blocking(ends[0], False)
    return ends


def read_pipe(pipe: int) -> bytes | None:
    """Return what an `output_pipe` holds: None if it is empty, and b"" at its end."""
    try:
        if sys.platform == "win32" and not _winapi.PeekNamedPipe(msvcrt.get_osfhandle(pipe))[0]:
            return None
        return os.read(pipe, PIPE_BYTES)
    except BlockingIOError:
        return None
    except BrokenPipeError:
        return b""
