"""Judges what the ring may do about absent nodes: begin or continue a healing, or pass a node.

The token map says where rows belong. The nodes' reports say whether the Raft groups hold them there
(`anel.node.group_watch`).

The built-in keyspaces need no quorum in each datacenter: with one copy in each site no change could
end while a node is dead, and no door writes at LOCAL_QUORUM.

Source: CORRECTNESS 32 and 33; docs/design/health.md#healing and
docs/design/health.md#passing-a-dead-node.
"""

from collections.abc import Collection, Iterable, Iterator
from functools import partial
from typing import NamedTuple, Protocol

from anel.data.replication import MovingReplication
from anel.env import Env, NodeId, short
from anel.errors import NotReady, RequestRefused
from anel.membership.membership import Membership
from anel.metadata.built_in_placement import BUILT_IN, may_hold_rows
from anel.metadata.change_draft import Draft
from anel.metadata.change_requests import Apply, RingChangeRequests
from anel.metadata.schema import SchemaBook
from anel.metadata.schema_changes import replication_in
from anel.node.capacity_check import CapacityCheck
from anel.node.group_watch import GroupWatch, Trouble
from anel.node.settings import NodeSettings
from anel.raft.groups import Groups
from anel.ring.next_members import Newcomer
from anel.ring.obstacle import Cause, Obstacle
from anel.ring.ring import Ring
from anel.ring.ring_view import RingView
from anel.ring.safety_checks import Moved, check_change, check_mark, lost_redundancy, outage

_MARK_WAITS_FOR = {
    Trouble.REFILLING: "node {} is still copying its serial tables",
    Trouble.MISPLACED: "the Raft groups of node {} do not yet hold the ranges assigned to them",
    Trouble.LAGGING: "node {} is still sending rows to a replica that was away",
}


class ValidatedNode(Protocol):
    """The parts of a node that the validator reads (`anel.node.parts`)."""

    env: Env
    settings: NodeSettings
    newcomer: Newcomer
    ring: Ring
    membership: Membership
    schema: SchemaBook
    groups: Groups
    group_watch: GroupWatch
    change_requests: RingChangeRequests
    capacity_check: CapacityCheck


class Plan(NamedTuple):
    """The nodes that go out, and whether this node comes back in.

    A node that goes out is taken to be dead, so a plan with a live one is a forecast.
    """

    going: tuple[NodeId, ...]
    is_returning: bool = False


def validate_plan(node: ValidatedNode, plan: Plan) -> RingView | Obstacle:
    """Return the view in which a plan's change has begun, or why it must not begin."""
    dead = {*node.membership.dead, *plan.going}
    if obstacle := (plan.going and _reason_to_wait(node)) or outage(node.ring.view, dead):
        return obstacle
    try:
        view, objection = node.change_requests.drafted(_requests(node, plan))
    except (RequestRefused, NotReady) as refusal:
        return Obstacle(Cause.REFUSED, refusal.text)
    if obstacle := check_change(
        view, _keyspaces(node, view), dead=dead, recovering=_recovering(node)
    ):
        return obstacle
    assert view.change is not None
    if obstacle := node.capacity_check.crowding(node.ring.view, view.change) or objection:
        return obstacle
    return _stuck_groups(node) or _exhaustion(node, dead) or view


def validate_mark(node: ValidatedNode, dead: NodeId) -> Obstacle | None:
    """Return why a dead member must not be passed, by the reports that have come so far."""
    if not node.settings.pass_dead_nodes:
        return Obstacle(Cause.TURNED_OFF, "the setting `pass_dead_nodes` is off")
    if obstacle := _reason_to_wait(node) or outage(node.ring.view, node.membership.dead):
        return obstacle
    obstacle = next(_obstacles_to_mark(node, dead), None) or _unsettled(node, _MARK_WAITS_FOR)
    return obstacle or _blocked_refill(node)


def validate_purge(node: ValidatedNode, passed: NodeId) -> Obstacle | None:
    """Return why serial tables cannot be purged although a dead member is passed."""
    obstacles = (it for it in _obstacles_to_mark(node, passed) if it.cause is Cause.NO_MAJORITY)
    return next(obstacles, None) or _unsettled(node, [Trouble.MISPLACED])


def damage(node: ValidatedNode) -> Obstacle | None:
    """Return how the change in progress would leave a keyspace fewer copies or failure domains."""
    view, token_map = node.ring.view, node.ring.token_map
    names = {moved.replication: name for name, moved in _keyspaces(node, view)}
    return next(
        filter(None, (lost_redundancy(view, token_map, *it) for it in names.items())), None
    )


def blockage(node: ValidatedNode) -> Obstacle | None:
    """Return why the change in progress could not begin now, with the nodes that are down."""
    view, dead = node.ring.view, node.membership.dead
    keyspaces = _keyspaces(node, view)
    obstacle = check_change(view, keyspaces, dead=dead, recovering=_recovering(node))
    return obstacle or outage(view, dead) or _stuck_groups(node) or _exhaustion(node, dead)


def is_suspended(node: ValidatedNode) -> bool:
    """Return whether an operator has suspended healing."""
    return node.env.wall_us() // 1000 < node.ring.view.heals_from_ms


def _reason_to_wait(node: ValidatedNode) -> Obstacle | None:
    view = node.ring.view
    if not node.settings.heal_after_s:
        return Obstacle(Cause.TURNED_OFF, "healing is turned off", "set `heal_after_s` above 0")
    if is_suspended(node):
        return Obstacle(Cause.SUSPENDED, "healing is suspended")
    if not view.uses_raft or view.is_switching:
        return Obstacle(
            Cause.PAXOS_ROUNDS, "the ring has not finished its switch to Raft groups"
        )
    return None


def _obstacles_to_mark(node: ValidatedNode, dead: NodeId) -> Iterator[Obstacle]:
    """Yield what each keyspace with Raft groups has against a mark, if the ring is stable."""
    if node.ring.view.change is not None:
        return
    absent = (*node.membership.dead, *_recovering(node))
    served = (
        it for it in node.schema.keyspaces() if node.groups.number_of(it.name) is not None
    )
    for replication, name in {it.replication: it.name for it in served}.items():
        if obstacle := check_mark(node.ring.token_map, replication, name, dead, absent):
            yield obstacle


def _unsettled(node: ValidatedNode, troubles: Iterable[Trouble]) -> Obstacle | None:
    """Return why the rows may not be where the token map says."""
    if node.ring.view.change is not None:
        return Obstacle(Cause.UNSETTLED, "the ring is changing")
    if obstacle := _stuck_groups(node):
        return obstacle
    for trouble in troubles:
        if nodes := node.group_watch.reporting(trouble):
            text = _MARK_WAITS_FOR[trouble].format(short(nodes[0]))
            return Obstacle(Cause.UNSETTLED, text, nodes=nodes)
    return None


def _blocked_refill(node: ValidatedNode) -> Obstacle | None:
    """Name a node whose refill copies nothing. It takes part in no purge, so a mark is of no use."""
    membership = node.membership
    living = filter(membership.is_alive, node.ring.members)
    if not (nodes := tuple(filter(membership.is_recovering, living))):
        return None
    text = f"the refill of node {short(nodes[0])} cannot go on, and no purge can until it ends"
    return Obstacle(
        Cause.UNSETTLED, text, "see what it waits for in `anel status`", nodes=nodes
    )


def _stuck_groups(node: ValidatedNode) -> Obstacle | None:
    """Name the dead nodes, if some Raft group cannot serve or hand over its ranges without them."""
    dead = tuple(node.membership.dead)
    if not dead or not node.group_watch.is_any_stuck():
        return None
    names = " and ".join(f"node {short(each)}" for each in dead)
    text = f"the Raft group that holds some rows has no majority without {names}"
    return Obstacle(Cause.NO_MAJORITY, text, nodes=dead)


def _exhaustion(node: ValidatedNode, dead: Collection[NodeId]) -> Obstacle | None:
    """Name a node without room, beside which a dead one may leave a group unable to hand over.

    The view does not show which groups those are: after a rollback, former ones still hold ranges.
    """
    full = tuple(each for each in node.groups.room.exhausted if each not in dead)
    if not full or all(each in node.ring.view.vacated for each in dead):
        return None
    text = f"node {short(full[0])} has no room, so its groups could not hand their ranges over"
    return Obstacle(Cause.NO_ROOM, text, "delete data, or give it more disk space", nodes=full)


def _recovering(node: ValidatedNode) -> list[NodeId]:
    """List the members whose rows do not count, although they may be up."""
    return [
        *filter(node.membership.is_recovering, node.ring.members),
        *node.ring.token_map.passed,
    ]


def _requests(node: ValidatedNode, plan: Plan) -> Iterator[Apply]:
    if plan.is_returning:
        # `anel up` repeats the tokens of the initial ring in the settings; nobody chose those.
        tokens = node.settings.tokens if node.settings.initial_ring is None else ()
        yield partial(Draft.bring_back, newcomer=node.newcomer._replace(tokens=tokens))
    for each in plan.going:
        yield partial(Draft.take_out, node=each)


def _keyspaces(node: ValidatedNode, view: RingView) -> Iterator[tuple[str, Moved]]:
    """Yield the keyspaces that have rows or Raft groups to move."""
    placed = (view.change or view).placed
    for keyspace, drops, _ in node.schema.placed():
        present, name = keyspace.replication, keyspace.name
        has_groups = node.groups.number_of(name) is not None
        if has_groups or may_hold_rows(keyspace):
            target = replication_in(placed, keyspace, drops)
            replication = MovingReplication(present.factors, present.strategy, target)
            yield name, Moved(replication, has_groups, name not in BUILT_IN)
