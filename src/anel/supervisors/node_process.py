"""Starts, stops and signals the process of one node of `anel up`."""

import contextlib
import os
import signal
import sys
from collections.abc import Mapping

from anel.supervisors.node_shell import WORD
from anel.system.files import duplicate_above

WATCH_FD = 3
ABOVE_STANDARD_FDS = 10
SHELL = "from anel.supervisors.node_shell import main; main()"
# Keep glibc from creating an arena for each of RocksDB's threads, which saves a tenth of a
# node's memory. Buffers up to 4 MiB come from the heap, because a mapped buffer is faulted in
# page by page at each use.
MALLOC = {
    "MALLOC_ARENA_MAX": "1",
    "MALLOC_MMAP_THRESHOLD_": "4194304",
    "MALLOC_TRIM_THRESHOLD_": "8388608",
}
# Variables for settings that differ between nodes or that `anel up` chooses itself.
_OWN_VARIABLES = (
    "ANEL_ADVERTISE",
    "ANEL_AGREEMENT",
    "ANEL_CAPACITY",
    "ANEL_CLUSTER_NAME",
    "ANEL_DATA",
    "ANEL_DATACENTER",
    "ANEL_DURABILITY",
    "ANEL_FAULTS",
    "ANEL_GROUP_LAYOUT",
    "ANEL_HAS_SERVED",
    "ANEL_LOG_TO",
    "ANEL_NODE_ID",
    "ANEL_NUMBER",
    "ANEL_PLACE",
    "ANEL_PROCESSES",
    "ANEL_RACK",
    "ANEL_REDIS_DATABASE_0",
    "ANEL_REDIS_GROUPS",
    "ANEL_REPLACES",
    "ANEL_REPLICATION",
    "ANEL_SEEDS",
    "ANEL_TOKENS",
)
_OWN_PREFIXES = ("ANEL_ADVERTISE_", "ANEL_LISTEN_")
FILES = (
    "ANEL_DECLARE_CQL_FILE",
    "ANEL_DECLARE_FILE",
    "ANEL_ENCRYPTION_KEYS",
    "ANEL_TLS_CA",
    "ANEL_TLS_CERTIFICATE",
    "ANEL_TLS_KEY",
)


class NodeProcess:
    """The process of one node, whether it is running or not.

    The node holds the read end of a pipe, and this object holds the write end. The node stops
    when the pipe closes, so it does not outlive `anel up`, even if `anel up` is killed.
    """

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self._word: int | None = None
        self.pid: int | None = None

    def load(self) -> None:
        """Spawn the process, which imports its modules and waits for the start byte.

        Raises:
            CommandFailed: The process cannot be created.
        """
        try:
            self._spawn()
        except OSError as error:
            self.let_go()
            from anel.errors import CommandFailed  # Imported late to keep startup fast.

            raise CommandFailed(
                f"cannot start a process for {self.folder}: {error.strerror}; check the "
                "process and file limits with `ulimit -a`"
            ) from error

    def _spawn(self) -> None:
        reader, self._word = os.pipe()
        source = _moved_up(reader)
        arguments = [*self._arguments(), "--watch-fd", str(WATCH_FD)]
        try:
            self.pid = os.posix_spawn(
                sys.executable,
                [sys.executable, "-P", "-c", SHELL, *arguments],
                self._variables(),
                file_actions=[
                    (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
                    (os.POSIX_SPAWN_DUP2, source, WATCH_FD),
                ],
                # Use a separate process group. Ctrl-C then reaches only `anel up`, which drains
                # the nodes. If `anel up` dies, the kernel wakes a paused node, so that it can
                # stop too.
                setpgroup=0,
            )
        finally:
            os.close(source)

    def _arguments(self) -> list[str]:
        return ["--config", os.path.join(self.folder, "anel.toml")]  # pathlib costs 10 ms.

    def _variables(self) -> dict[str, str]:
        return variables_for_nodes(os.environ)

    @property
    def waits(self) -> bool:
        """Whether the process has been spawned and its watched pipe is still open."""
        return self.pid is not None and self._word is not None

    def start(self) -> None:
        """Send the start byte, spawning the process first if necessary."""
        if self.pid is None:
            self.load()
        assert self._word is not None
        # If it died while loading, `ended` reports that.
        with contextlib.suppress(BrokenPipeError):
            os.write(self._word, WORD)

    def drain(self) -> None:
        self._signal(signal.SIGTERM)
        self._signal(signal.SIGCONT)  # A paused process cannot handle SIGTERM.

    def kill(self) -> None:
        """Kill the process, as in a power cut, except that the disk cache survives."""
        self._signal(signal.SIGKILL)

    def pause(self) -> None:
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._signal(signal.SIGCONT)

    def ended(self) -> str | None:
        if self.pid is None:
            return None
        pid, status = os.waitpid(self.pid, os.WNOHANG)
        if pid == 0:
            return None
        self.pid = None
        self.let_go()
        code = os.waitstatus_to_exitcode(status)
        if code < 0:
            return f"was killed by {signal.Signals(-code).name}"
        return f"ended with code {code}" if code else "ended"

    def _signal(self, number: signal.Signals) -> None:
        # The child has not been reaped yet, so its pid cannot have been reused.
        if self.pid is not None:
            os.kill(self.pid, number)

    def let_go(self) -> None:
        """Close the watched pipe: a waiting process exits, and a running node stops."""
        if self._word is not None:
            os.close(self._word)
            self._word = None


def is_ignored(variable: str) -> bool:
    """Return whether an environment variable names a setting that `anel up` chooses itself."""
    return variable in _OWN_VARIABLES or variable.startswith(_OWN_PREFIXES)


def variables_for_nodes(variables: Mapping[str, str]) -> dict[str, str]:
    """Leave out the variables that `anel up` ignores, and make the paths of files absolute.

    The malloc settings are added, unless the user has set them.
    """
    kept = {
        name: os.path.abspath(value) if name in FILES and value else value
        for name, value in variables.items()
        if not is_ignored(name)
        and name != "ANEL_RESP_ATOMIC_PIPELINES"  # A node would refuse it.
    }
    return {**MALLOC, **kept}


def _moved_up(fd: int) -> int:
    """Move a descriptor above those that the child gets, so that none is overwritten."""
    moved = duplicate_above(fd, ABOVE_STANDARD_FDS)
    os.close(fd)
    return moved
