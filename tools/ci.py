"""Run every gate in turn, and fail on any skip.

Each part has a share of the time on a machine of two cores. A slow machine may take
longer: a part is stopped, with everything it started, only when it has said nothing for
SILENT_S, or when the whole has taken WHOLE_S. A part that fails does not keep the later ones
from running: one run tells all that is wrong. The times of the parts come near the end; the
closing line is pytest's own, of the first pytest part that failed, or else of the last one.
"""

import argparse
import contextlib
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import IO

WHOLE_S = 80 * 60  # Build machines end a run after 90 minutes, and would not say what was slow.
SILENT_S = 15 * 60  # Five times what the longest test takes, or types without a cache.
KILL_AFTER_S = 10
TAIL_BYTES = 8_192
NO_SKIPS = "ARGS=--no-skips --color=no"
CLOSING = re.compile(r"(\d+ (passed|failed|errors?|skipped)\b.*|no tests ran) in \d")


@dataclass(frozen=True)
class Part:
    """One make target and the seconds it should take on the build machine.

    Attributes:
        selection: Arguments of pytest that leave out what an earlier part has run.
    """

    name: str
    share_s: int
    is_pytest: bool = True
    selection: str = ""

    @property
    def command(self) -> list[str]:
        """The command that runs this part, as a person would type it."""
        flags = [f"{NO_SKIPS} {self.selection}".rstrip()] if self.is_pytest else []
        return ["make", "--no-print-directory", self.name, *flags]


PARTS = (
    Part("check", 90, is_pytest=False),
    Part("test", 210),
    Part("sim", 310, selection="-m sim"),
    Part("pythons", 210),
    Part("steady", 190),
    Part("promises", 200),
    Part("clients", 420),
    Part("ledger", 30, is_pytest=False),
    Part("shop-test", 20, is_pytest=False),
    Part("browser", 110),
)


@dataclass
class Outcome:
    """How a part ended."""

    part: Part
    ok: bool
    took_s: float
    note: str
    closing: str | None

    def line(self) -> str:
        """Say it in one line of the table."""
        state = "ok" if self.ok else "FAILED"
        times = f"{self.took_s:6.1f} s of {self.part.share_s} s"
        return f"{self.part.name:10} {state:7} {times}  {self.note}".rstrip()


class Voice:
    """What a part says: written as it says it, its end remembered.

    Attributes:
        heard: When it said something last, in monotonic seconds.
        tail: The end of it.
    """

    def __init__(self, source: IO[bytes]) -> None:
        self._source = source
        self.heard = time.monotonic()
        self.tail = b""

    def pass_on(self) -> None:
        """Write it until it ends: in pieces, since a line of pytest's dots takes minutes."""
        with self._source as source:
            while piece := os.read(source.fileno(), 65_536):
                self.heard = time.monotonic()
                self.tail = (self.tail + piece)[-TAIL_BYTES:]
                sys.stdout.buffer.write(piece)
                sys.stdout.buffer.flush()

    def closing(self) -> str | None:
        """Give the last line in which pytest counts."""
        lines = self.tail.decode(errors="replace").splitlines()
        return next((line for line in reversed(lines) if CLOSING.search(line)), None)


def wait(child: subprocess.Popen[bytes], voice: Voice, ends: float) -> str:
    """Wait for a part's end; say what was wrong with it, "" for nothing."""
    while True:
        with contextlib.suppress(subprocess.TimeoutExpired):
            status = child.wait(1)
            return f"exit {status}" if status else ""
        now = time.monotonic()
        if now > ends:
            stop(child)
            return f"stopped: the whole took over {WHOLE_S // 60} minutes"
        if now > voice.heard + SILENT_S:
            stop(child)
            return f"stopped: silent for {SILENT_S // 60} minutes"


def stop(child: subprocess.Popen[bytes]) -> None:
    """Stop a part with its whole process group, kindly and then not."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(child.pid, number)
        with contextlib.suppress(subprocess.TimeoutExpired):
            child.wait(KILL_AFTER_S)
            return


def run(part: Part, ends: float, command: Sequence[str] | None = None) -> Outcome:
    """Run one part to its end, or until a monotonic second, passing its output on."""
    started = time.monotonic()
    child = subprocess.Popen(
        command or part.command,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )
    assert child.stdout is not None
    voice = Voice(child.stdout)
    reader = threading.Thread(target=voice.pass_on, daemon=True)
    reader.start()
    note = wait(child, voice, ends)
    reader.join(KILL_AFTER_S)  # Something a part left behind may hold the pipe for ever.
    return Outcome(part, not note, time.monotonic() - started, note, voice.closing())


def closing_line(outcomes: Sequence[Outcome]) -> str | None:
    """Choose pytest's line to end with: that of the first failure, or else the last."""
    ran = [outcome for outcome in outcomes if outcome.closing is not None]
    failed = [outcome for outcome in ran if not outcome.ok]
    return failed[0].closing if failed else ran[-1].closing if ran else None


def main() -> int:
    """Run the parts named, or all; return 1 if any failed."""
    parser = argparse.ArgumentParser(description="Run every gate in turn.")
    parser.add_argument("parts", nargs="*", metavar="PART")
    wanted = parser.parse_args().parts
    # Without cached bytecode, each process that a test starts compiles Anel for a second.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    ends = time.monotonic() + WHOLE_S
    outcomes = []
    for part in PARTS:
        if wanted and part.name not in wanted:
            continue
        print(f"\n== {part.name}: {' '.join(part.command)}", flush=True)
        outcomes.append(run(part, ends))
        print(f"== {outcomes[-1].line()}", flush=True)
    print()
    for outcome in outcomes:
        print(outcome.line())
    took_s = sum(outcome.took_s for outcome in outcomes)
    print(f"{'all':10} {'':7} {took_s:6.1f} s of {sum(part.share_s for part in PARTS)} s")
    if closing := closing_line(outcomes):
        print(closing)
    return 0 if all(outcome.ok for outcome in outcomes) else 1


if __name__ == "__main__":
    sys.exit(main())
