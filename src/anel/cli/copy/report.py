"""Prints a copy's findings as they come, its progress, and its verdict."""

import sys
import threading
from collections import Counter
from shutil import get_terminal_size
from typing import Self

from anel.cli.failures import CommandFailed
from anel.printable import bytes_text, printable

MISSING, EXTRA = "missing at the target", "only at the target"
_TERMINAL_INTERVAL_S, _LOG_INTERVAL_S = 0.5, 5.0
_ERASE_LINE = "\r\x1b[K"


def interruption(reason: str) -> CommandFailed:
    return CommandFailed(
        f"{reason.rstrip('.')}. To continue, run the same command again before clients use the target."
    )


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


class Report:
    """Keeps only counts, so any number of findings fits. Threads may share it.

    Findings go to standard output, and progress goes to standard error.
    """

    def __init__(self, unit: str, remedy: str) -> None:
        self._unit, self._remedy = unit, remedy
        self._lock = threading.Lock()
        self._has_ended = threading.Event()
        self._is_terminal = sys.stderr.isatty()
        self._step = "connecting"
        self._keys = self._total_keys = self._bytes = 0
        self._counts: Counter[str] = Counter()

    def __enter__(self) -> Self:
        self._ticker = threading.Thread(target=self._show_progress, daemon=True)
        self._ticker.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._has_ended.set()
        self._ticker.join()
        self._erase_progress()

    def begin(self, step: str, total_keys: int = 0) -> None:
        with self._lock:
            self._step, self._total_keys, self._keys, self._bytes = step, total_keys, 0, 0

    def advance(self, *, keys: int = 0, size_bytes: int = 0) -> None:
        with self._lock:
            self._keys += keys
            self._bytes += size_bytes

    def count(self, *, copied: int = 0, compared: int = 0) -> None:
        with self._lock:
            self._counts.update(copied=copied, compared=compared)

    def note(self, text: str) -> None:
        self._print("note", text)

    def applied(self, subject: str, value: str) -> None:
        self._print("applied", f"{subject}: {value}")

    def removing(self, subject: str, what: str) -> None:
        """Name something of the target before it is deleted or overwritten."""
        self._print("removing", f"{subject}: {what}")

    def not_copied(self, subject: str, reason: object) -> None:
        self._print("not copied", f"{subject}: {reason}")

    def differs(self, subject: str, how: str) -> None:
        self._print("differs", f"{subject}: {how}")

    def deviates(self, subject: str, how: str) -> None:
        """Name a difference that other tools leave after a healthy move, such as a later expiry."""
        self._print("deviates", f"{subject}: {how}")

    @property
    def has_all_data(self) -> bool:
        return not self._counts["differs"] and not self._counts["not copied"]

    @property
    def is_clean(self) -> bool:
        return self.has_all_data and not self._counts["deviates"]

    @property
    def has_copied(self) -> bool:
        return self._counts["copied"] > 0

    def summary(self) -> str:
        counts = self._counts
        work = f"Copied {_counted(counts['copied'], self._unit)} and compared {counts['compared']:,}."
        if self.is_clean:
            return f"{work} The source and the target agree."
        deviations = _counted(counts["deviates"], "deviation")
        if self.has_all_data:
            return f"{work} No data is missing or changed. Found {deviations}."
        found = f"{work} Found {_counted(counts['differs'], 'difference')}"
        found += f" and {deviations}." if counts["deviates"] else "."
        if counts["not copied"]:
            return f"{found} {_counted(counts['not copied'], 'item')} could not be copied."
        return f"{found} {self._remedy}"

    def _print(self, label: str, text: str) -> None:
        with self._lock:
            self._counts[label] += 1
            self._erase_progress()
            print(f"{label:<10}  {printable(text)}", flush=True)

    def _erase_progress(self) -> None:
        if self._is_terminal:
            print(_ERASE_LINE, end="", file=sys.stderr, flush=True)

    def _show_progress(self) -> None:
        interval_s = _TERMINAL_INTERVAL_S if self._is_terminal else _LOG_INTERVAL_S
        while not self._has_ended.wait(interval_s):
            with self._lock:
                total = f" of {self._total_keys:,}" if self._total_keys else ""
                size = f", {bytes_text(self._bytes)}" if self._bytes else ""
                line = printable(f"{self._step}: {self._keys:,}{total} {self._unit}s{size}")
                if self._is_terminal:
                    line = _ERASE_LINE + line[: get_terminal_size().columns - 1]
                print(line, end="" if self._is_terminal else "\n", file=sys.stderr, flush=True)
