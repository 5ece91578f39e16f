"""What waits for one client while its node confirms the roles (CORRECTNESS 13)."""

from dataclasses import dataclass, field

from anel.env import Callback


@dataclass(slots=True)
class Postponed:
    """It is sent or dropped once the node knows whether the client still has its rights.

    Attributes:
        pushes: Each sends one message, event or invalidation.
        push_bytes: Their total size, which has the limit of any unread output.
        are_rights_changed: Whether the pushes may have been chosen by outdated rights.
    """

    pushes: list[Callback] = field(default_factory=list)
    push_bytes: int = 0
    are_rights_changed: bool = False
