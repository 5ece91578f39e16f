"""Applies a ring's token layout to a ring change, and measures the result.

It finds how many rows would move, and whether two copies of a row would share a machine.

Source: docs/design/ring-changes.md#chains-and-vnodes.
"""

from collections.abc import Collection, Sequence

import msgspec

from anel.data.replication import Replication
from anel.env import NodeId
from anel.limits import LEAVES, VNODES_PER_NODE
from anel.ring.allocation import tokens_for_joiner
from anel.ring.chain import chained
from anel.ring.ring_view import Member, RingView, machines_of
from anel.ring.token_map import TokenMap


def next_chain(
    view: RingView,
    members: tuple[Member, ...],
    replications: Collection[Replication],
    *,
    is_asked: bool = False,
) -> tuple[Member, ...]:
    """Return the members that a chain will have after a change, with their new tokens.

    The chain is derived from the tokens at which the rows are now, never from an earlier target of
    the same change, so requests that extend a change move no more than if they had come together.

    Args:
        members: The members after the change. A newcomer comes with any free token, or with the
            tokens of the member that it replaces.
        is_asked: An operator has requested the layout, so it is checked even if no node joins
            or leaves.
    """
    if not view.is_chain:
        return chained(members, {}, replications)
    staying = [member.node for member in members if member.tokens]
    vacated = [member.tokens for member in view.members if member.node not in staying]
    held = {member.node: member.tokens for member in members if member.tokens in vacated}
    held |= {member.node: member.tokens for member in view.members if member.node in staying}
    holders = sum(bool(member.tokens) for member in view.members)
    if not is_asked and len(staying) == holders and all(map(held.get, staying)):
        same = tuple(
            msgspec.structs.replace(each, tokens=held[each.node]) if each.tokens else each
            for each in members
        )
        if not any(shared_machine(same, each) for each in replications):
            return same
    return chained(members, held, replications)


def with_vnodes(members: Sequence[Member]) -> tuple[Member, ...]:
    """Give the members of a chain the vnodes that they would get by joining one after another."""
    done = [member for member in members if member.is_pinned or not member.tokens]
    for member in members:
        if member.tokens and not member.is_pinned:
            holders = [each for each in done if each.tokens]
            tokens = tokens_for_joiner(
                holders, VNODES_PER_NODE, member.capacity, member.location
            )
            done.append(msgspec.structs.replace(member, tokens=tuple(tokens)))
    return tuple(msgspec.structs.replace(member, is_pinned=False) for member in done)


def shared_machine(members: tuple[Member, ...], replication: Replication) -> str:
    """Return a machine that needlessly holds two copies of some row, or "" if there is none.

    Two copies on one machine are needless if there are at least as many machines as copies.
    """
    if len(machines_of(members)) == sum(bool(member.tokens) for member in members):
        return ""
    ranges = TokenMap(RingView(b"", 0, members)).ranges(replication)
    for datacenter, copies in replication.factors:
        domains = {
            member.node: member.domain
            for member in members
            if member.tokens and datacenter in ("", member.location.datacenter)
        }
        if len(set(domains.values())) < copies:
            continue
        for part in ranges:
            held = [domains[node] for node in part.replicas if node in domains]
            if len(set(held)) < len(held):
                return max(held, key=held.count)
    return ""


def shared_machine_reason(keyspace: str, machine: str, *, is_chain: bool) -> str:
    """Return a message that explains why a keyspace cannot be placed, and what would help."""
    remedy = (
        "use NetworkTopologyStrategy if the ring has several datacenters, and give nodes that "
        "share a machine no `tokens`"
        if is_chain
        else "run `anel ring --token-layout chain`, or give each machine a rack of its own and "
        "use NetworkTopologyStrategy"
    )
    return (
        f"some rows of keyspace {keyspace} would have two copies on machine {machine}: {remedy}"
    )


def moved_share(view: RingView, replication: Replication) -> float:
    """Return how much of a keyspace the change copies, as a fraction of what is stored."""
    moved = total = 0
    for part in TokenMap(view).ranges(replication):
        old, new = part.sides or (part.replicas, part.replicas)
        moved += len(part.leaves) * sum(node not in old for node in new)
        total += len(part.leaves) * len(old)
    return moved / max(total, LEAVES)


def receivers_of(view: RingView, replication: Replication) -> set[NodeId]:
    """Return the nodes that get rows of a keyspace in the view's change."""
    moving = [part.sides for part in TokenMap(view).ranges(replication) if part.sides]
    return {node for old, new in moving for node in new if node not in old}
