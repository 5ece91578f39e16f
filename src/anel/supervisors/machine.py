"""The loop of `anel node --processes N`: starts and restarts a machine's processes.

The supervisor takes the role of systemd for its processes: they report to it as sd_notify(3)
describes, and one that stops reporting is killed. It reports to systemd on behalf of all.

A process listens on the shared ports only while it serves, but one that hangs keeps its share of
new connections until it is killed. The supervisor first binds each port exclusively, so that two
rings cannot share it by mistake. Only process 0 may found a ring.

Source: docs/design/processes.md#several-processes-on-a-machine.
"""

import logging
import os
import socket
import struct
import time
from pathlib import Path
from selectors import EVENT_READ

from anel.config import NodeConfig
from anel.errors import EXIT_FAILED, EXIT_WELL, AnelError
from anel.runtime.identity import has_left
from anel.runtime.log_file import tell
from anel.runtime.process_settings import process_folder
from anel.runtime.service_manager import BEAT_S, OPENING, READY, ServiceManager
from anel.supervisors.member import IN_ORDER, SERVING, STARTING, STOPPED, Member
from anel.supervisors.node_process import MALLOC, NodeProcess
from anel.supervisors.supervision import Supervision
from anel.system.paths import exists

RESTART_SECONDS_MIN = 1.0  # Doubled for each start in a row that does not become ready,
RESTART_SECONDS_MAX = 30.0  # up to this.
# As WatchdogSec in the unit. Beats are not counted while the machine sleeps.
SILENT_BEATS_MAX = 120
_CREDENTIALS = struct.Struct("iII")  # struct ucred, unix(7).
_REPORT_BYTES_MAX = 4096

log = logging.getLogger("anel.supervisor")


class _Child(NodeProcess):
    """The operating system's process for one of a machine's nodes."""

    def __init__(self, folder: Path, arguments: list[str], notify_socket: str) -> None:
        super().__init__(str(folder))
        self._own_arguments = arguments
        self._notify_socket = notify_socket

    def _arguments(self) -> list[str]:
        return self._own_arguments

    def _variables(self) -> dict[str, str]:
        return {**MALLOC, **os.environ, "NOTIFY_SOCKET": self._notify_socket}


class Process(Member):
    """One of a machine's processes, through all its restarts.

    Attributes:
        is_old: Whether its folder held a node before the supervisor started.
        waits_for: What it last reported to be waiting for; empty if it is ready.
        was_ready: Whether it has been ready since the supervisor started.
        is_watched: Whether it must report at every beat; false while it opens its store.
        start_at: When it is due to start, if it is stopped.
    """

    def __init__(self, number: int, folder: Path, engine: NodeProcess) -> None:
        super().__init__(number, {}, engine)
        self.folder = folder
        self.is_old = exists(folder / "node.json")
        self.waits_for = "starts"
        self.was_ready = False
        self.is_watched = False
        self.silent_beats = 0
        self.pause_s = RESTART_SECONDS_MIN
        self.start_at = 0.0

    @property
    def name(self) -> str:
        """The process's name in messages."""
        return f"process {self.number}"

    def hear(self, status: str) -> None:
        """Handle a status report from the process."""
        self.silent_beats, self.is_watched = 0, status != OPENING
        self.waits_for = "" if status == READY else status
        if status == READY and self.state == STARTING:
            self.state, self.was_ready, self.pause_s = SERVING, True, RESTART_SECONDS_MIN

    def has_left(self) -> bool:
        """Return whether the process has permanently left the ring."""
        try:
            return has_left(self.folder)
        # Its node.json is unreadable, which the process reports when it starts.
        except AnelError:
            return False


class MachineSupervisor(Supervision[Process]):
    """Runs the processes of one machine until it is told to stop, or all have left their ring."""

    def __init__(self, settings: Path, config: NodeConfig) -> None:
        self._reports = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._reports.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self._reports.setblocking(False)
        self._reports.bind("")  # Linux chooses an abstract name.
        address = "@" + self._reports.getsockname()[1:].decode()
        members = []
        for number in range(int(config.processes)):
            folder = process_folder(Path(config.data), number)
            arguments = ["--config", str(settings), "--process", str(number)]
            members.append(Process(number, folder, _Child(folder, arguments, address)))
        super().__init__(members, _say)
        self._selector.register(self._reports, EVENT_READ, self._read_report)
        self._manager = ServiceManager(os.environ)
        self._beat_at = 0.0
        self._has_announced = False
        self._exit = EXIT_WELL

    def run(self) -> int:
        """Serve, then stop; return the exit code."""
        self._supervise(self.begin, self.look)
        return self._exit if self._all_drained else EXIT_FAILED

    def begin(self) -> None:
        """Drop the processes that have left the ring; the first `_beat` starts the others."""
        gone = [process for process in self.members if process.has_left()]
        if len(gone) == len(self.members):
            return  # Process 0 refuses to start, and says why.
        for process in gone:
            self.members.remove(process)
            self._say(f"{process.name} has left the ring, so it is not started")

    def _sleep_s_max(self) -> float:
        return max(0.0, self._beat_at - time.monotonic())

    def look(self) -> None:
        """Handle the processes that have exited, and call the periodic `_beat` if it is due."""
        for process in self._running():
            if (how := process.engine.ended()) is not None:
                self._on_end(process, how)
        if not self.members and self._stopping_since is None:
            self._stopping_since = time.monotonic()
        if self._stopping_since is None and time.monotonic() >= self._beat_at:
            self._beat()

    def _beat(self) -> None:
        """Start the processes that are due, kill those that hang, and report to systemd."""
        now = time.monotonic()
        self._beat_at = now + BEAT_S
        for process in self.members:
            if process.state == STOPPED:
                if now >= process.start_at and not self._is_too_early_for(process):
                    self._start(process, now)
            elif process.is_watched:
                process.silent_beats += 1
                if process.silent_beats == SILENT_BEATS_MAX:
                    self._say(f"{process.name} hangs, and is killed")
                    process.engine.kill()
        waiting = [f"{each.name}: {each.waits_for}" for each in self.members if each.waits_for]
        self._manager.beat("; ".join(waiting[:1]))
        if not waiting and not self._has_announced:
            self._has_announced = True
            self._say(f"all {len(self.members)} processes are ready")

    def _is_too_early_for(self, process: Process) -> bool:
        """Return whether a new process must wait for the machine's existing process 0.

        Process 0 must first tell its ring the machine's name.
        """
        first = self.members[0]
        return first.is_old and not first.was_ready and not process.is_old

    def _start(self, process: Process, now: float) -> None:
        if self._stopping_since is not None:
            return
        try:
            process.begin(now)
        except AnelError as error:
            self._on_end(process, f"could not be started ({error.text})")

    def _on_end(self, process: Process, how: str) -> None:
        process.state, process.waits_for, process.is_watched = STOPPED, how, False
        has_failed = how != "ended" and not how.startswith("was killed")
        if self._stopping_since is not None:
            if how not in IN_ORDER:
                self._say(f"{process.name} {how}")
                self._exit = EXIT_FAILED
        elif process.number == 0 and has_failed and not process.was_ready:
            # The machine's own folder or settings are at fault: end as a single node would.
            self._exit = EXIT_FAILED
            self._stop(f"{process.name} {how}")
        elif process.has_left():
            self.members.remove(process)
            self._say(f"{process.name} has left the ring")
            if has_failed and not self.members:
                self._exit = EXIT_FAILED
        else:
            self._say(f"{process.name} {how}; it starts again in {process.pause_s:.0f} s")
            process.start_at = time.monotonic() + process.pause_s
            process.pause_s = min(2 * process.pause_s, RESTART_SECONDS_MAX)

    def _read_report(self) -> None:
        """Read a datagram. Anyone may send one, but the kernel names the sender."""
        room = socket.CMSG_SPACE(_CREDENTIALS.size)
        report, ancillary, _, _ = self._reports.recvmsg(_REPORT_BYTES_MAX, room)
        pid, _, _ = _CREDENTIALS.unpack(ancillary[0][2])
        for process in self._running():
            if process.engine.pid == pid:
                first, _, _ = report.decode(errors="replace").partition("\n")
                process.hear(first.removeprefix("STATUS="))

    def _on_stopping(self) -> None:
        self._manager.stopping()

    def _names(self, members: list[Process]) -> str:
        return ", ".join(process.name for process in members)

    def end(self) -> None:
        super().end()
        self._reports.close()


def _say(line: str) -> None:
    log.warning("%s", line)
    tell(line)
