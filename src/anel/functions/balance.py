"""Spreads the shards of functions evenly over the nodes that run them.

Every node reads the leases of its functions anyway, so it sees who holds too many, and asks that
node for one shard. The owner decides by its own counts, finishes its batch, and stores the
checkpoint in the other's name. A balanced ring sends nothing. A message that is lost only delays
the balance, since the lease alone says who may call.

A shard whose batch keeps failing stays where it is.

Source: docs/design/aws.md#functions.
"""

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple, Protocol

from anel.data.token import murmur3_token
from anel.doors.kit.peer_calls import PeerCalls
from anel.env import NodeId

_WANT, _GIVEN = "want-shard", "shard-given"  # Between nodes: never change.


class Lease(Protocol):
    """A `ShardLease`, as the balancer sees it."""

    @property
    def owner(self) -> str:
        """The node that holds the shard or is about to get it; empty if none is known."""

    def hand_over(self, heir: str) -> None:
        """Give the shard to another node after the present batch, if this node holds it."""

    def wake(self) -> None: ...


class Load(NamedTuple):
    """How many shards a node holds: `shards` of one function, `total` of all functions."""

    shards: int
    total: int

    def exceeds(self, other: Load) -> bool:
        """Return whether moving one shard to the other node makes the two more even.

        The shards of each function are balanced first, and the nodes' totals second. Every move
        lowers the sums of squared loads in that order, so rebalancing terminates.
        """
        return (self.shards - other.shards, self.total - other.total) >= (1, 2)


class Balancer:
    """Asks other nodes for shards, and answers their requests.

    Attributes:
        leases: The shard leases, by function name and then by shard name.
    """

    def __init__(self, calls: PeerCalls, node_id: str) -> None:
        self.leases: dict[str, Mapping[str, Lease]] = {}
        self.node_id = node_id
        self._calls = calls
        calls.functions |= {_WANT: self._on_want, _GIVEN: self._on_given}

    def ask(self, function: str) -> None:
        """Ask the node with the most shards of a function for one, if it has too many."""
        loads = self._loads(function)
        own = loads.pop(self.node_id, Load(0, 0))
        busiest = max(loads, key=loads.__getitem__, default="")
        if busiest and loads[busiest].exceeds(own):
            held = (name for name, it in self.leases[function].items() if it.owner == busiest)
            # A node asks for the same shard until it has it, and other nodes ask for other shards.
            shard = min(held, key=lambda name: murmur3_token(f"{self.node_id}{name}".encode()))
            self._calls.tell([NodeId(bytes.fromhex(busiest))], _WANT, function, shard, *own)

    def announce(self, heir: str, function: str, shard: str) -> None:
        """Notify a shard's new owner, which would otherwise learn of it at its next poll."""
        self._calls.tell([NodeId(bytes.fromhex(heir))], _GIVEN, function, shard)

    def _on_want(
        self, peer: NodeId, function: str, shard: str, shards: int, total: int
    ) -> None:
        lease = self.leases.get(function, {}).get(shard)
        if lease is None or lease.owner != self.node_id:
            return
        if self._loads(function)[self.node_id].exceeds(Load(shards, total)):
            lease.hand_over(peer.hex())

    def _on_given(self, _: NodeId, function: str, shard: str) -> None:
        if lease := self.leases.get(function, {}).get(shard):
            lease.wake()

    def _loads(self, function: str) -> dict[str, Load]:
        """Return the load of each node that holds a shard of one of this node's functions."""
        shards = Counter(lease.owner for lease in self.leases[function].values())
        totals = Counter(it.owner for leases in self.leases.values() for it in leases.values())
        return {node: Load(shards[node], total) for node, total in totals.items() if node}
