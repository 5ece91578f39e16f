"""Chooses the voters of the ring's log, and tracks which of them are able to vote.

::

    machines in the ring   1  2  3  4  5 or more
    voters                 1  1  3  3  5

The number is odd, since one more would enlarge the majority without tolerating another failure.
Voters are on different machines, spread over datacenters and racks. Every member applies every
entry, so the loss of voters blocks new changes but loses no decided ones.

The log should survive the loss of the same datacenters as keyspace `redis` does. Where five voters
cannot be placed like that, there are three (docs/design/schema.md#voters).
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from anel.data.log_entry import Configuration, Voter
from anel.env import NodeId
from anel.limits import LOG_VOTERS_MAX
from anel.membership.membership import Membership
from anel.metadata.log_store import LogStore
from anel.ring.placement import main_datacenter, redis_placement
from anel.ring.ring import Ring
from anel.ring.ring_view import Member, RingView, machines_of


def voters_wanted(machines: int) -> int:
    """Return the number of voters for a ring of this size."""
    return min(LOG_VOTERS_MAX, machines - 1 + machines % 2)


def _wanted_of(members: Iterable[Member]) -> int:
    return voters_wanted(len({member.domain for member in members}))


def first_voters(view: RingView) -> list[Voter]:
    """Choose the voters of a new log. Every node derives the same ones from the same view."""
    return _filled([], view.members, _wanted_of(view.members), {})


def next_voters(
    made: Configuration, view: RingView, stores: Mapping[NodeId, bytes]
) -> list[Voter] | None:
    """Choose the voters of the next configuration.

    Current voters stay unless their datacenter has too many, and live members fill the vacancies.
    A voter that lost its store is named again with the new incarnation.

    Args:
        made: The current configuration.
        stores: The store incarnation of each live member.

    Returns:
        None if the voters need no change, or cannot be improved now.
    """
    staying = {each.node: each for each in view.members if each.tokens}  # The others leave.
    kept = [
        Voter(v.node, stores.get(v.node, v.store)) for v in made.voters if v.node in staying
    ]
    apart = list({staying[voter.node].domain: voter for voter in kept}.values())
    wanted = _wanted_of(staying.values())
    living = [member for member in staying.values() if member.node in stores]
    if seats := _seats(view, wanted):
        wanted = seats.total
        chosen = _seated(apart, living, seats, stores, staying)
    else:
        chosen = _filled(apart[:wanted], living, wanted, stores, everyone=view.members)
    if len(chosen) < wanted:
        chosen = kept  # Too few members are alive, and an even number would not help.
    chosen.sort()
    return None if tuple(chosen) == made.voters or not chosen else chosen


class _Seats(NamedTuple):
    """How many voters there are in all, and how many each datacenter may have at most."""

    total: int
    limits: dict[str, int]


def _seats(view: RingView, wanted: int) -> _Seats | None:
    """Limit the datacenters' voters, so that the log has its majority where `redis` has.

    Of three or more datacenters, none has a majority. Of two, the same one has both. In all other
    cases any voters will do, and the result is None.
    """
    machines = Counter(place.datacenter for place in machines_of(view.members).values())
    main = main_datacenter(redis_placement(view.placed))
    if len(machines) < 2 or bool(main) != (len(machines) == 2):
        return None
    for total in range(wanted, 2, -2):
        limits = {name: total if name == main else total // 2 for name in machines}
        if sum(min(count, limits[name]) for name, count in machines.items()) >= total:
            return _Seats(total, limits)
    return None


def _seated(
    present: Sequence[Voter],
    living: Sequence[Member],
    seats: _Seats,
    stores: Mapping[NodeId, bytes],
    members: Mapping[NodeId, Member],
) -> list[Voter]:
    """Choose voters within the datacenters' limits; return too few if that is not possible now."""
    left, kept = dict(seats.limits), list[Voter]()
    for voter in sorted(present, key=lambda each: each.node not in stores):
        datacenter = members[voter.node].location.datacenter
        if left[datacenter] and len(kept) < seats.total:
            left[datacenter] -= 1
            kept.append(voter)
    if len(kept) < len(present) and any(voter.node not in stores for voter in kept):
        return []  # To unseat a voter while another one is dead could cost the majority.
    everyone = list(members.values())
    return _filled(kept, living, seats.total, stores, everyone=everyone, limits=seats.limits)


def anew_voters(view: RingView, stores: Mapping[NodeId, bytes]) -> list[Voter]:
    """Choose the voters of a recovered log from the members listed in `stores`."""
    living = [member for member in view.members if member.node in stores]
    able = [member for member in living if member.tokens] or living
    return _filled([], able, _wanted_of(able), stores)


def _filled(
    kept: Sequence[Voter],
    candidates: Sequence[Member],
    wanted: int,
    stores: Mapping[NodeId, bytes],
    *,
    everyone: Sequence[Member] = (),
    limits: Mapping[str, int] | None = None,
) -> list[Voter]:
    """Add voters until there are `wanted`, each from the least represented datacenter and rack."""
    places = {member.node: member.location for member in (*everyone, *candidates)}
    chosen = list(kept)
    domains = {member.node: member.domain for member in (*everyone, *candidates)}
    left = [m for m in candidates if all(domains[voter.node] != m.domain for voter in chosen)]
    while left and len(chosen) < wanted:
        taken = [places[voter.node] for voter in chosen if voter.node in places]
        best = min(
            left,
            key=lambda member: (
                sum(place.datacenter == member.location.datacenter for place in taken),
                sum(place == member.location for place in taken),
                member.node,
            ),
        )
        left = [member for member in left if member.domain != best.domain]
        datacenter = best.location.datacenter
        if (
            not limits
            or sum(each.datacenter == datacenter for each in taken) < limits[datacenter]
        ):
            chosen.append(Voter(best.node, stores.get(best.node, b"")))
    return chosen


class Electorate:
    """Reports which voters of the current configuration can vote, according to gossip."""

    def __init__(self, ring: Ring, membership: Membership, store: LogStore) -> None:
        self._ring = ring
        self._membership = membership
        self._store = store

    def can_vote(self, node: NodeId) -> bool:
        """Return whether a voter is alive and still has the store that the configuration names."""
        return self._membership.is_alive(node) and not self.has_lost_store(node)

    def has_lost_store(self, node: NodeId) -> bool:
        """Return whether a voter is alive with another store than the configuration names."""
        position = self._store.position
        if position is None:
            return True
        named = position.configuration.store_of(node)
        return self.stores().get(node, named) != named

    def lost_for_good(self) -> list[NodeId]:
        """List the voters that lost their stores if the rest are not a majority; otherwise none."""
        position = self._store.position
        if position is None:
            return []
        configuration = position.configuration
        lost = [node for node in configuration.nodes if self.has_lost_store(node)]
        return lost if len(configuration.voters) - len(lost) < configuration.required else []

    def are_too_few(self) -> bool:
        """Return whether more members are to vote than do, as just after the ring has grown."""
        position, ring = self._store.position, self._ring
        if position is None or not ring.is_formed:
            return False
        made = position.configuration
        chosen = next_voters(made, ring.view, self.stores()) or ()
        return len(chosen) > sum(node in ring.members for node in made.nodes)

    def stores(self) -> dict[NodeId, bytes]:
        """Return the store incarnation that each live member gossips."""
        stores = {self._ring.self_id: self._store.incarnation}
        for node in self._membership.live_peers():
            endpoint = self._membership.endpoint(node)
            told = None if endpoint is None else endpoint.states.get("log_store")
            if isinstance(told, str):
                stores[node] = bytes.fromhex(told)
        return stores
