"""What a soak remembers from one run to the next.

Plays are numbered. The state file (JSON, under `.soak/`, not in git) holds the next play, sums
by commit and every bad play; it is replaced whole after each batch, so a soak that is killed
plays at most one batch again.
"""

import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from pathlib import Path

Counts = dict[str, float]  # By what is counted.
HOURS = "simulated hours"
CPU_S = "CPU seconds"
BAD = "bad"


@dataclass(slots=True)
class Played:
    """How one play ended.

    Attributes:
        command: Plays it again.
        counts: What it adds to each sum.
        complaints: Promises that were broken.
    """

    command: str
    counts: Counts
    complaints: list[str]


@dataclass(slots=True)
class State:
    """What one state file holds."""

    next: int = 0
    sums: dict[str, Counts] = field(default_factory=dict)
    bad: list[dict[str, object]] = field(default_factory=list)

    def count(self, commit: str, plays: Iterable[Played]) -> None:
        """Count a batch, the next in order."""
        for played in plays:
            self.next += 1
            self.sums[commit] = added([self.sums.get(commit, {}), played.counts])
            if played.complaints:
                self.bad.append({"commit": commit, **asdict(played)})


def added(each: Iterable[Counts]) -> Counts:
    """Add counts up."""
    total: Counts = {}
    for counts in each:
        for column, count in counts.items():
            total[column] = total.get(column, 0) + count
    return total


def load(path: Path) -> State:
    """Read a state file; a new state where there is none."""
    return State(**json.loads(path.read_text())) if path.exists() else State()


def save(path: Path, state: State) -> None:
    """Replace a state file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_suffix(".new")
    new.write_text(json.dumps(asdict(state), indent=1) + "\n")
    new.replace(path)
