"""The checker of the ending storms: healing ends, leaves the ring no worse, and is foreseen.

It goes by the ring's views and by which machines run, never by the judge of healing.
"""

from collections import Counter
from collections.abc import Iterator

from anel.env import NodeId
from anel.node.node import Node
from anel.ring.ring_view import RingView
from anel.simulation.ring import SimulatedRing

ATTEMPTS_MAX = 3  # Rollbacks with no fault between them; more would be a loop.


def is_healing(view: RingView) -> bool:
    """Return whether some member goes out or comes back in."""
    if view.change is None:
        return False
    holders = [member.node for member in view.change.members if member.tokens]
    is_going = any(node not in view.out for node in view.change.out)
    return is_going or any(node in holders for node in view.out)


class EndingRules:
    """Follows a ring's views, and adds to its complaints.

    Attributes:
        informed: A node that has had the latest view.
        changed_ns: When the latest view appeared.
        rollbacks: How many healings were rolled back since the storm last reset this.
    """

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        view = ring.machines[0].settings.initial_ring
        assert view is not None
        self.view = view
        self.informed: Node
        self.changed_ns = self.rollbacks = 0
        self.counts: Counter[str] = Counter()
        self._survived: set[tuple[str, str]] = set()
        ring.watchers.append(self._ring_changed)

    def _ring_changed(self, node: Node) -> None:
        before, view = self.view, node.ring.view
        if view.epoch < before.epoch:
            return
        self.informed, self.view = node, view
        if view.epoch == before.epoch:
            return
        self.changed_ns = self._ring.world.now_ns
        if view.accepted_losses or (view.change and view.change.lost):
            self._ring.complaints.append("the ring has accepted a loss by itself")
        if is_healing(before) and not is_healing(view):
            has_ended = view.out != before.out
            self.counts["healings ended" if has_ended else "healings rolled back"] += 1
            self.rollbacks += not has_ended
            if self.rollbacks > ATTEMPTS_MAX:
                self._ring.complaints.append("healing is begun and rolled back again and again")

    def can_decide(self) -> bool:
        """Return whether most voters of the ring's log run; without them no change can end."""
        position = self.informed.log.position
        assert position is not None
        voters = position.configuration.nodes
        running = [machine.settings.node for machine in self._ring.living()]
        return 2 * sum(voter in running for voter in voters) > len(voters)

    # ------------------------------------------------------------------ losses

    def note_survival(self) -> None:
        """Remember which losses each keyspace survives now."""
        self._survived = {case for case, survives in self._cases() if survives}

    def lost_survival(self) -> list[str]:
        """List the losses that a keyspace survived at `note_survival`, and does not any more."""
        return [
            f"keyspace {case[0]} no longer survives the loss of {case[1]}"
            for case, survives in self._cases()
            if case in self._survived and not survives
        ]

    def _cases(self) -> Iterator[tuple[tuple[str, str], bool]]:
        """Yield each keyspace and loss, and whether all its ranges would keep a majority."""
        node, members = self.informed, self.view.members
        for keyspace in node.schema.keyspaces():
            if not keyspace.tables:
                continue
            placement = node.schema.placement_of(keyspace)
            sets = [part.replicas for part in node.ring.token_map.ranges(placement)]
            alone = {f"node {each.node!r}": [each.node] for each in members}
            sites: dict[str, list[NodeId]] = {}
            if placement.strategy != "SimpleStrategy":  # Which promises nothing about sites.
                for each in members:
                    sites.setdefault(f"site {each.location.datacenter}", []).append(each.node)
            for name, lost in (alone | sites).items():
                survives = all(
                    2 * sum(it not in lost for it in nodes) > len(nodes) for nodes in sets
                )
                yield (keyspace.name, name), survives

    # ------------------------------------------------------------------ the forecast

    def forecasts(self, lost: NodeId) -> set[bool]:
        """Return the other nodes' answers to whether the ring would heal without a node."""
        nodes = (machine.node for machine in self._ring.living())
        others = (node for node in nodes if node and node.settings.node != lost)
        return {node.healing.forecast(lost) is None for node in others}

    def false_forecast(self, lost: NodeId, forecasts: set[bool]) -> list[str]:
        """Complain if the ring, now at rest, has done what no node foresaw."""
        has_healed = lost in self.view.out
        self.counts["forecasts to heal" if has_healed else "forecasts not to heal"] += 1
        if has_healed in forecasts:
            return []
        return [f"against its forecast, the ring has {'' if has_healed else 'not '}healed"]
