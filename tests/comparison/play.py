"""Plays one seed of one door on a ring of its own, and says what came of it."""

import dataclasses
import pkgutil
import random
import tempfile
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from types import ModuleType

from tests.comparison import bystanders, rings, thresholds
from tests.comparison.run import Difference, Disturbed, Run
from tests.process.kit.up_process import ROOT

DOORS = [each.name for each in pkgutil.iter_modules([str(Path(__file__).with_name("doors"))])]
SOURCES = ROOT / "src"
ATTEMPTS_MAX = 4  # What disturbs so many rings in a row is no accident.
_LOG_CHARS_SHOWN = 3_000


@dataclasses.dataclass
class Outcome:
    """How a seed ended.

    Attributes:
        answers: How many were compared and equal; None unless an attempt came to its end.
        disturbances: Why attempts were given up.
    """

    door: str
    seed: int
    kind: rings.Kind
    answers: int | None = None
    difference: str = ""
    disturbances: list[str] = dataclasses.field(default_factory=list)

    def __str__(self) -> str:
        if self.answers is not None:
            verdict = f"{self.answers} answers are the same"
        else:
            verdict = "DIFFERENT" if self.difference else "NO VERDICT"
        kind = self.kind
        lines = [
            f"{self.door}, seed {self.seed} ({kind.copies} of {kind.nodes}, "
            f"{kind.durability}, {len(kind.thresholds)} thresholds shrunk): {verdict}",
            *(f"attempt given up: {each}" for each in self.disturbances),
        ]
        if self.answers is None:
            shrunk = " ".join(f"{name}={value}" for name, value in kind.thresholds.items())
            lines += [f"ring: {kind}", f"thresholds: {shrunk or 'as usual'}"]
            lines += self.difference.splitlines()
        return "\n    ".join(lines)


def play(door: str, seed: int, sources: Path = SOURCES) -> Outcome:
    """Compare a door on the seed's ring.

    Raises:
        LookupError: The table names a threshold that this checkout lacks.
    """
    if unknown := thresholds.missing(thresholds.THRESHOLDS, SOURCES):
        raise LookupError(f"no such thresholds: {', '.join(unknown)}")
    module, kind = import_module(f"tests.comparison.doors.{door}"), rings.draw(seed)
    newer = thresholds.missing(kind.thresholds, sources)  # Than an earlier commit.
    shrunk = {name: value for name, value in kind.thresholds.items() if name not in newer}
    outcome = Outcome(door, seed, dataclasses.replace(kind, thresholds=shrunk))
    for _ in range(ATTEMPTS_MAX):
        try:
            outcome.answers = _attempt(module, outcome, sources)
        except Disturbed as disturbance:
            outcome.disturbances.append(str(disturbance))
            continue
        except Difference as difference:
            outcome.difference = str(difference)
        break
    return outcome


def _attempt(module: ModuleType, outcome: Outcome, sources: Path) -> int:
    door, seed, kind = outcome.door, outcome.seed, outcome.kind
    with tempfile.TemporaryDirectory(prefix="anel-comparison-") as folder:
        with ExitStack() as stack:
            try:
                ring = stack.enter_context(rings.ring_of(kind, Path(folder) / "ring", sources))
            except AssertionError as error:  # Another program may have taken a port.
                raise Disturbed(f"the ring did not start: {error}") from error
            run = Run(seed, kind, ring, random.Random(f"{door} {seed}"))
            try:
                with bystanders.unchanged(run, door):
                    answers = module.compare(run)
            except (Difference, Disturbed) as error:
                ending = error  # Leaving the ring with an error would print all its logs.
            else:
                ending = None
        _check_logs(ring.data)
    if ending:
        raise ending
    return answers


def _check_logs(data: Path) -> None:
    """An exception in a node is a fault, also if its clients saw only a timeout."""
    for log in sorted(data.glob("node*/anel.log")):
        text = log.read_text(errors="replace")
        if (at := text.find("Traceback (most recent call last)")) >= 0:
            begin = text.rfind("\n", 0, max(at - 1, 0)) + 1
            raise Difference(f"{log.parent.name} logged: {text[begin:][:_LOG_CHARS_SHOWN]}")
