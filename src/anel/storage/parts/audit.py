"""Compares a store's list of part files with its disk, shard by shard and in time slices.

An audit follows each start, each truncation or drop of a table with parts, and each doubling of the
number of lost parts::

    a file that is not listed         was left by a crash, and is removed
    a listed file that is absent      is a lost part
    a listed file without its stub    belonged to a table that was cleared, and is removed

It reads names only. The scrub verifies the bytes.
"""

import logging
from collections.abc import Iterator
from typing import Protocol

from anel.storage.key_spaces import KeySpaces
from anel.storage.parts.disk import Disk
from anel.storage.parts.file_queue import FileQueue
from anel.storage.parts.folder import SHARD_FILES
from anel.storage.parts.lost import LostRecord
from anel.storage.parts.states import FILE_STATE, Totals, entry_name, read_entry
from anel.storage.parts.stubs import PartFile, file_of
from anel.storage.summary import after

_ENTRIES = 64  # In one step: about 0.2 ms, or 1 ms if their stubs are looked up.

_log = logging.getLogger("anel.storage")


class _Audited(Protocol):
    disk: Disk
    queue: FileQueue
    totals: Totals
    lost: LostRecord

    def stub_at(self, key: bytes) -> bytes | None: ...
    def read(self, key: bytes, stub: bytes) -> bytes | None: ...
    def unlist(self, files: list[PartFile], *, has_orphans: bool) -> None: ...
    def free(self, numbers: list[int]) -> None: ...


def audit(store: KeySpaces, parts: _Audited, old_shards: list[int]) -> Iterator[bool]:
    """Yield True between the steps, and False while waiting for the disk.

    Args:
        old_shards: The shards that earlier processes have left, which get no new files.
    """
    for shard in sorted({*old_shards, *_listed_shards(store)}):
        yield from _audit_shard(store, parts, shard, is_old=shard in old_shards)
    if parts.totals.has_orphans:
        parts.unlist([], has_orphans=False)


def _listed_shards(store: KeySpaces) -> Iterator[int]:
    shard = -1
    while first := store.states(entry_name((shard + 1) * SHARD_FILES), after(FILE_STATE), 1):
        shard = read_entry(*first[0])[0].number // SHARD_FILES
        yield shard


def _audit_shard(
    store: KeySpaces, parts: _Audited, shard: int, *, is_old: bool
) -> Iterator[bool]:
    unlisted: set[int] = set()
    errors: list[OSError | None] = []
    parts.queue.run(lambda: unlisted.update(parts.disk.numbers(shard)), errors.append)
    while not errors:
        yield False
    if errors[0] is not None:
        _log.warning("could not list part files, so each of them is read: %s", errors[0])
    start, end = entry_name(shard * SHARD_FILES), entry_name((shard + 1) * SHARD_FILES)
    while entries := store.states(start, end, _ENTRIES):
        orphans = []
        for file, key in [read_entry(*entry) for entry in entries]:
            is_absent = file.number not in unlisted
            unlisted.discard(file.number)
            if is_absent or parts.totals.has_orphans:
                if (stub := parts.stub_at(key)) is None or file_of(stub) != file:
                    orphans.append(file)
                elif is_absent:
                    # Unless the file is newer than the listing, this notes its loss.
                    parts.read(key, stub)
        if orphans:
            parts.unlist(orphans, has_orphans=parts.totals.has_orphans)
        start = entries[-1][0] + b"\0"
        yield True
    if is_old:
        parts.free([number for number in sorted(unlisted) if not parts.lost.has_file(number)])
