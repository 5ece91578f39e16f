"""One node of `anel up`: its state, its control commands, and the clients that wait for it.

stopped --start--> starting --PONG--> serving <--pause/resume--> paused
   ^                  |__________________|__________stop___________|
   |                                     v
   |__ the node exited, in any way ___ stopping, or any other state
"""

import os
from typing import Any, Protocol

from anel.errors import AnelError
from anel.supervisors.control import Answer

STOPPED, STARTING, SERVING = "stopped", "starting", "serving"
PAUSED, STOPPING = "paused", "stopping"
_HAS_STOPPED = "has stopped"
# Clean exits; SIGTERM kills a node that has not yet installed its signal handlers.
IN_ORDER = ("ended", "was killed by SIGTERM")


class Engine(Protocol):
    """What runs a node: a process of its own, or threads of this one."""

    pid: int | None

    def load(self) -> None:
        """Prepare to start the node."""

    def start(self) -> None:
        """Start the node."""

    def drain(self) -> None:
        """Ask the node to finish its requests and stop."""

    def kill(self) -> None:
        """End the node without any flush."""

    def pause(self) -> None:
        """Suspend the node, leaving its connections open."""

    def resume(self) -> None:
        """Resume a paused node."""

    def ended(self) -> str | None:
        """Return how the node ended, only once; None while it runs."""

    def let_go(self) -> None:
        """Release what `load` prepared, if the node was not started."""


class Member:
    """One node of the ring that this `anel up` runs."""

    def __init__(
        self, number: int, facts: dict[str, Any], engine: Engine, *, where: str = ""
    ) -> None:
        """Create a stopped member; `where` is the --data option to show in messages."""
        self.number = number
        self.facts = facts
        self._where = where
        self.engine = engine
        self.state = STOPPED
        self.started_at = 0.0
        self.ready_after: float | None = None
        self.asked_to_end = ""
        self.waits_for = ""  # What it last gave as the reason for its slow start.
        self.delay_ms = 0  # The faults of its links: see `anel.supervisors.link_faults`.
        self.is_cut = False
        self.cut_links: list[int] = []  # The numbers of the nodes at their other ends.
        self._waiting: list[tuple[str, Answer]] = []

    @property
    def name(self) -> str:
        """The node's name in messages."""
        return f"node {self.number}"

    @property
    def door(self) -> str:
        """The door that is probed for readiness."""
        return "resp" if "resp" in self.facts else "http"

    @property
    def address(self) -> tuple[str, int]:
        """The host and port of that door."""
        host, _, port = self.facts[self.door].rpartition(":")
        return host, int(port)

    def _command(self, what: str) -> str:
        return f"`anel {what} {self.number}{self._where}`"

    def begin(self, now: float) -> None:
        """Start the node."""
        self.state, self.started_at, self.ready_after = STARTING, now, None
        self.asked_to_end = self.waits_for = ""
        self.engine.start()
        self.facts["pid"] = self.engine.pid

    def serves(self, now: float) -> None:
        """Record that the node is ready for clients."""
        self.state, self.ready_after = SERVING, now - self.started_at
        self.waits_for = ""
        self._answer(
            "start",
            f"{self.name} serves at {self.facts[self.door]}, ready after {self.ready_after:.2f} s",
        )

    def has_ended(self, how: str, last_words: str = "") -> str:
        """Record the node's exit and return a message, ending in `last_words` if unexpected."""
        self.state, self.facts["pid"] = STOPPED, None
        self.delay_ms, self.is_cut, self.waits_for = 0, False, ""
        self.cut_links = []
        is_asked = bool(self.asked_to_end)
        if self.asked_to_end == _HAS_STOPPED:
            is_asked = how in IN_ORDER
        told = self.asked_to_end if is_asked else how + last_words
        line = f"{self.name} {told}; {self._command('start')} starts it again"
        for wanted, answer in self._take_waiting():
            answer(wanted == "end" and is_asked, line)
        return line

    def drain(self) -> None:
        """Stop the node gracefully. It is signalled only once: a second signal stops it at once."""
        if self.state != STOPPING:
            self.state, self.asked_to_end = STOPPING, _HAS_STOPPED
            self.engine.drain()

    def obey(self, what: str, answer: Answer, now: float) -> str:
        """Run a control command and return a line to print; `answer` may be called later."""
        if what == "start":
            return self._start(answer, now)
        if self.state == STOPPED:
            answer(False, f"{self.name} is stopped; {self._command('start')} starts it")
            return ""
        if what == "kill":
            self.asked_to_end = (
                "was ended by `anel kill` without a flush; with --in-process, no process dies"
                if self.engine.pid == os.getpid()
                else f"(process {self.engine.pid}) was killed with -9 by `anel kill`"
            )
            self._waiting.append(("end", answer))
            self.engine.kill()
            return ""
        if what == "drain":
            self._waiting.append(("end", answer))
            self.drain()
            return ""
        return self._pause(answer) if what == "pause" else self._resume(answer)

    def _start(self, answer: Answer, now: float) -> str:
        if self.state != STOPPED:
            answer(
                False,
                f"{self.name} is already running (process {self.engine.pid}, {self.state})",
            )
            return ""
        try:
            self.begin(now)
        except AnelError as error:
            self.state = STOPPED
            answer(False, str(error))
            return ""
        self._waiting.append(("start", answer))
        return f"{self.name} is starting (process {self.engine.pid})"

    def _pause(self, answer: Answer) -> str:
        if self.state != SERVING:
            answer(False, f"{self.name} is {self.state}: only a running node can be paused")
            return ""
        self.engine.pause()
        self.state = PAUSED
        line = (
            f"{self.name} is paused; its connections stay open but unresponsive; "
            f"{self._command('resume')} resumes it"
        )
        answer(True, line)
        return line

    def _resume(self, answer: Answer) -> str:
        if self.state != PAUSED:
            answer(False, f"{self.name} is {self.state}, not paused")
            return ""
        self.engine.resume()
        self.state = SERVING
        line = f"{self.name} has resumed"
        answer(True, line)
        return line

    def _answer(self, wanted: str, text: str) -> None:
        for waited, answer in self._take_waiting():
            answer(waited == wanted, text)

    def _take_waiting(self) -> list[tuple[str, Answer]]:
        waiting, self._waiting = self._waiting, []
        return waiting
