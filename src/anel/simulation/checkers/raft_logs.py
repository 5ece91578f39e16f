"""Checks Raft's log matching: two logs that share an entry are the same up to it.

A violation may stay hidden from clients until that member leads, which few storms last to see.

Source: Ongaro and Ousterhout (2014), figure 3.
"""

from collections.abc import Iterable, Iterator

from anel.node.node import Node
from anel.raft.log import GroupLog


def mismatched_logs(node: Node, others: Iterable[Node]) -> Iterator[str]:
    """Describe where the logs of a node contradict those of other nodes."""
    for other in others:
        for group, member in node.groups.members.items():
            peer = other.groups.members.get(group)
            if peer is not None and (index := _mismatch(member.log, peer.log)):
                yield f"two logs of group {group} share an entry, but not entry {index} before it"


def _mismatch(one: GroupLog, other: GroupLog) -> int:
    """Return an index at which two logs differ although they agree at a later one, or 0."""
    has_matched = False
    for index in range(min(one.last, other.last), max(one.compacted, other.compacted), -1):
        if one.head_of(index) == other.head_of(index):
            has_matched = True
        elif has_matched:
            return index
    return 0
