"""Draws the plan of a passing storm from its seed: the ring, and how a node goes and returns."""

from dataclasses import dataclass, fields, replace
from enum import Enum
from random import Random
from typing import NamedTuple

from tests.simulation.storms.healing_script import (
    HealingScript,
    Shape,
    healing_script,
    weighted,
)

SIZES = (3,) * 7 + (4, 4, 5)  # Of three nodes, none goes out.


class Leaving(Enum):
    CRASH = "it dies"
    CUT = "it is cut off, and goes on taking writes"
    PAUSE = "it is paused, and later handles all that has waited"


class Stay(Enum):
    PROPOSAL = "its mark is being proposed"
    MARK = "some node has logged its mark"
    MID_PURGE = "a purge without it is under way"
    PURGE = "a purge has removed rows that it has"
    HISTORY = "the history of writes has grown tenfold, through many purges"


class Meanwhile(Enum):
    NOTHING = "nothing"
    JOIN = "a node joins"
    LEAVE = "a node leaves"
    RESTART = "another node restarts"
    DEATH = "another node dies, and stays dead until the first has returned"
    LOST_DISK = "another node loses its disk"


class Return(Enum):
    WHOLE = "it returns"
    CRASHES = "it crashes at some steps of its return"
    RELAPSE = "it dies at some step of its return, and misses another purge"
    EMPTY = "it returns with an empty disk"
    OLD_IMAGE = "it returns with an old image of its disk"
    LATE_IMAGE = "it returns, and an old image of its disk is put back after that"


class Absence(NamedTuple):
    """One absence of a node.

    Attributes:
        amid_purge: It begins during a purge of all tables.
        is_late: `meanwhile` happens during the return rather than before it.
    """

    leaving: Leaving = Leaving.CRASH
    stay: Stay = Stay.PURGE
    meanwhile: Meanwhile = Meanwhile.NOTHING
    returning: Return = Return.WHOLE
    amid_purge: bool = False
    is_late: bool = False


@dataclass(frozen=True, slots=True)
class PassingScript(HealingScript):
    """The plan of a passing storm, whose absences take the place of episodes."""

    absences: tuple[Absence, ...] = ()


LOSSES = Return.EMPTY, Return.OLD_IMAGE, Return.LATE_IMAGE


def _draw_absence(random: Random) -> Absence:
    returning = weighted(random, Return, 6, 6, 1, 2, 2, 1)
    # Two lost disks may have had the only copies of a write.
    meanwhile = weighted(random, Meanwhile, 5, 1, 1, 2, 4, 4 * (returning not in LOSSES))
    # An old image goes unnoticed unless it has missed a purge.
    early = int(returning not in (Return.OLD_IMAGE, Return.LATE_IMAGE))
    return Absence(
        leaving=weighted(random, Leaving, 2, 2, 1),
        stay=weighted(random, Stay, early, early, early, 4, 3),
        meanwhile=meanwhile,
        returning=returning,
        amid_purge=random.random() < 0.25,
        is_late=random.random() < 0.4,
    )


def passing_script(seed: int) -> PassingScript:
    """Draw a healing storm's ring, with few nodes and with absences for its episodes."""
    random, script = Random(f"passing {seed}"), healing_script(seed)
    loss = random.choice((0,) * 7 + (0.002, 0.002, 0.01))
    weather = replace(script.options.weather, drop=loss, late=loss / 4)
    return replace(
        PassingScript(**{each.name: getattr(script, each.name) for each in fields(script)}),
        options=replace(
            script.options,
            nodes=random.choice(SIZES),
            skew_ms=random.choice((0, 20, 200)),
            weather=weather,
        ),
        shape=Shape.FLAT,
        heal_after_s=3,
        forget_after_s=0,
        purges=random.random() < 0.04,
        backup_at=random.randint(2, 3) * (random.random() < 0.25),
        episodes=(),
        absences=tuple(_draw_absence(random) for _ in range(1 + (random.random() < 0.06))),
    )
