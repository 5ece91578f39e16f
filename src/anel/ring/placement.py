"""Where copies go when somebody only says how many there are: the loss of a rack takes few.

    one rack               SimpleStrategy: any node is as good as another
    several racks          NetworkTopologyStrategy, so on distinct racks first
    several datacenters    the same; each datacenter gets a copy before any gets a second one,
                           and what is left goes where racks are without a copy

The number is that of all copies, whatever there are of datacenters: so QUORUM is a majority of
it. A placement that stands is kept, for moving it moves rows: see `kept`.

Source: decision 0024.
"""

from collections import Counter
from collections.abc import Sequence

import msgspec

from anel.data.replication import Replication, by_datacenter, simple
from anel.ring.ring_view import Location, Placed

REDIS_COPIES = 3  # Unless a setting or an ALTER says how many.


def spread(copies: int, places: Sequence[tuple[str, str]]) -> Replication:
    """Choose a placement of so many copies.

    Args:
        copies: Of each row, in the whole ring: at least 1.
        places: Of each node that holds rows, its datacenter and rack.
    """
    racks = Counter(datacenter for datacenter, _ in dict.fromkeys(places))
    if copies == 1 or racks.total() <= 1:
        return simple(copies)
    nodes = Counter(datacenter for datacenter, _ in places)
    given = dict.fromkeys(sorted(nodes), 0)

    def reluctance(datacenter: str) -> tuple[bool, int, bool, int]:
        had = given[datacenter]
        return had >= nodes[datacenter], had, had >= racks[datacenter], -nodes[datacenter]

    for _ in range(copies):
        given[min(given, key=reluctance)] += 1
    return by_datacenter(given)


def kept(present: Replication, copies: int, places: Sequence[tuple[str, str]]) -> Replication:
    """Return the present placement if it is one of so many copies and has nodes for them.

    Else the copies are spread. Arguments are those of `spread`.
    """
    nodes = Counter(datacenter for datacenter, _ in places)
    has_room = present.strategy == "SimpleStrategy" or all(
        nodes[datacenter] >= count for datacenter, count in present.factors
    )
    return present if present.total == copies and has_room else spread(copies, places)


def grown(placed: Sequence[Placed], places: Sequence[Location]) -> tuple[Placed, ...]:
    """Give keyspaces that grow with the ring as many copies as it can hold.

    While there are more and more of them they go to other racks; once they are all there they
    stay, whoever joins.

    Args:
        placed: All that the ring places; the others stay as they are.
        places: Where the nodes stand that hold rows.
    """
    copies = min(REDIS_COPIES, len(places))
    return tuple(
        msgspec.structs.replace(each, replication=kept(each.replication, copies, places))
        if each.grows
        else each
        for each in placed
    )
