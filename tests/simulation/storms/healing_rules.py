"""The checker's own rule for when a ring may heal, and its check of every ring view.

The rule goes by which machines the storm has taken away, never by what the nodes believe.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from math import inf

from anel.data.replication import Replication, target_of
from anel.data.schema.schema import REDIS
from anel.env import NodeId
from anel.node.node import Node
from anel.ring.ring_view import Change, Member, RingView
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.workloads.cql_clients import KEYSPACE
from anel.simulation.world import MS

COPIES = 3
NOTICED_MS = 10_000  # Every node knows by then that a machine has gone or has returned.
UNNOTICED_MS = 3_000  # A return that is shorter than this may go unnoticed.


class HealingRules:
    """Follows a ring's views, and adds to its complaints.

    Attributes:
        view: The latest view of any node.
        listeners: Called with each later view.
    """

    def __init__(self, ring: SimulatedRing, heal_after_s: int, *, may_forget: bool) -> None:
        self._may_forget = may_forget
        self._ring = ring
        self._world = ring.world
        self._heal_after_ns = heal_after_s * 1000 * MS
        self._absences: dict[NodeId, list[list[float]]] = {}  # Each is a start and an end.
        self._targets: set[tuple[NodeId, ...]] = (
            set()
        )  # The new replicas of the present change.
        self._cut_off: set[NodeId] = set()
        self._informed: Node  # A node that has had the latest view.
        view = ring.machines[0].settings.initial_ring
        assert view is not None
        self.view = view
        self.listeners: list[Callable[[RingView], None]] = []
        self._was_hindered = False  # Whether the present change has met an obstacle.
        self.counts: Counter[str] = Counter()
        ring.watchers.append(self._ring_changed)

    # ------------------------------------------------------------------ who is away

    def went(self, machine: Machine, *, is_cut_off: bool) -> None:
        self._cut_off |= {machine.settings.node} if is_cut_off else set()
        absences = self._absences.setdefault(machine.settings.node, [])
        if not absences or absences[-1][1] < inf:
            absences.append([self._world.now_ns, inf])

    def came(self, machine: Machine) -> None:
        self._absences[machine.settings.node][-1][1] = self._world.now_ns

    def away(self, for_ms: int = 0) -> list[NodeId]:
        """List the nodes that are away, and have been for some time."""
        since_ns = self._world.now_ns - for_ms * MS
        latest = ((node, absences[-1]) for node, absences in self._absences.items())
        return [node for node, (start, end) in latest if start <= since_ns and end == inf]

    def _was_dead_for_long(self, node: NodeId) -> bool:
        """Return whether a node has just been away for as long as healing waits."""
        first_ns = last_ns = -inf
        for start_ns, end_ns in self._absences.get(node, ()):
            if start_ns - last_ns > UNNOTICED_MS * MS:
                first_ns = start_ns
            last_ns = min(end_ns, self._world.now_ns)
            noticed_ns = min(last_ns + UNNOTICED_MS * MS, self._world.now_ns)
            is_recent = self._world.now_ns - last_ns < NOTICED_MS * MS
            if is_recent and noticed_ns - first_ns >= self._heal_after_ns:
                return True
        return False

    # ------------------------------------------------------------------ the rule

    def _prohibition(self, away: Collection[NodeId]) -> str:
        """Return why healing must not begin while some nodes are away, or ""."""
        holders = [member for member in self.view.members if member.tokens]
        living = [member for member in holders if member.node not in away]
        if _sites(holders) - _sites(m for m in self.view.members if m.node not in away):
            return "a site is away"
        if 3 * len(_machines(living)) < 2 * len(_machines(holders)):
            return "more than a third are away"
        for name, replication, replicas in self._replica_sets():
            sites = {member.node: member.location.datacenter for member in holders}
            electorates: list[Collection[NodeId]] = [replicas]
            if name == KEYSPACE and replication.strategy != "SimpleStrategy":
                electorates += (
                    [node for node in replicas if sites[node] == site]
                    for site, _ in replication.factors
                )
            if any(_is_majority(each, away) for each in electorates):
                return "a quorum is away"
        return ""

    def obstacle(self) -> str:
        """Return why the ring need not heal now, or "" if it must."""
        away = self.away()
        holders = [member for member in self.view.members if member.tokens]
        wanted = [member for member in self.view.next_members if member.tokens]
        if self.strands_a_range(away):
            self._was_hindered = True
            return "a quorum of the new replicas is away"
        if not any(member.node in away for member in (*holders, *wanted)):
            return ""
        # A machine of which only some nodes are away may count as away.
        struck = _machines(member for member in holders if member.node in away)
        position = self._informed.log.position
        voters = () if position is None else position.configuration.nodes
        reason = self._prohibition(away) or _fewer(
            holders, [member for member in wanted if member.node not in away]
        )
        if not reason and 3 * len(struck) > len(_machines(holders)):
            reason = "more than a third are away"
        replaced = [voter for voter in voters if not self.view.concerns(voter)]
        if not reason and _is_majority(voters, [*away, *replaced]):
            reason = "the ring's log has no majority"
        self._was_hindered = self._was_hindered or bool(reason)
        return reason

    def allow_rollback(self) -> None:
        """Take it that the present change may have to be given up."""
        self._was_hindered = True

    def strands_a_range(self, away: Collection[NodeId]) -> bool:
        """Return whether most are away of some nodes to which a range may have been handed."""
        return any(_is_majority(each, away) for each in self._targets)

    def _replica_sets(self) -> Iterator[tuple[str, Replication, tuple[NodeId, ...]]]:
        """Yield each keyspace's name and replication with the present replicas of each range."""
        node = self._informed
        for keyspace in node.schema.keyspaces():
            placement = node.schema.placement_of(keyspace)
            for part in node.ring.token_map.ranges(placement):
                replicas = part.replicas if part.sides is None else part.sides.old
                yield keyspace.name, placement, replicas

    # ------------------------------------------------------------------ checks of views

    def follow(self, node: Node) -> None:
        """Take the schema and the token map from a node that has the latest view."""
        self._informed, self.view = node, node.ring.view

    def _ring_changed(self, node: Node) -> None:
        before, view = self.view, node.ring.view
        if view.epoch <= before.epoch:
            return
        self.follow(node)
        self._ring.complaints += (
            f"epoch {view.epoch}: {flaw}" for flaw in self._flaws(before, view)
        )
        if view.change is None:
            self._was_hindered, self._targets = False, set()
        for keyspace in node.schema.keyspaces():
            ranges = node.ring.token_map.ranges(node.schema.placement_of(keyspace))
            self._targets.update(part.sides.new for part in ranges if part.sides)
        for listener in self.listeners:
            listener(view)

    def _flaws(self, before: RingView, view: RingView) -> Iterator[str]:
        places = Counter(member.place for member in view.next_members)
        yield from (f"two members have the place {each}" for each in places if places[each] > 1)
        for member in before.members:
            if (
                member.node in before.out
                and member.place not in places
                and not self._may_forget
            ):
                yield f"the ring has forgotten node {member.node!r}, which was out"
        if view.accepted_losses or (view.change and view.change.lost):
            yield "the ring has accepted a loss by itself"
        if view.change is not None:
            was_out = (before.change or before).out
            if going := [node for node in view.change.out if node not in was_out]:
                yield from self._flaws_of_healing(before, view.change, going)
        elif before.change is not None:
            self.counts["outs"] += sum(node not in before.out for node in view.out)
            back = [m for m in view.members if m.tokens and m.node in before.out]
            self.counts["returns from out"] += len(back)
            yield from self._flaws_of_shares(back)
            if view.members != before.change.members:
                self.counts["changes rolled back"] += 1
                if not self._was_hindered and not self._has_lost_a_newcomer(before):
                    yield f"a change was rolled back without need: {before.change.what}"

    def _flaws_of_healing(
        self, before: RingView, change: Change, going: list[NodeId]
    ) -> Iterator[str]:
        self.counts["changes extended by healing"] += before.change is not None
        # To a node that was cut off the others seemed dead, and with so short a wait it may
        # blame one of them before it has missed the rest.
        is_due = all(map(self._was_dead_for_long, going))
        if not is_due and not any(map(self._was_dead_for_long, sorted(self._cut_off))):
            yield f"healing began too early: {change.what}"
        # A crash breaks connections, so it is noticed much sooner than a cut.
        crashed = [node for node in self.away(UNNOTICED_MS) if node not in self._cut_off]
        known = [*self.away(NOTICED_MS), *crashed, *(it for it in going if it in self.away())]
        holders = [member for member in before.next_members if member.tokens]
        staying = [member for member in change.members if member.tokens]
        if reason := self._prohibition(known) or _fewer(holders, staying):
            yield f"healing began although {reason}: {change.what}"

    def _flaws_of_shares(self, back: list[Member]) -> Iterator[str]:
        """Complain about returned nodes that have less than a third of an even share."""
        holders = [member for member in self.view.members if member.tokens]
        node = self._informed
        redis = node.schema.keyspace(REDIS)
        assert redis is not None
        placement = node.schema.placement_of(redis).by_token()  # One group ignores the shares.
        for member in back:
            site = member.location.datacenter
            peers = [each for each in holders if each.location.datacenter == site]
            shares = [node.ring.token_map.share(each.node, placement) for each in peers]
            if 3 * len(peers) * shares[peers.index(member)] < sum(shares):
                yield f"node {member.node!r} has returned to a small share: {shares}"

    def _has_lost_a_newcomer(self, view: RingView) -> bool:
        """Return whether a node that was to get its first tokens has been away."""
        holders = [member.node for member in view.members if member.tokens]
        coming = (m.node for m in view.next_members if m.tokens and m.node not in holders)
        return any(map(self._was_dead_for_long, coming))

    def missing_copies(self) -> list[str]:
        """List the keyspaces of which some rows lack a replica on a machine that serves."""
        serving = {machine.settings.node for machine in self._ring.living()}
        domains = {member.node: member.domain for member in self.view.members}
        short = (
            name
            for name, placement, replicas in self._replica_sets()
            if target_of(placement).total < COPIES
            or len({domains[node] for node in replicas if node in serving}) < COPIES
        )
        return [f"rows of {name} have too few copies" for name in dict.fromkeys(short)]


def _is_majority(nodes: Collection[NodeId], away: Collection[NodeId]) -> bool:
    return 2 * sum(node in away for node in nodes) > len(nodes)


def _machines(members: Iterable[Member]) -> set[str]:
    return {member.domain for member in members}


def _sites(members: Iterable[Member]) -> set[str]:
    return {member.location.datacenter for member in members}


def _fewer(before: list[Member], after: list[Member]) -> str:
    """Return what a row's copies would have fewer of, or ""."""
    if len(_machines(after)) < min(COPIES, len(_machines(before))):
        return "too few machines would be left"
    racks = [len({member.location for member in each}) for each in (before, after)]
    return "too few racks would be left" * (racks[1] < min(COPIES, racks[0]))
