"""Judges whether a change of healing may begin, after a real or a supposed loss, and may go on.

Source: CORRECTNESS 32; decision 0117.
"""

from collections.abc import Collection, Iterator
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
from anel.node.fitting import Fitting
from anel.node.settings import NodeSettings
from anel.raft.groups import Groups
from anel.ring.harm import Moved, harm, lost_redundancy, outage
from anel.ring.next_members import Newcomer
from anel.ring.obstacle import Cause, Obstacle
from anel.ring.ring import Ring
from anel.ring.ring_view import RingView


class Judged(Protocol):
    """The parts of a node that the judge reads (`anel.node.parts`)."""

    env: Env
    settings: NodeSettings
    newcomer: Newcomer
    ring: Ring
    membership: Membership
    schema: SchemaBook
    groups: Groups
    change_requests: RingChangeRequests
    fitting: Fitting


class Plan(NamedTuple):
    """The nodes that go out, and whether this node comes back in.

    A node that goes out is taken to be dead, so a plan with a live one is a forecast.
    """

    going: tuple[NodeId, ...]
    is_returning: bool = False


def judge(node: Judged, plan: Plan) -> RingView | Obstacle:
    """Return the view in which a plan's change has begun, or why it must not begin."""
    dead = {*node.membership.dead, *plan.going}
    if obstacle := (plan.going and _reason_to_wait(node)) or outage(node.ring.view, dead):
        return obstacle
    try:
        view, objection = node.change_requests.drafted(_requests(node, plan))
    except (RequestRefused, NotReady) as refusal:
        return Obstacle(Cause.REFUSED, refusal.text)
    if obstacle := harm(view, _keyspaces(node, view), dead=dead, recovering=_recovering(node)):
        return obstacle
    assert view.change is not None
    if obstacle := node.fitting.crowding(node.ring.view, view.change) or objection:
        return obstacle
    return _exhaustion(node, dead) or view


def damage(node: Judged) -> Obstacle | None:
    """Return how the change in progress would leave a keyspace fewer copies or failure domains."""
    view, token_map = node.ring.view, node.ring.token_map
    names = {moved.replication: name for name, moved in _keyspaces(node, view)}
    return next(
        filter(None, (lost_redundancy(view, token_map, *it) for it in names.items())), None
    )


def blockage(node: Judged) -> Obstacle | None:
    """Return why the change in progress could not begin now, with the nodes that are down."""
    view, dead = node.ring.view, node.membership.dead
    keyspaces = _keyspaces(node, view)
    obstacle = harm(view, keyspaces, dead=dead, recovering=_recovering(node))
    return obstacle or outage(view, dead) or _exhaustion(node, dead)


def is_suspended(node: Judged) -> bool:
    """Return whether an operator has suspended healing."""
    return node.env.wall_us() // 1000 < node.ring.view.heals_from_ms


def _reason_to_wait(node: Judged) -> Obstacle | None:
    view = node.ring.view
    if not node.settings.heal_after_s:
        return Obstacle(Cause.TURNED_OFF, "healing is turned off", "set `heal_after_s` above 0")
    if is_suspended(node):
        return Obstacle(Cause.SUSPENDED, "healing is suspended")
    if not view.uses_raft or view.is_switching:
        remedy = "run `anel ring --use-groups`"
        return Obstacle(Cause.PAXOS_ROUNDS, "the ring agrees by Paxos rounds", remedy)
    return None


def _exhaustion(node: Judged, dead: Collection[NodeId]) -> Obstacle | None:
    """Name a node without room, beside which a dead one may leave a group unable to hand over.

    The view does not show which groups those are: after a rollback, former ones still hold ranges.
    """
    full = tuple(each for each in node.groups.room.exhausted if each not in dead)
    if not full or all(each in node.ring.view.vacated for each in dead):
        return None
    text = f"node {short(full[0])} has no room, so its groups could not hand their ranges over"
    return Obstacle(Cause.NO_ROOM, text, "delete data, or give it more disk space", nodes=full)


def _recovering(node: Judged) -> list[NodeId]:
    """List the members whose rows do not count, although they may be up."""
    return [
        *filter(node.membership.is_recovering, node.ring.members),
        *node.ring.token_map.passed,
    ]


def _requests(node: Judged, plan: Plan) -> Iterator[Apply]:
    if plan.is_returning:
        # `anel up` repeats the tokens of the initial ring in the settings; nobody chose those.
        tokens = node.settings.tokens if node.settings.initial_ring is None else ()
        yield partial(Draft.bring_back, newcomer=node.newcomer._replace(tokens=tokens))
    for each in plan.going:
        yield partial(Draft.take_out, node=each)


def _keyspaces(node: Judged, view: RingView) -> Iterator[tuple[str, Moved]]:
    """Yield the keyspaces that have rows or Raft groups to move."""
    placed = (view.change or view).placed
    for keyspace, drops, _ in node.schema.placed():
        present, name = keyspace.replication, keyspace.name
        has_groups = node.groups.number_of(name) is not None
        if has_groups or may_hold_rows(keyspace):
            target = replication_in(placed, keyspace, drops)
            replication = MovingReplication(present.factors, present.strategy, target)
            yield name, Moved(replication, has_groups, name not in BUILT_IN)
