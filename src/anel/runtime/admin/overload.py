"""Says that a node is overloaded, and by whom: in its log, and by gossip in every node's status.

A door is overloaded while connections have waited for its admission for some seconds without a
break (`anel.doors.kit.admission`).
"""

import logging
from collections.abc import Callable, Mapping

from anel.doors.kit.admission import Overload
from anel.limits import ADMISSION_STANDING_MS
from anel.membership.membership import Membership
from anel.node.health.causes import OVERLOAD
from anel.runtime.net.listener import Listener
from anel.warning_limiter import WarningLimiter

log = logging.getLogger("anel.server")


class OverloadWatch:
    """Looks at the admissions of a node's doors; `look` may be called at any rate."""

    def __init__(self, listeners: Mapping[str, Listener], now_s: Callable[[], float]) -> None:
        self._listeners = listeners
        self._now_s = now_s
        self._warnings = WarningLimiter(log, now_s)
        self._due_s = 0.0

    def look(self, membership: Membership) -> None:
        if self._now_s() < self._due_s:
            return
        self._due_s = self._now_s() + ADMISSION_STANDING_MS / 1000
        text = "; ".join(
            _described(door, overload)
            for door, listener in self._listeners.items()
            for admission in listener.door.admissions
            if (overload := admission.overload())
        )
        if text:
            self._warnings.say(f"this node is overloaded: {text}", about=OVERLOAD)
        if text != membership.own.states.get(OVERLOAD, ""):
            membership.update(**{OVERLOAD: text})


def _described(door: str, overload: Overload) -> str:
    count = overload.connections
    text = f"{count:,} connection{'s wait' if count > 1 else ' waits'} at the {door} port"
    if senders := ", ".join(f"{host} ({share} %)" for host, share in overload.clients):
        text += f", where most requests come from {senders}"
    return text
