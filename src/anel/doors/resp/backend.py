"""What the Redis door asks of its node beyond what every door asks."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from anel.data.schema.keyspace import Table
from anel.doors.backend import Backend
from anel.doors.resp.ring_calls import DoorCalls
from anel.env import Address, Callback, NodeId, Timer
from anel.programs.port import ProgramPort


class NodePlace(NamedTuple):
    """Where clients reach the Redis door of a node.

    Attributes:
        node: Its id.
        address: The door's.
        bus_port: Where other nodes reach it.
        is_up: It serves, as far as is known here.
        is_self: It is the node that was asked.
    """

    node: NodeId
    address: Address
    bus_port: int
    is_up: bool
    is_self: bool


class RespBackend(Backend, Protocol):
    """One node, as the Redis door sees it."""

    @property
    def programs(self) -> ProgramPort:
        """Runs programs."""

    @property
    def door_calls(self) -> DoorCalls:
        """Carries calls between the doors of the ring's nodes."""

    @property
    def ring_epoch(self) -> int:
        """Grows with each change of the ring's members."""

    def copies(self, keyspace: str) -> int:
        """Return how many nodes hold each row of a keyspace."""

    def places(self) -> Sequence[NodePlace]:
        """List the members that hold rows, in order of their ids."""

    def table_by_id(self, table: bytes) -> Table | None:
        """Return a table as the schema has it now, None when there is none."""

    def set_timer(self, delay_ms: int, callback: Callback) -> Timer:
        """Run a callback once, `delay_ms` from now."""

    def now_ns(self) -> int:
        """Return the monotonic time in nanoseconds."""
