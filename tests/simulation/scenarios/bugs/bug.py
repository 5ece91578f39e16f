"""A planted bug, the scenario that shows it, and the storm that may meet it by chance."""

from collections.abc import Callable
from typing import NamedTuple

from tests.kit.schedules import Plant, Schedule


class Bug(NamedTuple):
    """One of the gravest bugs.

    Attributes:
        plant: Puts it into the code.
        scenario: Waits for conditions, asserts that they came, and returns what a client finds wrong.
        sign: Words of that complaint.
        storm: Returns the complaints of a seed. The soak counts the seeds that catch the bug.
        prepare: Makes what that storm caches, before the bug is planted.
    """

    plant: Plant
    scenario: Schedule
    sign: str
    storm: Callable[[int], list[str]]
    prepare: Callable[[], object] = lambda: None

    @property
    def name(self) -> str:
        return self.plant.__name__
