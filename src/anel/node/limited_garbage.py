"""Finds the limited databases and buckets whose garbage outruns its removal from this node's disk.

A limit counts live bytes. Expired and deleted rows keep their space until a purge, and replaced
ones until a compaction or a sweep. The first are counted. The second are estimated from the recent
changes, but only as far as the store has really grown.

A writer is stopped once its garbage exceeds the room that the disk has left. So it uses at most about
half of that room, and the writers with the most garbage are stopped first.

A stopped database's writes are refused at once, because a purge takes longer than they may wait.

Source: CORRECTNESS 34; docs/design/space.md#size-limits.
"""

from collections.abc import Sequence

from anel.data.size_limits import Limitable
from anel.derived.limited import Limited
from anel.limits import FILE_UNNAMED_MS, PART_LEASE_MS, SIZE_REPORT_MS
from anel.node.disk_space import DiskSpace, Level
from anel.storage.store import Store

# How long changes count as recent: about the time of a compaction, and that of the sweeper.
_HALF_LIVES_MS = {Limitable.DATABASE: 60_000, Limitable.BUCKET: PART_LEASE_MS + FILE_UNNAMED_MS}
_FADING = {kind: 0.5 ** (SIZE_REPORT_MS / ms) for kind, ms in _HALF_LIVES_MS.items()}
# Of the room: so much garbage starts a purge, which takes some ten seconds.
_HURRY_SHARE = 1 / 4


class LimitedGarbage:
    """Sets `Limited.crowds_disk`, and asks for early purges."""

    def __init__(self, store: Store, disk: DiskSpace) -> None:
        self._store, self._disk = store, disk
        self._other_bytes: int | None = None  # The store, without the live bytes under limits.
        self._growth = dict.fromkeys(Limitable, 0.0)  # The recent rise of that figure.

    def on_tick(self, all_limited: Sequence[Limited]) -> None:
        self._disk.look()
        self._disk.is_hurried = False
        if (space := self._disk.own) is None or not all_limited:
            self._other_bytes = None
            return
        used_bytes = self._store.disk_bytes()  # The gossiped figure is seconds old.
        other_bytes = used_bytes - sum(each.held_bytes for each in all_limited)
        rise = 0 if self._other_bytes is None else other_bytes - self._other_bytes
        self._other_bytes = other_bytes
        for kind, fading in _FADING.items():
            self._growth[kind] = max(0, self._growth[kind] * fading + rise)
        for limited in all_limited:
            limited.obsolete_bytes = max(0, limited.obsolete_bytes * _FADING[limited.kind])
            dead_bytes = min(limited.count.dead_bytes(), used_bytes)
            recent_bytes = min(dead_bytes + limited.obsolete_bytes, self._growth[limited.kind])
            garbage_bytes = max(dead_bytes, recent_bytes)
            # The limit grants its space. On a full node, rule 31 lets a majority with room go on.
            is_granted = limited.used_bytes + garbage_bytes <= limited.limit.size_bytes
            if is_granted or space.level >= Level.FULL:
                garbage_bytes = 0
            self._disk.is_hurried |= garbage_bytes > _HURRY_SHARE * space.writable_bytes
            limited.crowds_disk = garbage_bytes > space.writable_bytes
