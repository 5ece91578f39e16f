"""Which voters of the ring's log can vote just now, as one node sees them."""

from anel.env import NodeId
from anel.membership.membership import Membership
from anel.metadata.log_store import LogStore
from anel.ring.ring import Ring


class Electorate:
    """The voters, with what membership tells of them.

    Args:
        ring: The node's ring.
        membership: Tells who lives, and with which store.
        book: What the node keeps of the log.
    """

    def __init__(self, ring: Ring, membership: Membership, store: LogStore) -> None:
        self._ring = ring
        self._membership = membership
        self._store = store

    def can_vote(self, node: NodeId) -> bool:
        """Return whether a voter lives, with the store that the last configuration names."""
        return self._membership.is_alive(node) and not self.has_lost_store(node)

    def has_lost_store(self, node: NodeId) -> bool:
        """Return whether a voter lives with another store than the last configuration names."""
        position = self._store.position
        if position is None:
            return True
        named = position.configuration.store_of(node)
        return self.stores().get(node, named) != named

    def lost_for_good(self) -> list[NodeId]:
        """List the voters that lost their stores, if the others are no majority without them."""
        position = self._store.position
        if position is None:
            return []
        configuration = position.configuration
        lost = [node for node in configuration.nodes if self.has_lost_store(node)]
        return lost if len(configuration.voters) - len(lost) < configuration.required else []

    def stores(self) -> dict[NodeId, bytes]:
        """Return the stores of the living members, as they tell of them."""
        stores = {self._ring.self_id: self._store.incarnation}
        for node in self._membership.live_peers():
            endpoint = self._membership.endpoint(node)
            told = None if endpoint is None else endpoint.states.get("log_store")
            if isinstance(told, str):
                stores[node] = bytes.fromhex(told)
        return stores
