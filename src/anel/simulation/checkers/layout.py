"""Checks the token layout of every ring view (docs/design/ring-changes.md#chains-and-vnodes).

    machines    no row has two copies on one machine while there are enough machines
    pins        a chain leaves a node the tokens of its settings
    leaves      every token is the end of a leaf

Machines and tokens are taken from the nodes' settings, not from what the view says of them.
"""

from anel.data.replication import Replication, target_of
from anel.data.token import is_leaf_end
from anel.env import NodeId
from anel.node.node import Node
from anel.node.settings import NodeSettings
from anel.ring.ring_view import RingView
from anel.simulation.ring import SimulatedRing


class LayoutChecker:
    """Checks the token layout of each new ring view, and adds to the ring's complaints.

    Attributes:
        counts: The numbers of layout changes, by kind.
    """

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._epoch = 0
        self._stable = ring.machines[0].settings.initial_ring
        self.counts = {"chain changes": 0, "conversions": 0, "views with shared machines": 0}
        ring.watchers.append(self._ring_changed)

    def _settings(self) -> dict[NodeId, NodeSettings]:
        return {machine.settings.node: machine.settings for machine in self._ring.machines}

    def _machine_of(self, view: RingView) -> dict[NodeId, str]:
        settings = self._settings()
        holders = [member.node for member in view.members if member.tokens]
        return {node: settings[node].machine or node.hex() for node in holders}

    def _ring_changed(self, node: Node) -> None:
        view = node.ring.view
        if view.epoch <= self._epoch or view.change is not None:
            return
        before, self._stable, self._epoch = self._stable, view, view.epoch
        if before is not None:
            self.counts["conversions"] += before.is_chain != view.is_chain
            self.counts["chain changes"] += view.is_chain and before.members != view.members
        self._judge_tokens(view)
        machine_of = self._machine_of(view)
        self.counts["views with shared machines"] += len({*machine_of.values()}) < len(
            machine_of
        )
        # Removing a dead node is never refused, even if it leaves vnodes badly placed.
        if view.is_chain or not any(machine.is_gone for machine in self._ring.machines):
            for keyspace in node.schema.keyspaces():
                self._judge_copies(node, target_of(node.schema.placement_of(keyspace)))

    def _judge_tokens(self, view: RingView) -> None:
        settings = self._settings()
        for member in view.members:
            own = settings[member.node].tokens
            # While the ring used vnodes, it may have gained or lost tokens, which a chain then
            # keeps.
            was_vnodes = self.counts["conversions"] > 0 and member.is_pinned
            if view.is_chain and own and member.tokens not in (own, ()) and not was_vnodes:
                self._ring.complaints.append(f"the tokens of {member.node!r} moved unasked")
            if not all(map(is_leaf_end, member.tokens)):
                self._ring.complaints.append(f"a token of {member.node!r} ends no leaf")

    def _judge_copies(self, node: Node, replication: Replication) -> None:
        machine_of = self._machine_of(node.ring.view)
        if len({*machine_of.values()}) < replication.total:
            return
        for part in node.ring.token_map.ranges(replication):
            machines = [machine_of[replica] for replica in part.replicas]
            if len({*machines}) < len(machines):
                self._ring.complaints.append(
                    f"in epoch {node.ring.epoch}, rows have copies on machines {machines}"
                )
                return

    def judge_voters(self) -> list[str]:
        """Return a complaint if, at the end, two voters of the ring log share a machine."""
        node = self._ring.living()[0].node
        assert node is not None
        position, machine_of = node.log.position, self._machine_of(node.ring.view)
        voters = () if position is None else position.configuration.nodes
        machines = [machine_of[voter] for voter in voters if voter in machine_of]
        return [f"the voters are on machines {machines}"] * (len({*machines}) < len(machines))
