"""Judges whether a ring change, or the mark of a passed node, could make things worse.

Healing begins no such change, and an operator who asks for one is warned of lost redundancy. Each
function returns an `Obstacle`, or None if there is none.

Source: CORRECTNESS 32 and 33; docs/design/health.md#healing and
docs/design/health.md#passing-a-dead-node.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from anel.data.replication import Replication
from anel.env import NodeId, short
from anel.ring.obstacle import Cause, Obstacle
from anel.ring.ring_view import Member, RingView, machines_of
from anel.ring.sources import is_covered, is_fenced, majority, move_of, sources_of
from anel.ring.token_map import TokenMap
from anel.ring.token_range import Sides

_DOMAINS = ("copies", "machines", "racks", "datacenters")


class Moved(NamedTuple):
    """A keyspace, as far as it matters to a ring change.

    Attributes:
        replication: Its replication, with the target if the change alters it.
        has_groups: Raft groups hand its ranges over, which takes a majority of their members.
        has_local_writes: Clients may write to it at LOCAL_QUORUM.
    """

    replication: Replication
    has_groups: bool
    has_local_writes: bool


def outage(view: RingView, dead: Collection[NodeId]) -> Obstacle | None:
    """Describe an absence that is so large that it is more likely a cut than lost machines."""
    living = [member for member in view.members if member.node not in dead]
    machines = machines_of(view.members)
    sites = {member.location.datacenter for member in living}
    for location in machines.values():
        if location.datacenter not in sites:
            text = f"all nodes of datacenter {location.datacenter} are down"
            return Obstacle(Cause.DATACENTER_DOWN, text)
    if 3 * len(machines_of(living)) < 2 * len(machines):
        return Obstacle(Cause.MACHINES_DOWN, "more than a third of the machines are down")
    return None


def check_change(
    view: RingView,
    keyspaces: Iterable[tuple[str, Moved]],
    *,
    dead: Collection[NodeId],
    recovering: Collection[NodeId],
) -> Obstacle | None:
    """Describe why the view's change would lose writes or copies, or could not finish."""
    token_map = TokenMap(view)
    for moved, name in {moved: name for name, moved in reversed([*keyspaces])}.items():
        for sides in _moves(token_map, moved.replication):
            if obstacle := _blocked(sides, name, moved, token_map, dead, recovering):
                return obstacle
        if obstacle := lost_redundancy(view, token_map, moved.replication, name):
            return obstacle
    return None


def lost_redundancy(
    view: RingView, token_map: TokenMap, replication: Replication, name: str
) -> Obstacle | None:
    """Describe how the view's change would leave a keyspace fewer copies or failure domains."""
    members = {member.node: member for member in (*view.members, *view.next_members)}
    moves = _moves(token_map, replication)
    before = _fewest([[members[node] for node in sides.old] for sides in moves])
    after = _fewest([[members[node] for node in sides.new] for sides in moves])
    # SimpleStrategy promises nothing about racks and datacenters.
    kept = 2 if replication.is_simple else len(_DOMAINS)
    for domain, had, left in zip(_DOMAINS[:kept], before, after, strict=False):
        if left < had and domain == "copies":
            text = f"too few nodes are left for {had} copies of keyspace {name}"
            return Obstacle(Cause.FEWER_COPIES, text, "add a node", name)
        if left < had:
            one = domain.removesuffix("s")
            domains = one if left == 1 else domain
            text = f"some rows of keyspace {name} would be in {left} {domains}, not in {had}"
            remedy = "add a machine" + ("" if one == "machine" else f" to that node's {one}")
            return Obstacle(Cause.FEWER_DOMAINS, text, remedy, name)
    return None


def check_mark(
    token_map: TokenMap,
    replication: Replication,
    name: str,
    dead: NodeId,
    absent: Collection[NodeId],
) -> Obstacle | None:
    """Describe why a keyspace needs a dead node's serial rows, while some nodes are `absent`."""
    site = token_map.datacenter_of[dead]
    for replicas in dict.fromkeys(it.replicas for it in token_map.ranges_of(dead, replication)):
        if sum(node not in absent for node in replicas) < majority(replicas):
            text = f"some rows of keyspace {name} have no majority without node {short(dead)}"
            remedy = "start that node, or drop the keyspace" if len(replicas) < 3 else ""
            return Obstacle(Cause.NO_MAJORITY, text, remedy, name)
        local = [node for node in replicas if token_map.datacenter_of[node] == site]
        if len(local) > 1 and all(node in absent for node in local):
            text = f"some rows of keyspace {name} have no live copy in datacenter {site}"
            return Obstacle(Cause.DATACENTER_DOWN, text, "", name)
    return None


def _moves(token_map: TokenMap, replication: Replication) -> list[Sides]:
    ranges = token_map.ranges(replication)
    return [*dict.fromkeys(it.sides or Sides(it.replicas, it.replicas) for it in ranges)]


def _blocked(
    sides: Sides,
    name: str,
    moved: Moved,
    token_map: TokenMap,
    dead: Collection[NodeId],
    recovering: Collection[NodeId],
) -> Obstacle | None:
    """Play one range's move as the driver would."""
    able = [node for node in sides.old if node not in dead and node not in recovering]
    unable = tuple(node for node in sides.old if node not in able)
    absent = " and ".join(f"node {short(node)}" for node in unable)
    # More copies help only where a single absent replica is too many.
    more_copies = "give the keyspace 3 copies" if len(sides.old) < 3 else ""
    if moved.has_groups and len(able) < majority(sides.old):
        text = f"some rows of keyspace {name} have no majority of their copies without {absent}"
        return Obstacle(Cause.NO_MAJORITY, text, more_copies, name, unable)
    if sorted(sides.old) == sorted(sides.new):
        return None
    for node in sides.new:
        if node in dead and node not in sides.old:
            text = f"node {short(node)}, which would receive rows, is down too"
            return Obstacle(Cause.RECEIVER_DOWN, text, "", name, (node,))
    move = move_of(sides, moved.replication, token_map.datacenter_of.get)
    merged = {
        node: sources_of(node, move, is_able=able.__contains__)
        for node in sides.new
        if node not in dead
    }
    if not is_fenced(move.overall, able) or not is_covered(move.overall, merged):
        text = f"only {absent} may have some writes at QUORUM to keyspace {name}"
        return Obstacle(Cause.QUORUM_WRITES, text, more_copies, name, unable)
    if moved.has_local_writes and not (is_fenced(move, able) and is_covered(move, merged)):
        text = f"only {absent} may have some writes at LOCAL_QUORUM to keyspace {name}"
        remedy = "give the keyspace at least 2 copies in each of its datacenters"
        return Obstacle(
            Cause.LOCAL_QUORUM_WRITES, text, remedy * (len(unable) == 1), name, unable
        )
    return None


def _fewest(replica_sets: Sequence[Sequence[Member]]) -> list[int]:
    """Return over how few of each of `_DOMAINS` the replicas of some range are spread."""
    spreads = [
        (
            len(replicas),
            len({member.domain for member in replicas}),
            len({member.location for member in replicas}),
            len({member.location.datacenter for member in replicas}),
        )
        for replicas in replica_sets
    ]
    return [min(counts) for counts in zip(*spreads, strict=True)]
