"""Tracks the ring's last successful backup, and chooses the node that takes the next one.

Every node gossips the latest backup that it knows of, and the result of its own last attempt.
When a backup is due and none is running, the live node with the lowest id starts `anel backup`
in a child process. A node whose attempt failed, or whose disk hangs, lets the others go first, and
a backup that runs on a hung disk is not waited for. There is no consensus: nodes that disagree about
who is alive may take two backups, which share their chunks.

Source: docs/design/backups.md#targets.
"""

import logging
import math
from collections.abc import Callable
from typing import Protocol
from zlib import crc32

import msgspec

from anel.config import Backup
from anel.doors.kit.backups.backup_orders import BackupReport, GoodBackup
from anel.env import NodeId
from anel.errors import DiskFailed, Overloaded
from anel.jobs import Job
from anel.limits import BACKUP_RETRY_S
from anel.node.cut_off import is_cut_off
from anel.node.node import Node
from anel.storage.store import Store

log = logging.getLogger("anel.backup")

_STATE = "backup"  # This name is gossiped and the next is stored on disk: never change them.
META = b"last-backup"
_TICK_MS = 500
_FIRST_TICK_MS = 3_000  # By then gossip has delivered the other nodes' states.
_HUNG_TICKS = 20  # A disk that is stalled for less may only be busy.
_AHEAD_S_MAX = 60  # A time further ahead comes from a wrong clock, and must not delay backups.
# Of a target or an error in JSON. Both, and 230 bytes of other fields, fit one gossiped value.
_TEXT_BYTES_MAX = 390


class Attempt(Protocol):
    """One backup attempt."""

    def outcome(self) -> str | None:
        """Return None while it runs, "" if it succeeded, or else why it failed."""

    def stop(self) -> None: ...


class _State(msgspec.Struct, omit_defaults=True):
    """The backup state that a node gossips, as JSON.

    `failed_s` is the time at which the node's latest attempt failed, or 0 if it did not fail.
    """

    last: GoodBackup | None = None
    has_schedule: bool = False
    is_running: bool = False
    failed_s: float = 0.0
    error: str = ""


def stored_backup(store: Store) -> GoodBackup | None:
    """Return the last good backup that a node has heard of."""
    stored = store.get_meta(META)
    return msgspec.json.decode(stored, type=GoodBackup) if stored else None


class Schedule(Job):
    """Runs the backup schedule on one node.

    If the settings name a target, only backups to that target count as successful.
    """

    def __init__(
        self, node: Node, settings: Backup, start_attempt: Callable[[], Attempt]
    ) -> None:
        super().__init__("back up", node.env)
        self._node = node
        self._settings = settings
        self._start_attempt = start_attempt
        self._backup: Attempt | None = None
        self._end_backup: Callable[[], int] = int
        self._hung_ticks = 0  # For how long backups have been running only on stalled disks.
        self._own = _State(has_schedule=bool(settings.target))
        node.membership.when_changed.append(self._on_gossip)
        node.when_ready(lambda: node.jobs.start(self))

    def record(self, backup: GoodBackup) -> None:
        """Record a successful backup, unless a later one is known."""
        # Of two backups of the same time, all nodes keep the one with more findings.
        known = self._last_s(), _findings_bytes(self._own.last)
        taken_s = self._plausible(backup.taken_s)
        is_later = taken_s and (taken_s, _findings_bytes(backup)) > known
        backup = msgspec.structs.replace(backup, target=_shortened(backup.target))
        if is_later and _shortened(self._settings.place) in ("", backup.target):
            self._own.last = backup
            self._publish()
            try:
                self._node.store.put_meta(META, msgspec.json.encode(backup))
            except (DiskFailed, Overloaded) as error:
                log.warning("the time of the last backup was not stored: %s", error)

    def report(self) -> BackupReport | None:
        last, settings = self._own.last, self._settings
        if last is None and not settings.target:
            return None
        states = self._live_states().values()
        age_s = self._age_s(self._last_s())
        failed = max(states, key=lambda state: state.failed_s)
        error = failed.error if failed.failed_s > self._last_s() else ""
        interval_s = settings.interval_s if settings.target else 0
        is_known = math.isfinite(age_s)
        return BackupReport(
            name=last.name if last else "",
            target=last.target if last else settings.place,
            age_seconds=round(age_s, 1) if is_known else None,
            interval_seconds=interval_s,
            is_running=any(state.is_running for state in states),
            error=error,
            is_overdue=0 < 2 * interval_s < age_s if is_known else bool(error),
            held=last.held if last else (),
            bad_chunks=last.bad_chunks if last else 0,
            is_unchecked=bool(last and last.is_unchecked),
            lacks_parts=bool(last and last.lacks_parts),
            omits=bool(last and last.omits),
        )

    def stop(self) -> None:
        super().stop()
        backup, self._backup = self._backup, None
        if backup is not None:
            backup.stop()

    def start(self) -> None:
        if stored := stored_backup(self._node.store):
            self.record(stored)
        if self._settings.target:
            self._publish()
            self.poll(_TICK_MS, self._tick, first_ms=_FIRST_TICK_MS)

    def _tick(self) -> None:
        if self._backup is None and self._is_own_turn():
            log.info("backup starting target=%s", self._settings.place)
            self._backup, self._end_backup = self._start_attempt(), self.begin_run()
            self._own.is_running = True
            self._publish()
        elif self._backup is not None and (error := self._backup.outcome()) is not None:
            if error:
                log.error("backup failed: %s", error)
                self.fail(error, is_logged=False)
            else:
                log.info("backup done target=%s", self._settings.place)
            self._end_backup()
            self._backup, self._own.is_running = None, False
            self._own.error = error
            self._own.failed_s = self._node.env.wall_us() / 1e6 if error else 0.0
            self._publish()

    def _is_own_turn(self) -> bool:
        interval_s = self._settings.interval_s
        if self._age_s(self._last_s()) < interval_s or is_cut_off(self._node):
            return False
        states = {node: each for node, each in self._live_states().items() if each.has_schedule}
        retry_s = min(interval_s, BACKUP_RETRY_S)
        own, stalled = self._node.settings.node, self._node.membership.stalled
        runners = {node for node, each in states.items() if each.is_running}
        is_hung = runners and runners.issubset(stalled) and own not in stalled
        self._hung_ticks = self._hung_ticks + 1 if is_hung else 0
        if runners and self._hung_ticks <= _HUNG_TICKS:
            return False
        if any(self._age_s(each.failed_s) < retry_s for each in states.values()):
            return False
        first = min(states, key=lambda node: (node in stalled, states[node].failed_s, node))
        return first == own

    def _live_states(self) -> dict[NodeId, _State]:
        peers = self._node.membership.live_peers()
        return {self._node.settings.node: self._own} | {
            peer: self._state_of(peer) for peer in peers
        }

    def _state_of(self, peer: NodeId) -> _State:
        endpoint = self._node.membership.endpoint(peer)
        text = endpoint.states.get(_STATE) if endpoint else None
        return msgspec.json.decode(str(text), type=_State) if text else _State()

    def _on_gossip(self, peer: NodeId, names: list[str]) -> None:
        is_news = _STATE in names and peer != self._node.settings.node
        if is_news and (last := self._state_of(peer).last):
            self.record(last)

    def _publish(self) -> None:
        room_bytes = _TEXT_BYTES_MAX - _findings_bytes(self._own.last)
        self._own.error = _shortened(self._own.error, room_bytes)
        self._node.membership.update(**{_STATE: msgspec.json.encode(self._own).decode()})

    def _last_s(self) -> float:
        return self._plausible(self._own.last.taken_s) if self._own.last else 0

    def _plausible(self, time_s: float) -> float:
        """Return `time_s`, or 0 if it is so far in the future that its clock was wrong."""
        return time_s if time_s < self._node.env.wall_us() / 1e6 + _AHEAD_S_MAX else 0

    def _age_s(self, time_s: float) -> float:
        if not self._plausible(time_s):
            return math.inf
        return max(0, self._node.env.wall_us() / 1e6 - time_s)


def _findings_bytes(backup: GoodBackup | None) -> int:
    """Return how much a backup's pins and findings add to its JSON."""
    if backup is None:
        return 0
    plain = GoodBackup(backup.name, backup.target, backup.taken_s)
    return len(msgspec.json.encode(backup)) - len(msgspec.json.encode(plain))


def _shortened(text: str, bytes_max: int = _TEXT_BYTES_MAX) -> str:
    """Truncate a text that is too long to gossip, adding a checksum to keep it unique."""
    if len(msgspec.json.encode(text)) <= bytes_max:
        return text
    head, tail = text[:bytes_max], f"... ({crc32(text.encode()):08x})"
    while len(msgspec.json.encode(head + tail)) > bytes_max:
        head = head[:-1]
    return head + tail
