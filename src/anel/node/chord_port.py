"""What a node asks of Chord (`anel.lab.modes.on_node`), which only some nodes ever need."""

from collections.abc import Callable, Iterator
from typing import Any, Protocol

from anel.coordinator.ports import RingPort
from anel.env import NodeId


class ChordPort(Protocol):
    """Chord on one node."""

    @property
    def router(self) -> RingPort:
        """Finds the replicas of a key hop by hop, as `routing = "chord"` wants it."""

    def on_route_find(self, peer: NodeId, message: bytes) -> None:
        """Serve ROUTE_FIND: every node answers the look-ups of others, however it routes."""

    def on_route_step(self, peer: NodeId, message: bytes) -> None:
        """Serve ROUTE_STEP: a step of a route that somebody looks at."""

    def measures(self) -> Iterator[tuple[str, str, float]]:
        """Yield what look-ups count, as (name, label's value, value)."""

    def lookups_report(self) -> Any:
        """Report what look-ups cost (`anel.doors.http.backend.LookupsReport`)."""

    def trace(self, report: Any, bits: int, done: Callable[[Any], None]) -> None:
        """Add the way to a report's token (`anel.doors.http.backend.AdminBackend.trace`)."""
