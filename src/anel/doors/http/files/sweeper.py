"""Removes parts that no file has: those of replaced and deleted files, and of broken uploads.

::

    names                      -> versions in use
    lists, first pass          -> versions without a name, and their parts
    lists, second pass         -> less the parts that other versions have
    delete parts, then lists      as of an hour ago

An upload lists each part before it stores it, and always stores it anew. So a part that comes
into use meanwhile is either in the second pass, or younger than its deletion and stays. Whoever
reads a version that loses its name has an hour to end.
"""

from collections.abc import Callable
from functools import partial
from hashlib import sha1

from anel.coordinator.fault import guarded, log
from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import PARTITION_DELETION, PREFIX_HEAD_SIZE, Deletion, prefix_of_key
from anel.doors.http.files.store import Done, FileStore
from anel.errors import AnelError
from anel.files.rows import (
    LISTS,
    NAMES,
    PARTS,
    PEERS,
    TORRENT_NUMBER,
    Part,
    prefix_of,
    read_file,
    read_list,
)
from anel.limits import FILE_SWEEP_PERIOD_MS, FILE_UNNAMED_MS, FILES_SWEPT_PARTS_MAX


class Sweeper:
    """Sweeps the ring's files now and then, if this node is the one to do it.

    Args:
        store: The node's files.
        age_ms: How long a version without a name is kept.
    """

    def __init__(self, store: FileStore, age_ms: int = FILE_UNNAMED_MS) -> None:
        self._store = store
        self._age_ms = age_ms
        self._unnamed_since: dict[bytes, int] = {}  # By version: wall clock, milliseconds.

    def start(self) -> None:
        """Sweep from now on."""
        self._store.backend.set_timer(FILE_SWEEP_PERIOD_MS, self._go_on)

    def _go_on(self) -> None:
        def swept(error: AnelError | None) -> None:
            if error is not None:
                log.warning("files were not swept, which is tried again: %s", error)
            self.start()

        if self._store.table(NAMES) is not None and self._store.backend.is_first():
            guarded(self.sweep, swept)(swept)
        else:
            self._unnamed_since.clear()
            self.start()

    def sweep(self, done: Done) -> None:
        """Do one round."""
        _Round(self._store, self._unnamed_since, self._age_ms, done).start()


class _Round:
    """One sweep, step by step."""

    def __init__(
        self, store: FileStore, unnamed_since: dict[bytes, int], age_ms: int, done: Done
    ) -> None:
        self._store = store
        self._unnamed_since = unnamed_since
        self._now_ms = store.backend.now_ms()
        self._before_ms = self._now_ms - age_ms
        self._done = done
        self._named: set[bytes] = set()
        self._seen: set[bytes] = set()  # Versions without a name, in this round.
        self._swept: dict[bytes, None] = {}  # Those whose time has come.
        self._parts: dict[bytes, None] = {}  # Theirs.
        self._torrents: dict[bytes, None] = {}  # Those among the parts that are torrents.

    def start(self) -> None:
        """Learn which versions have a name."""

        def take(_: bytes, raw: bytes) -> None:
            file = read_file(raw, self._now_ms)
            if file is not None:
                self._named.add(file.version)

        self._store.scan(NAMES, take, self._then(self._find_unnamed))

    def _then(self, step: Callable[[], None]) -> Done:
        def go_on(error: AnelError | None) -> None:
            if error is not None:
                self._done(error)
            else:
                step()

        return guarded(go_on, self._done)

    def _find_unnamed(self) -> None:
        newest: dict[bytes, int] = {}
        found: dict[bytes, dict[int, bytes]] = {}
        count = 0

        def take(key: bytes, raw: bytes) -> None:
            nonlocal count
            prefix = prefix_of_key(key)
            version = prefix[PREFIX_HEAD_SIZE:]
            listed = read_list(prefix, [(key, raw)], self._now_ms)
            parts = {number: part.digest for number, part in listed.items()}
            if version in self._named or not parts:
                return
            self._seen.add(version)
            newest[version] = max(newest.get(version, 0), row.stamp_of(raw) // 1000)
            since = self._unnamed_since.setdefault(version, self._now_ms)
            has_room = count < FILES_SWEPT_PARTS_MAX
            if since <= self._before_ms and (version in found or has_room):
                found.setdefault(version, {}).update(parts)
                count += len(parts)

        def found_all() -> None:
            for version in self._unnamed_since.keys() - self._seen:
                del self._unnamed_since[version]
            for version, parts in found.items():
                if newest[version] > self._before_ms:
                    continue  # An upload that is still under way.
                self._swept[version] = None
                self._parts.update(dict.fromkeys(parts.values()))
                if TORRENT_NUMBER in parts:
                    self._torrents[parts[TORRENT_NUMBER]] = None
            if self._swept:
                self._spare_used()
            else:
                self._done(None)

        self._store.scan(LISTS, take, self._then(found_all))

    def _spare_used(self) -> None:
        def take(key: bytes, raw: bytes) -> None:
            prefix = prefix_of_key(key)
            if prefix[PREFIX_HEAD_SIZE:] not in self._swept:
                for part in read_list(prefix, [(key, raw)], self._now_ms).values():
                    self._parts.pop(part.digest, None)

        self._store.scan(LISTS, take, self._then(self._delete_next))

    def _delete_next(self) -> None:
        """Delete one part after the other, then the lists that named them."""
        if self._parts:
            part, _ = self._parts.popitem()
            delete = partial(self._delete, PARTS, part, self._then(self._delete_next))
            if part in self._torrents:
                self._store.part(Part(part), lambda info: self._forget_swarm(info, delete))
            else:
                delete()
        elif self._swept:
            version, _ = self._swept.popitem()
            self._delete(LISTS, version, self._then(self._delete_next))
        else:
            self._done(None)

    def _forget_swarm(self, info: bytes | AnelError, then: Callable[[], None]) -> None:
        if isinstance(info, AnelError):  # Deleted by a round that was interrupted.
            then()
        else:
            info_hash = sha1(info, usedforsecurity=False).digest()
            self._delete(PEERS, info_hash, self._then(then))

    def _delete(self, name: str, key: bytes, done: Done) -> None:
        """Delete what a partition held an hour ago."""
        table = self._store.table(name)
        if table is None:
            done(None)
            return
        now = self._store.backend.now()
        deletion = mutation.encode_deletion(Deletion(self._before_ms * 1000, now))
        change = mutation.encode(now, prefix_of(table, key), [(PARTITION_DELETION, deletion)])
        level = ConsistencyLevel.QUORUM
        self._store.backend.write(table, change, level, done, server_stamped=False)
