"""What a node says of itself, for gossip to spread, and what others may rely on."""

from collections.abc import Iterable
from enum import IntEnum

from anel.data.log_entry import LOG_TABLE_ID
from anel.env import NodeId
from anel.membership.membership import Membership
from anel.node.settings import NodeSettings
from anel.storage.store import Store

DAMAGE_CHARS_MAX = 500
_ENCRYPTION_KEYS = "encryption_keys"  # Between nodes: never change.


class Feature(IntEnum):
    """What not every release knows. A node tells the last one it knows; the first tell none.

    What an earlier release would trip over is used once `nodes_without` finds nobody.
    """

    LONG_KEYS = 1  # Beyond 65,535 bytes; ids of prepared statements do not depend on USE.
    ROLES = 2  # Entries of the ring's log about roles.
    DOOR_CALLS = 3  # The message DOOR; programs of the Redis door that tell what they changed.
    FILES = 4  # Programs that name files.
    INDEXES = 5  # A schema with indexes, and reads that use them.
    GROUPS = 6  # Raft groups, also in a ring that has agreed by rounds so far.
    RESTORE_KEYS = 7  # Programs that restore Redis keys with their elements.
    DYNAMODB = 8  # Programs on DynamoDB's items, and its indexes.


def nodes_without(
    feature: Feature, nodes: Iterable[NodeId], membership: Membership
) -> list[NodeId]:
    """Return which of some nodes do not know a feature, or have not said so yet."""
    told = {node: membership.endpoint(node) for node in nodes if node != membership.own.node}
    return [
        node
        for node, each in told.items()
        if each is None or int(each.states.get("level", 0)) < feature
    ]


def nodes_without_key(
    fingerprint: str, nodes: Iterable[NodeId], membership: Membership
) -> list[NodeId]:
    """Return which of some nodes cannot decrypt what a key encrypts, or have not said so yet."""
    told = {node: membership.endpoint(node) for node in nodes if node != membership.own.node}
    return [
        node
        for node, each in told.items()
        if each is None or fingerprint not in str(each.states.get(_ENCRYPTION_KEYS, "")).split()
    ]


def states_of(settings: NodeSettings, store: Store) -> dict[str, str | int]:
    """Return who it is, where its doors are, and how its store fares."""
    number = {} if settings.number is None else {"number": settings.number}
    keys = settings.encryption_keys
    return {
        "release": settings.release,
        **number,
        **({_ENCRYPTION_KEYS: " ".join(keys)} if keys else {}),
        "recovering": int(store.recovering),
        "damage": store.damage[:DAMAGE_CHARS_MAX],
        "level": max(Feature),
        **dict(settings.doors),
    }


def rows_in(store: Store) -> int:
    """Count the records of all tables in a store, but for those of the ring's own log."""
    return sum(store.summary(table).rows for table in store.tables() if table != LOG_TABLE_ID)
