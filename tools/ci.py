"""Run the short CI or the full one, or some of their parts, and fail on any skip.

The short run leaves out a few parts, the slow unit tests, and those that tests/full.txt lists.

The parts run in turn, but the linters and the simulation run beside them at the lowest priority:
they read no real clock, and take the processor time that tests of real processes leave while they
wait.

A part is stopped, with everything it started, only when it has said nothing for SILENT_S, or when
the whole has taken WHOLE_S. A part that fails does not keep the later ones from running: one run
tells all that is wrong. A build machine may keep only the end of the log, so the end names every
failed test again, and then gives the times of the parts. The closing line is pytest's own, of the
first pytest part that failed, or else of the last one. The folder RECORDS keeps the times of the
parts, and those of each part's test files.
"""

import argparse
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

WHOLE_S = 87 * 60  # Build machines end a run after 90 minutes, and would not say what was slow.
FULL_WHOLE_S = 3 * WHOLE_S
SILENT_S = 15 * 60  # Five times what the longest test takes, or types without a cache.
KILL_AFTER_S = 10
LOOK_S = 0.2
TAIL_BYTES = 1 << 20  # Enough for pytest's summary, which may quote long messages.
FAILURE_CHARS = 300
LOWEST_PRIORITY = 19
RECORDS = Path("build/ci")
CLOSING = re.compile(r"(\d+ (passed|failed|errors?|skipped)\b.*|no tests ran) in \d")
FAILURE = re.compile(r"(FAILED|ERROR) \S")


@dataclass(frozen=True)
class Part:
    """One make target.

    Attributes:
        is_background: It starts first, and its output is shown in its turn.
        variables: What make is told besides.
        budget_min: Only in the short run: the CPU minutes that it should keep to. They are printed
            beside its time, and fail nothing.
    """

    name: str
    is_pytest: bool = True
    is_background: bool = False
    variables: tuple[str, ...] = ()
    budget_min: int = 0

    @property
    def command(self) -> list[str]:
        """The command that runs this part, as a person would type it."""
        options = f"ARGS=--no-skips --color=no --costs={RECORDS / self.name}.txt"
        flags = [options + " --short" * bool(self.budget_min)] if self.is_pytest else []
        return ["make", "--no-print-directory", self.name, *flags, *self.variables]


FULL = (
    Part("test-all", variables=("PORTS=",)),  # Later parts run those files.
    Part("wheel", is_pytest=False),
    Part("newest", is_pytest=False),
    Part("process"),
    # The faults are one file, which one worker plays. With them, this part could take an hour.
    Part("acceptance", variables=("LEFT_OUT=tests/acceptance/test_faults.py",)),
    Part("faults"),
    Part("compare", is_pytest=False),
    Part("clients"),
    Part("howtos"),
    Part("moves", variables=("LONG=", "JVM=")),
    Part("alerts", is_pytest=False),
    Part("ledger", is_pytest=False),
    Part("shop-test", is_pytest=False),
    Part("browser"),
    Part("check", is_pytest=False, is_background=True),
    Part("sim", is_background=True),
)
SHORT = (
    Part("test", budget_min=5),
    Part("newest", is_pytest=False, budget_min=1),
    Part("process", budget_min=11),
    Part("acceptance", budget_min=12),
    Part("clients", budget_min=8),
    Part("browser", budget_min=3),
    Part("check", is_pytest=False, is_background=True, budget_min=2),
    Part("sim", is_background=True, budget_min=13),
)


@dataclass
class Outcome:
    """How a part ended."""

    part: Part
    ok: bool
    took_s: float
    cpu_s: float
    note: str
    closing: str | None
    failures: Sequence[str] = ()

    def line(self) -> str:
        """Say it in one line of the table."""
        state = "ok" if self.ok else "FAILED"
        times = _times(self.took_s, self.cpu_s)
        if self.part.budget_min:
            times += f" (budget {60 * self.part.budget_min:3})"
        return f"{self.part.name:10} {state:7} {times}  {self.note}".rstrip()


def _times(took_s: float, cpu_s: float) -> str:
    return f"{took_s:6.1f} s, {cpu_s:6.1f} s of CPU"


def _cpu_of_children_s() -> float:
    """Return the CPU time of all processes that have been waited for, and of their own."""
    times = os.times()
    return times.children_user + times.children_system


class Run:
    """A part that has been started; leaving the block stops it with all that it started."""

    def __init__(self, part: Part, command: Sequence[str] | None = None) -> None:
        self._part = part
        self._started = time.time()
        self._output = tempfile.TemporaryFile()  # noqa: SIM115
        self._shown_bytes = 0
        self._tail = b""
        nice = ["nice", "-n", str(LOWEST_PRIORITY)] if part.is_background else []
        self._child = subprocess.Popen(
            [*nice, *(command or part.command)],
            stdout=self._output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        if part.is_background:
            # Where Linux shares time between sessions, `nice` only counts within one (sched(7)).
            with contextlib.suppress(OSError):
                Path(f"/proc/{self._child.pid}/autogroup").write_text(str(LOWEST_PRIORITY))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._child.poll() is None:
            self._stop()
        self._output.close()

    def finish(self, ends: float) -> Outcome:
        """Show the part's output until it ends, or until the monotonic second `ends`."""
        others_s = _cpu_of_children_s()
        was_over = self._child.poll() is not None
        note = self._wait(ends)
        self._show()
        ended = os.fstat(self._output.fileno()).st_mtime if was_over else time.time()
        lines = self._tail.decode(errors="replace").splitlines()
        closing = next((line for line in reversed(lines) if CLOSING.search(line)), None)
        failures = [line[:FAILURE_CHARS] for line in lines if note and FAILURE.match(line)]
        took_s, cpu_s = ended - self._started, _cpu_of_children_s() - others_s
        return Outcome(self._part, not note, took_s, cpu_s, note, closing, failures)

    def _wait(self, ends: float) -> str:
        """Wait for the part's end; return what was wrong with it, "" for nothing."""
        heard = time.monotonic()
        while True:
            with contextlib.suppress(subprocess.TimeoutExpired):
                status = self._child.wait(LOOK_S)
                return f"exit {status}" if status else ""
            now = time.monotonic()
            if self._show():
                heard = now
            if now > ends:
                self._stop()
                return "stopped: the whole run took too long"
            if now > heard + SILENT_S:
                self._stop()
                return f"stopped: silent for {SILENT_S // 60} minutes"

    def _show(self) -> bool:
        """Pass new output on; return whether there was any."""
        before = self._shown_bytes
        while piece := os.pread(self._output.fileno(), 65_536, self._shown_bytes):
            self._shown_bytes += len(piece)
            self._tail = (self._tail + piece)[-TAIL_BYTES:]
            sys.stdout.buffer.write(piece)
        sys.stdout.buffer.flush()
        return self._shown_bytes > before

    def _stop(self) -> None:
        """Stop the part's whole process group, kindly and then not."""
        for number in (signal.SIGTERM, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._child.pid, number)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._child.wait(KILL_AFTER_S)
                return


def run_all(parts: Sequence[Part], ends: float) -> list[Outcome]:
    """Run parts in turn, those of the background beside the others."""
    outcomes = []
    with contextlib.ExitStack() as stack:
        early = {part: stack.enter_context(Run(part)) for part in parts if part.is_background}
        for part in parts:
            print(f"\n== {part.name}: {' '.join(part.command)}", flush=True)
            run = early.get(part) or stack.enter_context(Run(part))
            outcomes.append(run.finish(ends))
            print(f"== {outcomes[-1].line()}", flush=True)
    return outcomes


def closing_line(outcomes: Sequence[Outcome]) -> str | None:
    """Choose pytest's line to end with: that of the first failure, or else the last."""
    ran = [outcome for outcome in outcomes if outcome.closing is not None]
    failed = [outcome for outcome in ran if not outcome.ok]
    return failed[0].closing if failed else ran[-1].closing if ran else None


def main() -> int:
    """Run the parts named, or all; return 1 if any failed."""
    parser = argparse.ArgumentParser(description="Run every gate, or the parts named.")
    parser.add_argument("--full", action="store_true", help="leave no test out")
    parser.add_argument("parts", nargs="*", metavar="PART")
    options = parser.parse_args()
    parts, whole_s = (FULL, FULL_WHOLE_S) if options.full else (SHORT, WHOLE_S)
    names = [part.name for part in parts]
    wanted = options.parts or names
    if unknown := [name for name in wanted if name not in names]:
        parser.error(f"unknown part {unknown[0]!r}: choose from {', '.join(names)}")
    # Without cached bytecode, each process that a test starts compiles Anel for a second.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    # A job in the background ignores SIGINT, and so would every program that a test interrupts.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if RECORDS.exists():
        shutil.rmtree(RECORDS)
    RECORDS.mkdir(parents=True)
    began = time.monotonic()
    outcomes = run_all([part for part in parts if part.name in wanted], began + whole_s)
    print()
    for outcome in outcomes:
        for failure in outcome.failures:
            print(f"{outcome.part.name}: {failure}")
    whole = _times(time.monotonic() - began, sum(outcome.cpu_s for outcome in outcomes))
    table = "\n".join([*(outcome.line() for outcome in outcomes), f"{'all':18} {whole}\n"])
    (RECORDS / "parts.txt").write_text(table, "utf-8")
    print(table, end="")
    if closing := closing_line(outcomes):
        print(closing)
    return 0 if all(outcome.ok for outcome in outcomes) else 1


if __name__ == "__main__":
    sys.exit(main())
