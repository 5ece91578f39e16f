"""A node as its doors see it (`anel.doors.backend.Backend`)."""

from collections.abc import Callable
from typing import Protocol

from anel.config import ANYWHERE, parse_address
from anel.data.schema.schema import Table
from anel.doors.resp.backend import NodePlace
from anel.env import Address, Callback, NodeId, Timer
from anel.membership.endpoint import Standing
from anel.node.node import Node
from anel.node.own_states import Feature, nodes_without
from anel.programs.port import ProgramRunnerPort
from anel.ring.ring_view import RingView
from anel.security.logins import Logins


class DoorWorld(Protocol):
    """What a door needs of its node's world, the real one or the imagined."""

    def now_ns(self) -> int:
        """Return the monotonic time in nanoseconds."""

    def wall_ms(self) -> int:
        """Return the wall clock in milliseconds."""

    def post(self, callback: Callback) -> None:
        """Run a callback soon."""

    def set_timer(self, delay_ms: int, callback: Callback) -> Timer:
        """Run a callback once, `delay_ms` from now."""


class DoorBackend:
    """Hands a door the parts of its node; the hot ones as bound methods, with no call between.

    It is made once the node is ready.

    Attributes:
        ready: Cleared when the node drains: nothing new is taken on.
        programs: What runs programs.
        door_calls: What carries calls between doors of the ring's nodes.
        logins: Who may enter.
    """

    def __init__(self, node: Node, env: DoorWorld, logins: Logins) -> None:
        self._node = node
        self.logins = logins
        coordinator = node.coordinator
        self.ready = True
        # A door's tables are this schema's own, so the wider types do no harm.
        self.write: Callable[..., None] = coordinator.write
        self.read_row: Callable[..., None] = coordinator.read_row
        self.read_page: Callable[..., None] = coordinator.read_page
        self.truncate: Callable[..., None] = coordinator.truncate
        self.now = coordinator.now
        self.now_ms = env.wall_ms
        self.now_ns = env.now_ns
        self.table: Callable[[str, str], Table | None] = node.schema.table
        self.table_by_id: Callable[[bytes], Table | None] = node.schema.table_by_id
        self.post = env.post
        self.set_timer = env.set_timer
        self.programs: ProgramRunnerPort = node.programs
        self.door_calls = node.door_calls

    def has_old_peers(self) -> bool:
        """Return whether a member's release does not know `Feature.LONG_KEYS`."""
        node = self._node
        if not node.ring.is_formed:
            return False
        holders = [member.node for member in node.ring.view.members if member.tokens]
        return bool(nodes_without(Feature.LONG_KEYS, holders, node.membership))

    @property
    def ring_epoch(self) -> int:
        """Grows with each change of members."""
        return self._node.ring.epoch

    @property
    def is_database_0_single(self) -> bool:
        """All keys of database 0 are one partition."""
        return self._node.ring.view.is_database_0_single

    def copies(self, keyspace: str) -> int:
        """Return how many nodes hold each row of a keyspace."""
        keyspaces = self._node.schema.keyspaces()
        return next(each.replication_factor for each in keyspaces if each.name == keyspace)

    def places(self) -> list[NodePlace]:
        """List the members that hold rows and have told where their Redis door is."""
        node = self._node
        own = node.settings.node
        found = []
        for each in holders_in(node.ring.view) if node.ring.is_formed else (own,):
            endpoint = node.membership.own if each == own else node.membership.endpoint(each)
            if endpoint is None:
                continue
            address = reached_at(str(endpoint.states.get("resp", "")), endpoint.address)
            if address is not None:
                # A suspect is probably dead, and clients that are sent elsewhere lose nothing.
                is_up = each == own or endpoint.standing is Standing.ALIVE
                found.append(
                    NodePlace(each, address, endpoint.address[1], is_up, is_self=each == own)
                )
        return found


def holders_in(view: RingView) -> dict[NodeId, None]:
    """List the members that hold rows: who leaves has clients go elsewhere first."""
    return {member.node: None for member in view.members if member.tokens}


def reached_at(door: str, node: Address) -> Address | None:
    """Return a door's address as clients reach it; one that listens anywhere has the node's."""
    if not door:
        return None
    try:
        host, port = parse_address(door)
    except ValueError:
        return None  # Gossip of another release.
    return (node[0] if host in ANYWHERE else host, port)
