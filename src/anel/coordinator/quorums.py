"""Computes and caches how many replicas each consistency level requires.

During a ring change, a moving range needs a quorum of both its old and its new replicas (`at`).
In a ring with one datacenter, a local level is reduced to a plain count, so it costs no more than
the other levels.
"""

from anel.coordinator.ports import RingMap, RingPort
from anel.data.consistency import ConsistencyLevel, Electorate, Joint, Quorum, quorum
from anel.data.replication import Replication, target_of
from anel.env import NodeId


class Required(dict[Replication, tuple[int, ...]]):
    """The required number of replies, as `required[replication][level]`, for the hot path.

    Unlike a `Quorum`, the number does not depend on the ring view, so it is cached forever.
    """

    def __init__(self, ring: RingPort, self_id: NodeId) -> None:
        super().__init__()
        self._ring = ring
        self._self_id = self_id

    def __missing__(self, replication: Replication) -> tuple[int, ...]:
        local = self._ring.token_map.datacenter_of[self._self_id]
        row = tuple(quorum(level, replication, local).required for level in ConsistencyLevel)
        self[replication] = row
        return row


class Quorums:
    """A cache of quorums by replication and level. Local levels mean this node's datacenter."""

    __slots__ = ("_of", "_ring", "_rows", "_self_id")

    def __init__(self, ring: RingPort, self_id: NodeId) -> None:
        self._ring = ring
        self._self_id = self_id
        self._of: RingMap | None = None
        self._rows: dict[Replication, tuple[Quorum, ...]] = {}

    def at(
        self, token: int, replication: Replication, level: ConsistencyLevel
    ) -> Quorum | Joint:
        """Return the quorum for a token, which is a joint quorum if its range is moving."""
        token_map = self._ring.token_map
        sides = token_map.sides(token, replication)
        if sides is None:
            return self.of(replication, level)
        local = token_map.datacenter_of[self._self_id]
        old = quorum(level, replication, local)
        new = quorum(level, target_of(replication), local)
        return Joint(
            max(old.required, new.required),
            (Electorate(sides.old, old), Electorate(sides.new, new)),
        )

    def of(self, replication: Replication, level: ConsistencyLevel) -> Quorum:
        """Return the quorum for ranges that are not moving."""
        if self._ring.token_map is not self._of:
            self._of = self._ring.token_map
            self._rows = {}
        row = self._rows.get(replication)
        if row is None:
            row = self._rows[replication] = self._row(self._of, replication)
        return row[level]

    def _row(self, token_map: RingMap, replication: Replication) -> tuple[Quorum, ...]:
        local = token_map.datacenter_of[self._self_id]
        row = tuple(quorum(level, replication, local) for level in ConsistencyLevel)
        if token_map.datacenters != (local,):
            return row
        return tuple(
            Quorum(each.required) if each.each and tuple(each.each) == (local,) else each
            for each in row
        )
