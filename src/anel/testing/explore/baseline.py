"""The findings that a team has accepted, in one file, so that only new ones fail a run."""

from collections.abc import Iterable, Iterator, Set
from pathlib import Path

from anel.testing.explore import RACE
from anel.testing.explore.report import plural
from anel.testing.explore.search import Finding, Run

_HEADER = (
    "# Known findings of --anel-explore and --anel-races. Delete a line once its bug is fixed."
)
_CALLED_BY = " <- "


def _entry_of_request(run: Run) -> str:
    """Name a failure by its fault and by the application's lines that have led to the request.

    The callers count, since many may share a helper's line. Line numbers and tests do not.
    """
    request, fault = run.trial.struck[-1], run.trial.injected[-1]
    origin = request.origin
    if origin is None or origin.line is None:
        return fault.pattern
    function = f"{origin.line.shown}::{origin.function}"
    callers = (f"{line.shown}::{name} {line.text}" for name, line in origin.callers)
    own = f"{function} {fault.operation}:{fault.kind} {origin.line.text}".strip()
    return _CALLED_BY.join([own, *dict.fromkeys(callers), "test"])


class Baseline:
    """A file with one entry a line, and comments that start with "#". It need not exist.

    Args:
        noun: Which of its entries count here: those of a "fault" or of a "race".
    """

    def __init__(self, path: Path, noun: str) -> None:
        self._noun = noun
        self._path = path
        self._lines = [_HEADER]
        self._entries: set[str] = set()
        self._added = 0

    def load(self) -> None:
        """Read the file, or raise `ValueError`."""
        try:
            self._lines = self._path.read_text("utf-8").splitlines()
        except FileNotFoundError:
            if not self._path.parent.is_dir():
                raise ValueError(f"anel_baseline: no folder {self._path.parent}") from None
        except (OSError, UnicodeError) as error:
            raise ValueError(f"anel_baseline: cannot read {self._path}: {error}") from None
        lines = map(str.strip, self._lines)
        entries = (line for line in lines if line and not line.startswith("#"))
        is_race = self._noun == "race"
        self._entries = {entry for entry in entries if entry.startswith(RACE) == is_race}

    def __contains__(self, entry: str) -> bool:
        return entry in self._entries

    def entry_of(self, run: Run) -> str:
        """Name a failure. A handler that crashes has one entry, whichever request has failed."""
        if run.outcome.handler is None:
            return _entry_of_request(run)
        function, line = run.outcome.handler
        return f"{line.shown}::{function} handler {line.text}"

    def new_among(self, findings: Iterable[Finding]) -> list[Finding]:
        """Return findings without their runs that the file lists."""
        kept = (
            [run for run in finding.runs if self.entry_of(run) not in self]
            for finding in findings
        )
        return [Finding(runs[0], runs[1:]) for runs in kept if runs]

    def add(self, entries: Set[str]) -> None:
        """Append the entries that the file lacks. None is removed: a run may skip tests."""
        if new := sorted(entries - self._entries):
            self.load()  # The other search may have added its entries.
            self._path.write_text("\n".join([*self._lines, *new, ""]), "utf-8")
            self._added = len(new)

    def summary(self, found: Set[str]) -> Iterator[str]:
        name = self._path.name
        if self._added:
            yield f"Added {plural(self._added, self._noun)} to {name}."
        if known := [entry for entry in found if entry in self]:
            yield f"Left out {plural(len(known), f'failing {self._noun}')} that {name} lists."
        if absent := self._entries - found:
            yield f"No test failed by {plural(len(absent), self._noun)} that {name} lists:"
            yield from (f"- {entry}" for entry in sorted(absent))
            if found - self._entries and self._noun == "fault":
                yield (
                    "An entry accepts nothing if it lacks its callers, or names one request of a "
                    "handler that crashes. Delete such lines, and run --anel-update-baseline."
                )
