"""Judges whether a ring change could make things worse.

Healing begins no such change, and an operator who asks for one is warned of lost redundancy. Each
function returns a reason in words, or "" if there is none.

Source: CORRECTNESS 32; decision 0117.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from anel.data.replication import Replication
from anel.env import NodeId, short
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


def outage(view: RingView, dead: Collection[NodeId]) -> str:
    """Describe an absence that is so large that it is more likely a cut than lost machines."""
    living = [member for member in view.members if member.node not in dead]
    machines = machines_of(view.members)
    sites = {member.location.datacenter for member in living}
    for location in machines.values():
        if location.datacenter not in sites:
            return f"all nodes of datacenter {location.datacenter} are down"
    if 3 * len(machines_of(living)) < 2 * len(machines):
        return "more than a third of the machines are down"
    return ""


def harm(
    view: RingView,
    keyspaces: Iterable[tuple[str, Moved]],
    *,
    dead: Collection[NodeId],
    recovering: Collection[NodeId],
) -> str:
    """Describe why the view's change would lose writes or copies, or could not finish."""
    token_map = TokenMap(view)
    for moved, name in {moved: name for name, moved in reversed([*keyspaces])}.items():
        for sides in _moves(token_map, moved.replication):
            if reason := _blocked(sides, moved, token_map, dead, recovering):
                return reason.format(name)
        if reason := lost_redundancy(view, token_map, moved.replication, name):
            return reason
    return ""


def lost_redundancy(
    view: RingView, token_map: TokenMap, replication: Replication, name: str
) -> str:
    """Describe how the view's change would leave a keyspace fewer copies or failure domains."""
    members = {member.node: member for member in (*view.members, *view.next_members)}
    moves = _moves(token_map, replication)
    before = _fewest([[members[node] for node in sides.old] for sides in moves])
    after = _fewest([[members[node] for node in sides.new] for sides in moves])
    # SimpleStrategy promises nothing about racks and datacenters.
    kept = 2 if replication.strategy == "SimpleStrategy" else len(_DOMAINS)
    for domain, had, left in zip(_DOMAINS[:kept], before, after, strict=False):
        if left < had and domain == "copies":
            return f"too few nodes are left for {had} copies of keyspace {name}"
        if left < had:
            domains = domain.removesuffix("s") if left == 1 else domain
            return f"some rows of keyspace {name} would be in {left} {domains}, not in {had}"
    return ""


def _moves(token_map: TokenMap, replication: Replication) -> list[Sides]:
    ranges = token_map.ranges(replication)
    return [*dict.fromkeys(it.sides or Sides(it.replicas, it.replicas) for it in ranges)]


def _blocked(
    sides: Sides,
    moved: Moved,
    token_map: TokenMap,
    dead: Collection[NodeId],
    recovering: Collection[NodeId],
) -> str:
    """Play one range's move as the driver would; the reason has `{}` for the keyspace's name."""
    able = [node for node in sides.old if node not in dead and node not in recovering]
    absent = " and ".join(f"node {short(node)}" for node in sides.old if node not in able)
    if moved.has_groups and len(able) < majority(sides.old):
        return f"some rows of keyspace {{}} have no majority of their copies without {absent}"
    if sorted(sides.old) == sorted(sides.new):
        return ""
    for node in sides.new:
        if node in dead and node not in sides.old:
            return f"node {short(node)}, which would receive rows, is down too"
    move = move_of(sides, moved.replication, token_map.datacenter_of.get)
    merged = {
        node: sources_of(node, move, is_able=able.__contains__)
        for node in sides.new
        if node not in dead
    }
    levels = [("QUORUM", move.overall), *([("LOCAL_QUORUM", move)] * moved.has_local_writes)]
    for level, each in levels:
        if not is_fenced(each, able) or not is_covered(each, merged):
            return f"only {absent} may have some writes at {level} to keyspace {{}}"
    return ""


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
