"""The rules that hold in every play, beside the checks of its subject, and the exemptions."""

import re
import signal

from tests.injection.things import ERRORS

_ALARM = re.compile(r".*\b(?:damaged|corrupt|(?:is|are|have|has) lost)\b.*")
_SCRATCH = "tmp", "node/store/salvaging", "node/store/next"
_DATA = ".sst", ".blob", ".part"

# A pattern for "SUBJECT: POINT: FLAW", and the reason why that flaw is accepted.
EXEMPTIONS = {
    r"salvage: command \w+ node/store/salvaging.* E\w+: litter": (
        "The removal itself has failed. The files are private, and the next salvage removes them."
    ),
    r"backup(-s3)?: .*chunks/.*: false alarm: .* damaged or unreadable chunks": (
        "That chunk was unreadable. The backup says so, and sends it again if it needs it."
    ),
}


def flaws_of(stage, subject, point):
    """Play a subject with a fault at one point, or with none, and yield what was wrong."""
    try:
        with stage.playing(point, subject.role):
            subject.play(stage)
    except (AssertionError, *ERRORS) as error:
        yield str(error) if isinstance(error, AssertionError) else f"failed: {error!r}"
    for process in stage.processes:
        said = process.said
        if "Traceback" in said or "panicked" in said:
            yield f"traceback: {process.name}: {said[-600:]}"
        elif process.code < 0 and -process.code not in (signal.SIGKILL, signal.SIGTERM):
            yield f"crash: {process.name} got signal {-process.code}"
        elif process.code > 0 and not said.strip():
            yield f"silent failure: {process.name}"
        elif not subject.has_damage and (alarm := _ALARM.search(said)):
            yield f"false alarm: {process.name}: {alarm[0]}"
    for folder in _SCRATCH:
        if any(it.suffix in _DATA and it.is_file() for it in (stage.work / folder).rglob("*")):
            yield f"litter: {folder} has a copy of some data"


def is_exempt(line):
    return any(re.match(pattern, line) for pattern in EXEMPTIONS)
