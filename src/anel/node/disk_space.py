"""Watches a node's disk space, gossips it, and gets the space of deleted data back early.

::

    free space, from plenty to none     ROOMY | SHORT       | FULL             | EXHAUSTED
    what changes                              | a warning   | no new data      | only deletions
    the boundary, in headrooms                2             1                  1/2

The *headroom* is what a node needs for its logs, compactions and deletions. It goes by the size of
the store, not by that of the disk. `anel.coordinator.room` decides which writes are refused.

While a member is dead or passed, the garbage that waits for it neither asks for a purge nor counts
as free. If a purge would make a node copy its rows anew that has only been away for hours, the
garbage must threaten the disk or outweigh the live data.

Source: CORRECTNESS 31 and 33; docs/design/space.md#full-disks.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from enum import Enum, IntEnum, auto
from typing import NamedTuple

from anel.coordinator.room import Room
from anel.coordinator.services import Counters
from anel.data.schema.grace import grace_advice
from anel.env import Callback, NodeId, short
from anel.jobs import Job
from anel.limits import (
    DISK_HEADROOM_BYTES_MAX,
    DISK_HEADROOM_SHARE,
    GARBAGE_AGE_MS,
    GARBAGE_BYTES_MIN,
    GARBAGE_ROWS_MIN,
    GARBAGE_SHARE_MAX,
    NS_PER_MS,
)
from anel.node.health.disk_trend import DiskTrend
from anel.node.own_states import rows_in
from anel.node.redis_size import RedisSize
from anel.node.settings import NodeSettings
from anel.printable import bytes_text, duration_text
from anel.repair.garbage import Estimate, Garbage, GarbageScan
from anel.repair.purging import LAG_US, Phase, Purging
from anel.repair.services import RepairServices, RepairTable
from anel.storage.space.waiting import Waiting

RECLAIM = "reclaim"  # The door call of `anel reclaim`. Between nodes: never change.
_STATE = "space"  # Between nodes, likewise.
_SCAN_MS = 20_000  # Between two estimates of the garbage,
_SHORT_SCAN_MS = 3_000  # and while some node is short of space.
_DELETED_ROWS_READ_MAX = 100_000  # By pages, between two estimates: about a second of work.
_SCAN_DUTY = 50  # The pause is at least so many times as long as the work was.
_RECOVERY = 1.25  # A level ends only this far above its boundary, so that it does not flap.
_THREAT_SHARE = 1 / 4  # Of the room that is left for writes; so much garbage threatens a disk.
_OUTWEIGHING_SHARE = 2 / 3  # Of a store: twice what a returning node would copy.
_KEPT_SHARE = 1 / 10  # Of a store; so many kept deletions are a cause of a full disk.

_log = logging.getLogger("anel.node")


class Level(IntEnum):
    """How short of space a node is. Sent between nodes: never renumber."""

    ROOMY = 0
    SHORT = 1
    FULL = 2
    EXHAUSTED = 3


_HEADROOMS = {Level.EXHAUSTED: 0.5, Level.FULL: 1, Level.SHORT: 2}


class Purgeable(Enum):
    """The tables whose garbage does not have to wait for a member (`anel.node.passing`)."""

    ALL = auto()
    SERIAL = auto()
    NONE = auto()


class Space(NamedTuple):
    """The disk space of a node, as it gossips it.

    Attributes:
        free_bytes: What its disk and its quota leave.
        headroom_bytes: It is full while less than this is free.
        reclaimable_bytes: An estimate of what a purge and compactions would free now.
        full_in_s: When it will be full at its present pace, or -1 if it is not filling.
        purge_wanted: It asks for a purge up to this time, in microseconds; 0 if for none.
        waiting_bytes: An estimate of the garbage that waits for a member.
        own_percent: How much of the filling is its own store's growth, or -1 if that is unknown.
        redis_bytes: An estimate of Redis's part of `live_bytes`.
    """

    level: int
    used_bytes: int
    free_bytes: int
    headroom_bytes: int
    reclaimable_bytes: int
    full_in_s: int
    purge_wanted: int
    waiting_bytes: int = 0
    own_percent: int = -1
    redis_bytes: int = 0

    @property
    def room_bytes(self) -> int:
        """How much more it can hold before it is exhausted."""
        return max(0, self.free_bytes - self.headroom_bytes // 2)

    @property
    def writable_bytes(self) -> int:
        """How much more it can hold before it is full. Its headroom grows with what it takes."""
        return int(max(0, self.free_bytes - self.headroom_bytes) / (1 + DISK_HEADROOM_SHARE))

    @property
    def live_bytes(self) -> int:
        """What it holds, without the garbage."""
        return max(0, self.used_bytes - self.reclaimable_bytes - self.waiting_bytes)


class DiskSpace(Job):
    """One node's disk space. It does nothing if the store has no limit, as in most simulations.

    Args:
        purges: The purge of all tables, and that of serial ones.
        purgeable: Returns which garbage they can remove while the members stay as they are.
        is_last_resort: Returns whether a purge would get a node passed that may soon return.

    Attributes:
        own: The latest figures of this node, or None if it has none.
        is_hurried: The garbage of a limited database or bucket must go soon.
        when_urgent: Called when an operator asks for space, and when one more node is full.
    """

    def __init__(
        self,
        services: RepairServices,
        settings: NodeSettings,
        room: Room,
        purges: Sequence[Purging],
        purgeable: Callable[[], Purgeable],
        is_last_resort: Callable[[], bool],
        counters: Counters,
    ) -> None:
        super().__init__("look for deleted data", services.env)
        self._services = services
        self._env = services.env
        self._store = services.store
        self._membership = services.membership
        self._settings = settings
        self._room = room
        self._purges = purges
        self._judge_purgeable = purgeable
        self._purgeable = Purgeable.ALL
        self._is_last_resort = is_last_resort
        self._counters = counters
        self._deleted_rows_read = 0  # Up to the last estimate.
        self._waited_ms = self._rest_ms = 0  # Since the last estimate, and the least after it.
        self._used_bytes = 0
        self._garbage = Estimate()
        self._redis_size = RedisSize(services)
        self._redis_share = 0.0
        self._estimated_after = 0  # So many purges had ended when that estimate began.
        self._trend = DiskTrend()
        self._level = Level.ROOMY
        self._purge_wanted = 0
        self._ordered_at = 0  # An operator's order, until the purge has passed it.
        self._removed_bytes = 0  # By purges, up to the last compaction.
        self.own: Space | None = None
        self.is_hurried = False
        self.when_urgent: list[Callback] = []

    def start(self) -> None:
        self.refresh()
        if self.own is not None:
            self.every(_SHORT_SCAN_MS, self._run, when=self._is_due)

    def of(self, node: NodeId) -> Space | None:
        """Return a node's figures, or None if it has gossiped none."""
        if node == self._services.node:
            return self.own
        endpoint = self._membership.endpoint(node)
        parts = str(endpoint.states.get(_STATE, "")).split() if endpoint else []
        if len(parts) < len(Space._fields) - len(Space._field_defaults):
            return None
        return Space(*map(int, parts[: len(Space._fields)]))

    def wanted_purge(self) -> int:
        """Return the latest time up to which any live node asks for a purge."""
        known = (self.of(each.node) for each in self._membership.endpoints() if each.is_alive)
        wishes = (space.purge_wanted for space in known if space)
        now_us = self._env.wall_us()  # The wish of a wrong clock must not hide the others.
        return max((wish for wish in wishes if wish <= now_us), default=0)

    # ------------------------------------------------------------------ measuring

    def refresh(self) -> None:
        """Measure everything, and gossip it."""
        self._used_bytes = self._store.disk_bytes()
        self._redis_share = self._redis_size.share()
        if self.own is not None:
            self._follow_members()
        self.look()
        self._gossip()

    def _follow_members(self) -> None:
        """Notice that a member holds up some garbage, or has stopped doing so."""
        former, before = self._purgeable, self._purgeable_garbage()
        self._purgeable = self._judge_purgeable()
        was_for_all_tables = former is Purgeable.ALL and self._purgeable is not former
        if was_for_all_tables or (self._is_last_resort() and not self._is_worth_a_mark()):
            self._purge_wanted = self._ordered_at  # An earlier wish must not get a node passed.
        if self._purgeable_garbage() != before:
            self._trend = DiskTrend()  # The step would be taken for a pace.

    def _is_worth_a_mark(self) -> bool:
        """Return whether the serial garbage threatens the disk, or outweighs the live data."""
        assert self.own is not None
        rows, size_bytes = self._garbage.serial
        if size_bytes >= max(self._least_bytes(), _THREAT_SHARE * self.own.writable_bytes):
            return True
        # Rows count too, since the garbage is measured before compression, and the store after it.
        return size_bytes >= max(
            GARBAGE_BYTES_MIN, _OUTWEIGHING_SHARE * self._used_bytes
        ) and rows >= _OUTWEIGHING_SHARE * rows_in(self._store)

    def _least_bytes(self) -> int:
        """Return how much garbage is worth the work of a purge on a full disk."""
        return self.headroom_bytes(self._used_bytes) // 50

    def _purgeable_garbage(self) -> Garbage:
        if self._purgeable is Purgeable.ALL:
            return self._garbage.total
        return self._garbage.serial if self._purgeable is Purgeable.SERIAL else Garbage()

    def look(self) -> None:
        """Measure the free space. This is cheap, and must be frequent: disks fill quickly."""
        free_bytes = self._store.free_bytes()
        if free_bytes is None:
            return
        if quota_bytes := self._settings.disk_quota_bytes:
            self._used_bytes = self._store.disk_bytes()
            free_bytes = min(free_bytes, max(0, quota_bytes - self._used_bytes))
        headroom = self.headroom_bytes(self._used_bytes)
        former, self._level = self._level, self._level_at(free_bytes / headroom)
        unused_bytes = max(self._store.garbage_bytes(), self._store.erased_bytes())
        purgeable_bytes = self._purgeable_garbage().size_bytes
        full_in_s = self._trend.full_in_s(free_bytes - headroom)
        space = Space(
            self._level,
            self._used_bytes,
            free_bytes,
            headroom,
            min(purgeable_bytes + unused_bytes, self._used_bytes),
            full_in_s,
            self._purge_wanted,
            min(self._garbage.total.size_bytes - purgeable_bytes, self._used_bytes),
            self._trend.own_percent if full_in_s >= 0 else -1,
        )
        database_bytes = min(space.live_bytes, self._used_bytes - self._store.parts.size_bytes)
        self.own = space._replace(redis_bytes=int(self._redis_share * max(0, database_bytes)))
        if self._level != former:
            self._on_level(former, self.own)

    def is_short(self) -> bool:
        """Return whether this node is short of space, or worse."""
        return self._level >= Level.SHORT

    def room_bytes(self) -> int:
        """Return how much more this node can hold, or -1 if it has no limit."""
        self.look()
        return -1 if self.own is None else self.own.room_bytes

    def headroom_bytes(self, used_bytes: int) -> int:
        """Return how much must stay free beside a store of some size."""
        grown = min(int(used_bytes * DISK_HEADROOM_SHARE), DISK_HEADROOM_BYTES_MAX)
        return self._settings.disk_headroom_bytes + grown

    def _level_at(self, headrooms: float) -> Level:
        for level, boundary in _HEADROOMS.items():
            if headrooms < boundary * (_RECOVERY if self._level >= level else 1):
                return level
        return Level.ROOMY

    def _on_level(self, former: Level, space: Space) -> None:
        _log.log(
            logging.WARNING if space.level > former else logging.INFO,
            "disk space is %s: %s free, of which the node needs %s",
            self._level.name.lower(),
            bytes_text(space.free_bytes),
            bytes_text(space.headroom_bytes),
        )
        if former < Level.FULL <= space.level:
            self._store.compact()
        self._gossip()

    def _gossip(self) -> None:
        if self.own is not None:
            # Rounded, since each change costs n * n messages and a shared disk never rests.
            rounded = Space(*(int(float(f"{figure:.2g}")) for figure in self.own))
            told = rounded._replace(purge_wanted=self.own.purge_wanted)
            self._membership.update(**{_STATE: " ".join(map(str, told))})

    def on_gossip(self, node: NodeId, names: list[str]) -> None:
        """Follow the levels that nodes gossip, this one's included."""
        del node
        if _STATE in names:
            self.tell_room()

    def tell_room(self) -> None:
        """Tell the coordinator and the Raft groups which nodes are full or down."""
        room, endpoints = self._room, self._membership.endpoints()
        known = ((each.node, self.of(each.node)) for each in endpoints if each.is_alive)
        levels = {node: space.level for node, space in known if space is not None}
        full = [node for node, level in levels.items() if level >= Level.FULL]
        if len(full) > len(room.full):
            self._announce_urgency()
        room.full = full
        room.exhausted = [node for node in room.full if levels[node] >= Level.EXHAUSTED]
        room.dead = [each.node for each in endpoints if not each.is_alive]
        room.lacks_room = self._level >= Level.FULL
        room.is_exhausted = self._level is Level.EXHAUSTED

    # ------------------------------------------------------------------ reclaiming

    def reclaim(self) -> None:
        """Start a purge, a sweep and a compaction now, without waiting for their turns.

        The purge still waits for dead nodes or their marks, and the sweep for leases (CORRECTNESS 8,
        29 and 33).
        """
        self._ordered_at = self._env.wall_us()
        self._want_purge(self._ordered_at)
        self._store.compact()
        self._announce_urgency()

    def _announce_urgency(self) -> None:
        for callback in self.when_urgent:
            callback()

    def on_reclaim(self, peer: NodeId, call: bytes) -> bytes:
        """Answer the door call RECLAIM."""
        del peer, call
        self.reclaim()
        return b""

    def _want_purge(self, instant: int) -> None:
        if not instant <= self._purge_wanted <= self._env.wall_us():
            self._purge_wanted = instant
        self.refresh()

    @property
    def is_pressing(self) -> bool:
        """Whether garbage should go now, even if that costs much for each byte."""
        return self.is_short() or self.is_hurried or bool(self._room.full or self._ordered_at)

    def waiting(self) -> Iterator[Waiting]:
        """Report what tables keep, and the garbage unless a purge has ended since its estimate."""
        kept_bytes, table = self._kept()
        if table is not None:
            yield Waiting(
                "grace", kept_bytes, "deletions and expired cells", grace_advice(table)
            )
        if self._rounds() != self._estimated_after:
            return
        what, total_bytes = "deleted or expired data", self._garbage.total.size_bytes
        passed = self._services.ring.token_map.passed
        if not (away := sorted({*self._membership.dead, *passed})):
            yield Waiting("purge", total_bytes, what, self._outlook(self._purges[0]))
            return
        # Without a mark, even the garbage of serial tables waits for the absent nodes.
        free_bytes = self._purgeable_garbage().size_bytes if set(away) <= set(passed) else 0
        yield Waiting("purge", free_bytes, what, self._outlook(self._purges[-1]))
        names = " and ".join(f"node {short(each)}" for each in away)
        reason = f"it could reappear from {names}, and so stays until that is back or removed"
        if self._purgeable_garbage().size_bytes > free_bytes:
            reason += ", or until the others purge without it"
        yield Waiting("absent node", total_bytes - free_bytes, what, reason)

    def _kept(self) -> tuple[int, RepairTable | None]:
        """Return how much all tables keep for their graces, and the one that keeps the most."""
        total_bytes, largest = 0, None
        for size_bytes, table_id in sorted(self._garbage.kept):
            table = self._services.tables.get(table_id)
            if table is not None and table.grace_us:  # It may have been altered since.
                total_bytes, largest = total_bytes + size_bytes, table
        return total_bytes, largest

    def advice_on_grace(self) -> str:
        """Name the table whose kept deletions fill this node's store, or return "" if none do."""
        kept_bytes, table = self._kept()
        if table is None or kept_bytes < _KEPT_SHARE * self._used_bytes:
            return ""
        return grace_advice(table)

    def _outlook(self, purge: Purging) -> str:
        if purge.progress.phase != Phase.DROPPED:
            obstacle = f", and waits for {purge.waiting_for}" if purge.waiting_for else ""
            return f"the purge that frees it is under way{obstacle}"
        if self.wanted_purge() > purge.progress.instant:
            return "the purge that frees it is about to begin"
        if not purge.interval_s:
            return "regular purges are turned off; `anel reclaim` starts one"
        return (
            "that is too little for an early purge, and the next regular one is within "
            f"{duration_text(purge.interval_s)}; `anel reclaim` starts it now"
        )

    def _rounds(self) -> int:
        return sum(purge.rounds for purge in self._purges)

    def _is_due(self) -> bool:
        self._waited_ms += _SHORT_SCAN_MS
        rest_ms = self._rest_ms // 10 if self.is_pressing else max(self._rest_ms, _SCAN_MS)
        return self._waited_ms >= rest_ms

    async def _run(self) -> None:
        self._note_trend()
        scan = GarbageScan(self._services)
        try:
            await self._collect(scan)
            await self._redis_size.sample(self._used_bytes)
        finally:
            self._waited_ms, self._rest_ms = 0, _SCAN_DUTY * scan.busy_ns // NS_PER_MS

    def _note_trend(self) -> None:
        assert self.own is not None
        # Garbage that can be purged counts as free, or the forecast would swing with each purge.
        garbage_bytes = self.own.reclaimable_bytes
        self._trend.add(
            self._env.now_ns(),
            self.own.free_bytes + garbage_bytes,
            self._used_bytes - garbage_bytes,
        )

    async def _collect(self, scan: GarbageScan) -> None:
        """Estimate the garbage, and then purge, erase and compact, each if it is worth it.

        Each step is judged just before it runs, since the one before may change the figures.
        """
        is_pressing = self.is_pressing
        if self._ordered_at > self._env.wall_us():  # The clock was set back.
            self.reclaim()
        instant = self._env.wall_us() - (LAG_US if is_pressing else GARBAGE_AGE_MS * 1_000)
        rounds = self._rounds()
        self._garbage = await scan.estimate(instant, is_thorough=is_pressing)
        self._estimated_after = rounds
        self._follow_members()
        worth_bytes = self._least_bytes()
        if not is_pressing:
            worth_bytes = max(GARBAGE_BYTES_MIN, int(GARBAGE_SHARE_MAX * self._used_bytes))

        if self._should_purge(worth_bytes, self._count_deleted_rows_read()):
            self._want_purge(instant)

        freed_bytes = self._purged_bytes() - self._removed_bytes + self._store.erased_bytes()
        if self._should_erase(worth_bytes):
            freed_bytes += await scan.erase()

        if self._is_order_done():
            self._compact()
            self._ordered_at = 0
        elif freed_bytes >= worth_bytes // 2:
            self._compact()

    def _count_deleted_rows_read(self) -> int:
        """Return how many deleted rows were read since the previous call."""
        before = self._deleted_rows_read
        self._deleted_rows_read = self._counters.deleted_rows_read
        return self._deleted_rows_read - before

    def _should_purge(self, worth_bytes: int, deleted_rows_read: int) -> bool:
        if not self._purges[0].interval_s:
            return False
        if self._is_last_resort():
            return self._is_worth_a_mark()
        garbage = self._purgeable_garbage()
        return (
            self.is_hurried
            or garbage.size_bytes >= worth_bytes
            or garbage.rows >= max(GARBAGE_ROWS_MIN, GARBAGE_SHARE_MAX * rows_in(self._store))
            # The rows that were read may be plain ones.
            or (
                self._purgeable is Purgeable.ALL and deleted_rows_read >= _DELETED_ROWS_READ_MAX
            )
        )

    def _should_erase(self, worth_bytes: int) -> bool:
        # An exhausted node takes no large deleted value, so a single one would hold up the purge.
        if self._room.exhausted:
            return True
        is_worth = bool(self._ordered_at) or self._garbage.total.size_bytes >= worth_bytes
        return bool(self._room.full) and is_worth

    def _is_order_done(self) -> bool:
        """Return whether an operator has asked for space, and the purge has passed that time."""
        bounds, is_whole = self._services.bounds, self._purgeable is Purgeable.ALL
        dropped_to = bounds.dropped_to if is_whole else bounds.serial_dropped_to
        return 0 < self._ordered_at <= dropped_to

    def _purged_bytes(self) -> int:
        return sum(purge.removed_bytes for purge in self._purges)

    def _compact(self) -> None:
        self._removed_bytes = self._purged_bytes()
        self._store.compact()
