"""Forecasts whether the ring would heal after the loss of a node, by asking healing's own validator.

A validation lays out the whole ring anew, so none is made until somebody asks, each is kept until
something that it rests on has changed, and one question causes only a few.
"""

from collections.abc import Iterable
from typing import NamedTuple

from anel.data.replication import Replication, target_of
from anel.env import NodeId, short
from anel.metadata.built_in_placement import BUILT_IN, may_hold_rows
from anel.node.parts import NodeParts
from anel.node.validator import Plan, is_suspended, validate_plan
from anel.ring.obstacle import Cause, Obstacle
from anel.ring.safety_checks import Moved, check_change

SMALL_RING = 8  # So many losses are judged for one question; in a larger ring, one is.
# Disks fill without an event, so an answer also expires: after so long for each member.
_KEPT_NS_PER_NODE = 15_000_000_000

# A real outage ends when its nodes return. One that a single node causes needs more machines.
_OUTAGES = {
    Cause.DATACENTER_DOWN: ("a whole datacenter would be down", "add a machine to it"),
    Cause.MACHINES_DOWN: ("more than a third of the machines would be down", "add machines"),
}


class _Answer(NamedTuple):
    obstacle: Obstacle | None
    at_ns: int


class Forecast:
    """What healing would do if one more member died."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._basis: object = None
        self._answers: dict[NodeId, _Answer] = {}

    def holders(self) -> list[NodeId]:
        """List the members with tokens, this node first; none while there is nothing to forecast.

        That is so in a ring of one, during a ring change, and while a real loss awaits healing.
        """
        ring, own = self._node.ring, self._node.settings.node
        if not ring.is_formed or ring.view.change is not None:
            return []
        holders = [member.node for member in ring.view.members if member.tokens]
        if len(holders) == 1 or any(each in holders for each in self._node.membership.dead):
            return []
        return sorted(holders, key=lambda each: each != own)

    def own_loss(self) -> Obstacle | None:
        """Return why the ring would not heal without this node, if that is so."""
        own = self._node.settings.node
        return self._refreshed([own], 1)[own] if own in self.holders() else None

    def losses(self) -> dict[NodeId, Obstacle | None]:
        """Return the obstacle for the loss of each member that has been judged so far."""
        holders = self.holders()
        if not holders:
            return {}
        return self._refreshed(holders, len(holders) if len(holders) <= SMALL_RING else 1)

    def _refreshed(self, nodes: list[NodeId], count: int) -> dict[NodeId, Obstacle | None]:
        """Judge up to `count` of these nodes whose answers are missing or old, the oldest first."""
        node, now_ns = self._node, self._node.env.now_ns()
        if (basis := self._present_basis()) != self._basis:
            self._basis, self._answers = basis, {}
        answers = self._answers
        expired_ns = now_ns - _KEPT_NS_PER_NODE * len(node.ring.members)
        judged_ns = {it: answers[it].at_ns if it in answers else expired_ns - 1 for it in nodes}
        due = [each for each in nodes if judged_ns[each] < expired_ns]
        for lost in sorted(due, key=lambda each: (each in answers, judged_ns[each]))[:count]:
            verdict = validate_plan(node, Plan((lost,)))
            obstacle = _supposed(verdict) if isinstance(verdict, Obstacle) else None
            answers[lost] = _Answer(obstacle, now_ns)
        return {each: answers[each].obstacle for each in nodes if each in answers}

    def _present_basis(self) -> object:
        node = self._node
        keyspaces = [
            (it.name, it.replication, may_hold_rows(it), node.groups.number_of(it.name))
            for it in node.schema.keyspaces()
        ]
        members = [
            (each.is_alive, each.states.get("level"), each.states.get("recovering"))
            for each in node.membership.endpoints()
        ]
        return node.ring.epoch, is_suspended(node), keyspaces, members

    def warning(self, name: str, replication: Replication | int | None = None) -> str:
        """Warn of a keyspace that is about to stop a ring from healing; "" if it does not.

        Args:
            replication: What it is created with or altered to; None for its first table.
        """
        node = self._node
        present = node.schema.keyspace(name)
        if not (holders := self.holders()):
            return ""
        if replication is not None:
            placed = node.schema.placement_for(replication, present)
        elif present is not None and not may_hold_rows(present):
            placed = target_of(present.replication)
        else:
            return ""
        has_rows = replication is None or (present is not None and may_hold_rows(present))
        conditions = {True: ""}
        if name not in BUILT_IN and node.groups.number_of(name) is None:
            conditions = {
                False: "" if has_rows else " once it has a table",
                True: " once it has conditional writes, counters or serial tables",
            }
        for lost in self._one_of_each_rack(holders):
            view = validate_plan(node, Plan((lost,)))
            if isinstance(view, Obstacle):
                continue  # The ring would not heal anyway, and its status says so.
            for has_groups, when in conditions.items():
                moved = Moved(placed, has_groups, name not in BUILT_IN)
                if obstacle := check_change(view, [(name, moved)], dead=[lost], recovering=()):
                    return (
                        f"keyspace {name} stops the whole ring from healing{when}. After the loss "
                        f"of node {short(lost)}, for example, {obstacle}"
                    )
        return ""

    def _one_of_each_rack(self, holders: Iterable[NodeId]) -> list[NodeId]:
        """Choose a few nodes to stand for all, since a replication treats a rack's nodes alike.

        In a large ring, whose validations are expensive, one stands for each datacenter.
        """
        wanted = dict.fromkeys(holders)
        members = (each for each in self._node.ring.view.members if each.node in wanted)
        by_rack = {each.location: each.node for each in members}
        by_datacenter = {location.datacenter: node for location, node in by_rack.items()}
        racks = by_rack.values() if len(wanted) <= SMALL_RING else ()
        return [*dict.fromkeys([*by_datacenter.values(), *racks])][:SMALL_RING]


def _supposed(obstacle: Obstacle) -> Obstacle:
    text, remedy = _OUTAGES.get(obstacle.cause, (obstacle.text, obstacle.remedy))
    return obstacle._replace(text=text, remedy=remedy)
