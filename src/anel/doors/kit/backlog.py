"""How a door reports its backlog: the depth of its queues, or the lag of its consumers.

A door names a function in its registration (`Door.backlogs`). It is a flow that takes a `Ring` and
returns `Figure`s for the whole ring, and it must work while the door is closed.
"""

from collections.abc import Sequence
from typing import NamedTuple

from anel.security.permissions import Permission
from anel.security.roles import Principal

FIGURES_PER_SLICE = 100  # Built, checked or written before others run: about 2 ms.


class Figure(NamedTuple):
    """One sample of a gauge.

    Attributes:
        value: None if it could not be measured.
        needs: The permissions without which a role must not even see its labels.
    """

    metric: str
    labels: tuple[str, ...]
    value: float | None
    needs: Sequence[tuple[Permission, str]] = ()

    def is_visible_to(self, who: Principal) -> bool:
        return all(who.may(*need) for need in self.needs)
