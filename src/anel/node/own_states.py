"""The state that a node gossips about itself, and feature checks on the state of its peers."""

from collections.abc import Iterable
from enum import IntEnum

from anel.data.log_entry import LOG_TABLE_ID
from anel.env import NodeId
from anel.membership.membership import Membership
from anel.metadata.change_draft import HAS_OWN_TOKENS, MACHINE
from anel.node.settings import NodeSettings
from anel.storage.store import Store

DAMAGE_CHARS_MAX = 500
_ENCRYPTION_KEYS = "encryption_keys"  # Between nodes: never change.


class Feature(IntEnum):
    """Capabilities that earlier releases lack. A node gossips the highest one that it supports.

    Use a feature only once `RingHistory` says that all nodes support it.
    """

    LONG_KEYS = 1  # Keys over 65,535 bytes; prepared statement ids independent of USE.
    ROLES = 2  # ROLES entries in the ring's log.
    DOOR_CALLS = 3  # The DOOR message; Redis programs that report what they changed.
    FILES = 4  # Programs in the language FILES.
    INDEXES = 5  # A schema with indexes, and reads that use them.
    GROUPS = 6  # Raft groups, and the switch to them from Paxos rounds.
    RESTORE_KEYS = 7  # Programs that restore Redis keys with their elements.
    DYNAMODB = 8  # Programs on DynamoDB's items, and its indexes.
    ORDERED_CREATIONS = 9  # A schema that forgets dropped tables.
    QUEUES = 10  # Programs on the queues of SQS and the topics of SNS.
    RESP_FUNCTIONS = 11  # Redis's libraries of functions, and CLIENT PAUSE.
    VIEWS = 12  # CQL's views, masks, SASI and vector indexes; paging states of format 2.
    REDIS_TRANSACTIONS = 13  # Locks on the partitions of Redis's keys.
    KAFKA = 14  # Programs on Kafka's topics, logs, groups and transactions.
    CHANGE_TOPICS = 15  # CQL programs that record their changes.
    QUIET_GROUPS = 16  # Reads at replicas, and groups that go quiet while they are idle.
    TABLE_IDS = 17  # The option in which a CQL table keeps the id of WITH ID.
    AWS_SETTINGS = 18  # Encryption and recovery in a table's settings; a topic's message size.
    LEADER_EPOCHS = 19  # Kafka's leader epoch rises, and is stored with the topics.
    BUNDLES = 20  # Cross-partition programs; views with one group for each replica set.
    SHARD_HANDOVERS = 21  # Nodes ask each other for the shards of functions, and invoke them.
    NAMED_GRANTS = 22  # Grants on one queue, topic, group or transactional id, or on a prefix.
    CHAINS = 23  # Ring views with a chain of tokens, or with named machines.
    CHECKPOINTS = 24  # The CHECKPOINT message, for backups of one instant.
    OBJECTS = 25  # Programs on the buckets and objects of S3.
    TRANSACTION_EPOCHS = 26  # Programs that end a Kafka transaction's epoch, or abort it.
    LOG_PARTS = 27  # Kafka's logs move their older batches into parts.
    CONSUMER_PROTOCOL = 28  # Kafka's groups with the consumer protocol of KIP-848.
    PUBLIC_OBJECTS = 29  # What S3's buckets show to everyone; Lambda's client context.
    SCRIPT_BATCHES = 30  # Redis's scripts travel in batches, and by their digests.
    RESTORE_CLAIMS = 31  # Restores claim objects, and keep their progress in the ring.
    SHORT_LEASES = 32  # Requests renew their leases on parts; dropped streams are erased.
    APPENDED_PARTS = 33  # Kafka's large batches are written as parts at once.
    RELEASE_0_6 = 34  # The messages and stored forms that release 0.6 adds.


def level_of(settings: NodeSettings) -> int:
    """Return the highest feature that a node supports."""
    return int(settings.feature_level or max(Feature))


def nodes_without(
    feature: Feature, nodes: Iterable[NodeId], membership: Membership
) -> list[NodeId]:
    """Return the nodes that lack a feature, or have not yet gossiped their feature level."""
    told = {node: membership.endpoint(node) for node in nodes if node != membership.own.node}
    return [
        node
        for node, each in told.items()
        if each is None or int(each.states.get("level", 0)) < feature
    ]


def nodes_without_key(
    fingerprint: str, nodes: Iterable[NodeId], membership: Membership
) -> list[NodeId]:
    """Return the nodes that have not gossiped the fingerprint of this encryption key."""
    told = {node: membership.endpoint(node) for node in nodes if node != membership.own.node}
    return [
        node
        for node, each in told.items()
        if each is None or fingerprint not in str(each.states.get(_ENCRYPTION_KEYS, "")).split()
    ]


def states_of(settings: NodeSettings, store: Store) -> dict[str, str | int]:
    """Return the gossip entries for this node's release, doors, keys and store health."""
    number = {} if settings.number is None else {"number": settings.number}
    keys = settings.encryption_keys
    # `anel up` repeats in `tokens` what it has listed in the initial ring; nobody chose those.
    has_own_tokens = settings.tokens and settings.initial_ring is None
    return {
        "release": settings.release,
        **number,
        **({MACHINE: settings.machine} if settings.machine else {}),
        **({HAS_OWN_TOKENS: 1} if has_own_tokens else {}),
        **({"host": settings.host} if settings.host else {}),
        **({} if settings.process is None else {"process": settings.process}),
        **({_ENCRYPTION_KEYS: " ".join(keys)} if keys else {}),
        "recovering": int(store.recovering),
        "damage": store.damage[:DAMAGE_CHARS_MAX],
        "level": level_of(settings),
        **dict(settings.doors),
    }


def rows_in(store: Store) -> int:
    """Return the number of records in a store, excluding the ring's log."""
    return sum(store.summary(table).rows for table in store.tables() if table != LOG_TABLE_ID)
