"""When the writes of both stores count as durable: after a group commit, or by the journal."""

from collections.abc import Callable

from anel.env import Callback
from anel.storage.commit import GroupCommit
from anel.storage.integrity.triage import Triage
from anel.storage.integrity.watched_store import WatchedStore
from anel.storage.journal.writer import Journal
from anel.storage.key_spaces import META


class DurableStore(WatchedStore):
    """The part of `anel.storage.store.Store` that deals with syncs.

    Attributes:
        waits: Whether acknowledgements wait for a sync, as under `group`.
        always_waits: Whether they do so even while syncs are not held.
        is_full: Whether a full disk is simulated, which refuses every write.
    """

    def __init__(self, commit: GroupCommit, triage: Triage, now_ns: Callable[[], int]) -> None:
        super().__init__(commit, triage, now_ns)
        self.waits = self.always_waits = commit.tracks
        self.journal: Journal | None = None
        self.is_full = False

    @property
    def is_synced(self) -> bool:
        """Whether every applied write is synced, or the durability setting needs no sync."""
        return not (self.commit.fresh or self.commit.syncing_keys)

    def take_sync_times(self) -> tuple[int | None, int | None]:
        """Return how long fsyncs have taken; see `Store`."""
        ended_ns, running_ns = self.commit.take_times()
        if self.journal is None:
            return ended_ns, running_ns
        also_ended_ns, also_running_ns = self.journal.disk.take_times()
        return _longer(ended_ns, also_ended_ns), _longer(running_ns, also_running_ns)

    def hold_syncs(self) -> None:
        """Report no new write as durable; see `Store`."""
        self.commit.hold()
        self.waits = True

    def release_syncs(self) -> None:
        """End `hold_syncs`."""
        self.commit.release()
        self.waits = self.always_waits

    def is_durable(self, key: bytes) -> bool:
        """Return whether a key's last change is on disk."""
        return self.commit.is_durable(key)

    def when_durable(self, callback: Callable[[], None], *, forced: bool = False) -> None:
        """Call back once what was applied so far is durable."""
        self.commit.when_durable(callback, forced=forced)

    def put_journaled(self, name: bytes, value: bytes, done: Callback | None) -> bool:
        """Write a named state through the journal, if that can take it; see `Store`."""
        commit = self.commit
        if self.journal is None or commit.is_held or commit.is_closed or commit.is_sync_due:
            return False
        if self.is_halted or self.is_full:  # The write to the database will say so.
            return False
        return self.journal.append(META + name, value, done)

    def get_meta(self, name: bytes) -> bytes | None:
        if self.journal is not None and (value := self.journal.unstored.get(META + name)):
            return value
        return self.read_state(META + name)


def _longer(one_ns: int | None, other_ns: int | None) -> int | None:
    return max((each for each in (one_ns, other_ns) if each is not None), default=None)
