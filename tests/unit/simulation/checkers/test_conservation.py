"""Values of a collection are neither lost, made up nor doubled, whatever stays unknown."""

import pytest

from anel.simulation.checkers.conservation import unconserved
from anel.simulation.checkers.sequential import NEVER, UNKNOWN, Operation
from anel.simulation.workloads.conditional_collections import QUEUE, STREAM, Look, Push, Take


def history(scenario: str, kind: str = QUEUE) -> list[Operation]:
    """+a pushes, -a takes, =ab looks; with ? the outcome is unknown."""
    found = []
    for at, step in enumerate(scenario.split()):
        sign, values = step[0], step[1:].rstrip("?").encode()
        action, answer = {
            "+": (Push(kind, values), 1),
            "-": (Take(kind), values),
            "=": (Look(kind), tuple(bytes([value]) for value in values)),
        }[sign]
        ended, answer = (NEVER, UNKNOWN) if step[-1] == "?" else (2 * at + 1, answer)
        found.append(Operation(b"key", action, 2 * at, ended, answer))
    return found


@pytest.mark.parametrize(
    "scenario", ["+a +b -a =b", "+a? =", "+a? =a -a", "+a +b -? =b", "= +a =a"]
)
def test_what_may_have_happened_passes(scenario: str) -> None:
    assert unconserved(history(scenario)) == []


@pytest.mark.parametrize(
    ("scenario", "complaint"),
    [
        ("+a -a -a", "taken twice"),
        ("+a -b", "never pushed"),
        ("+a =aa", "more often"),
        ("=a", "more often"),
        ("+a -a =a", "after it was taken"),
        ("+a +b -? =", "at most 1 were taken unseen"),
    ],
)
def test_what_cannot_have_happened_is_told(scenario: str, complaint: str) -> None:
    (told,) = unconserved(history(scenario))
    assert complaint in told


def test_a_stream_keeps_what_is_read() -> None:
    assert unconserved(history("+a -a =a", STREAM)) == []
    assert unconserved(history("+a -a =", STREAM))
