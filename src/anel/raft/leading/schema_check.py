"""What a leader knows of its followers' schemas, so that no write misses its table's stream.

A schema's *version* is the stamp of the last change of any table's options (`Schema.altered_at`).
It falls when that table is dropped.
The ring's log orders these stamps, so a schema has every such change up to its version. Each reply
to a heartbeat has the version that its sender has on disk. Four rules follow:

    a leader evaluates no write that a stream could record until it `is_current`
    a stream counts as enabled once its version `is_shared` in each group of its table
    a leader lists the last outboxes of a table only if it shares the version and `is_settled`
    a group opens ranges only once the version of their last leader `is_shared` in it

A backup from a clock that was far ahead can hold later stamps than the ring's. Until the ring's
clock has passed them, a leader that was cut off may still miss a stream.

Source: CORRECTNESS 36; docs/design/aws.md#streams.
"""

from anel.env import NodeId


def pack_version(version: int) -> int:
    """Return a version as a reply to a heartbeat has it. Between nodes: never change."""
    return version + 1


class SchemaCheck:
    """The versions that the followers have reported during one term of this node as their leader.

    Args:
        needed: How many followers make a majority with the leader.
    """

    def __init__(self, needed: int) -> None:
        self._needed = needed
        self._reported: dict[NodeId, int] = {}
        self._was_current = False
        self._settling = 0, 0  # A version, and the log's last entry when the leader had it.

    def on_reply(self, follower: NodeId, packed: int) -> None:
        self._reported[follower] = packed - 1

    def is_current(self, own: int) -> bool:
        """Return whether the leader has all that a majority had at some moment of its term.

        It then knows the streams that were enabled before its term. Later ones wait for it.
        """
        if not self._was_current:
            versions = self._reported.values()
            self._was_current = sum(it <= own for it in versions) >= self._needed
        return self._was_current

    def is_shared(self, version: int, own_synced: int) -> bool:
        """Return whether a majority has a version on disk, the leader among them."""
        having = sum(it >= version for it in self._reported.values())
        return not version or (own_synced >= version and having >= self._needed)

    def is_settled(self, version: int, *, last: int, applied: int) -> bool:
        """Return whether the entries that predate a version, which the leader has, are applied."""
        if version > self._settling[0]:
            self._settling = version, last
        return applied >= self._settling[1]
