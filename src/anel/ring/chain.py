"""The chain layout: few tokens, evenly spaced, so that a node shares rows with few others.

::

    tokens     a     b     c     d     e     a ...
    replicas   abc   bcd   cde   dea   eab          each node is in three sets, in a ring of any size

Each datacenter has a chain of its own. `anel.ring.chain_order` orders its tokens, and this module
places them: a node's arcs (the ranges that end at its tokens) are proportional to its capacity, and
tokens move only until each arc is within SLACK of its ideal size. Pinned nodes keep their tokens,
and the chain is laid out as if they were not there.

Tokens are ends of leaves (CORRECTNESS 7). Nothing is drawn at random.

Unequal capacities, and three machines with unequal numbers of nodes, take up to four times the
tokens. A change between two such counts can move half of all copies.

Source: docs/design/ring-changes.md#chains-and-vnodes.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import accumulate
from math import inf

import msgspec

from anel.data.replication import Replication
from anel.data.token import leaf_end, leaf_of
from anel.env import NodeId
from anel.limits import LEAVES
from anel.ring.chain_order import Link, amended_order, fresh_order, token_counts
from anel.ring.placement import REDIS_COPIES
from anel.ring.ring_view import Member

SLACK = 0.1  # By so much of its size an arc may be off. Less would make every change move more.
_TURNS_MAX = 16  # Rotations of a new order that are compared.


def chained(
    members: Sequence[Member],
    held: Mapping[NodeId, Sequence[int]] | None = None,
    replications: Collection[Replication] = (),
) -> tuple[Member, ...]:
    """Return the members with their tokens laid out as a chain.

    A member that has no token still gets none.

    Args:
        held: The members' tokens in the present chain, whose rows should stay where they are.
        replications: The keyspaces' replications; the order keeps their replicas on different
            machines.
    """
    chains: dict[str, list[Member]] = {}
    for member in members:
        if member.tokens and not member.is_pinned:
            chains.setdefault(member.location.datacenter, []).append(member)
    held = held or {}
    taken = {leaf_of(token) for each in members if each.is_pinned for token in each.tokens}
    tokens: dict[NodeId, list[int]] = {}
    for datacenter, chain in sorted(chains.items()):
        others = {  # Of the chains still to come, which should not have to give way.
            leaf_of(token)
            for each in members
            if each.location.datacenter > datacenter
            for token in held.get(each.node, ())
        }
        spacing = _spacing(chain, [each.copies_in(datacenter) for each in replications])
        for member, leaf in _laid_out(chain, held, spacing, taken | others):
            tokens.setdefault(member.node, []).append(leaf_end(leaf))
            taken.add(leaf)
    return tuple(
        msgspec.structs.replace(each, tokens=tuple(sorted(tokens.get(each.node, each.tokens))))
        for each in members
    )


def _spacing(chain: Sequence[Member], copies: Sequence[int]) -> int:
    """Return how many consecutive tokens must be of different machines."""
    machines = len({member.domain for member in chain})
    usual = min(REDIS_COPIES, machines)
    if machines == len(chain):
        return usual  # Replicas are different nodes in any order.
    return max([usual, *(count for count in copies if count <= machines)])


def _laid_out(
    chain: Sequence[Member],
    held: Mapping[NodeId, Sequence[int]],
    spacing: int,
    taken: set[int],
) -> list[tuple[Member, int]]:
    """Lay out one datacenter's chain, and return (owner, leaf) for each of its tokens."""
    counts = token_counts(chain, spacing)
    order = amended_order(chain, counts, held, spacing)
    if order is None:
        as_now = sorted(chain, key=lambda member: min(held.get(member.node, ()), default=inf))
        owners = fresh_order(as_now, counts, spacing)
        order = _turned(owners, _arcs(owners, counts), held, taken)
    owners = [link.member for link in order]
    leaves = _untaken(_spaced(order, _arcs(owners, counts)), taken)
    return list(zip(owners, leaves, strict=True))


def _arcs(owners: Sequence[Member], counts: Mapping[NodeId, int]) -> list[float]:
    """Return the ideal size, in leaves, of the arc that ends at each token."""
    weights = [member.capacity / counts[member.node] for member in owners]
    leaves = LEAVES / sum(weights)
    return [weight * leaves for weight in weights]


def _turned(
    owners: Sequence[Member],
    arcs: Sequence[float],
    held: Mapping[NodeId, Sequence[int]],
    taken: Collection[int],
) -> list[Link]:
    """Space a new order evenly, rotated so that nodes are closest to their present tokens."""
    ends = list(accumulate(arcs))
    known = [
        (end, [leaf_of(token) for token in held[member.node]])
        for member, end in zip(owners, ends, strict=True)
        if held.get(member.node)
    ]

    def distance(turn: float) -> float:
        return sum(
            min(abs((end + turn - leaf + LEAVES / 2) % LEAVES - LEAVES / 2) for leaf in leaves)
            for end, leaves in known
        )

    turns = [leaves[0] - end for end, leaves in known[:: len(known) // _TURNS_MAX + 1]]
    between_others = min(taken) + arcs[0] / 2 if taken else -1
    turn = min(turns, key=distance, default=between_others)
    return [
        Link(member, end + turn, is_new=False) for member, end in zip(owners, ends, strict=True)
    ]


def _spaced(order: Sequence[Link], arcs: Sequence[float]) -> list[int]:
    """Return each token's leaf, moving tokens only until every arc is within SLACK.

    A token's offset is its distance from its place in an exact chain, and the offsets of neighbours
    may differ by the slack of the arc between them. `_envelope` finds the nearest valid offsets
    from below and from above. Their mean makes the longest move as short as possible, and does not
    move distant tokens.
    """
    ends = list(accumulate(arcs))
    offsets = [
        None if link.is_new else link.leaf - end for link, end in zip(order, ends, strict=True)
    ]
    below = _envelope([inf if each is None else each for each in offsets], arcs)
    above = _envelope([inf if each is None else -each for each in offsets], arcs)
    leaves = []
    for link, end, low, high in zip(order, ends, below, above, strict=True):
        leaf = end + (low - high) / 2
        is_rounding_error = not link.is_new and abs(leaf - link.leaf) <= 1
        leaves.append(round(link.leaf if is_rounding_error else leaf))
    return leaves


def _envelope(offsets: list[float], arcs: Sequence[float]) -> list[float]:
    """Lower offsets as little as possible, until neighbours differ by at most their slack."""
    twice_around = [*range(len(arcs))] * 2
    for at in twice_around:
        offsets[at] = min(offsets[at], offsets[at - 1] + SLACK * arcs[at])
    for at in reversed(twice_around):
        offsets[at - 1] = min(offsets[at - 1], offsets[at] + SLACK * arcs[at])
    return offsets


def _untaken(leaves: Sequence[int], taken: Collection[int]) -> list[int]:
    """Move each leaf forward to the first free one that lies after its predecessor."""
    found: dict[int, None] = {}
    leaf = leaves[0] - 1
    for wanted in leaves:
        leaf = max(wanted, leaf + 1)
        while leaf % LEAVES in taken or leaf % LEAVES in found:
            leaf += 1
        found[leaf % LEAVES] = None
    return list(found)
