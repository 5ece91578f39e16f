"""Remembers the chunks of the files that never change, so that a backup reads only new ones.

::

    DATA/store/digests/FOLDER      for one folder of a checkpoint: sha256(32) MessagePack

A new store uses the same file names again, and so does one that has crashed. An entry therefore
counts only for a file with the same inode, size and time of modification, which hard links share.
These lists are a cache: they are not synced, and one that is missing or damaged is made again.

Source: decision 0145.
"""

import logging
import os
from collections.abc import Iterator
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import TypeAlias

import msgspec

from anel.backup.node.chunking import chunk_sizes
from anel.storage.checkpoint import is_table
from anel.storage.parts.copies import PARTS, shards_in
from anel.storage.parts.folder import SUFFIX

Chunks: TypeAlias = list[tuple[str, int]]  # The SHA-256 and the size of each.
Hashed: TypeAlias = tuple[str, Chunks]  # A file's path in its checkpoint, and its chunks.

_CHECKSUM_BYTES = 32

log = logging.getLogger("anel.server")


def chunks_of(path: Path) -> Chunks:
    with path.open("rb") as file:
        chunks = map(file.read, chunk_sizes(path))
        return [(sha256(data).hexdigest(), len(data)) for data in chunks]


class Digests:
    """The remembered chunks of one store. Several threads may use it."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def files(self, checkpoint: Path) -> Iterator[Hashed]:
        """Yield a checkpoint's database and part files in a fixed order; forget all others."""
        yield from self._folder(checkpoint, "db", sorted(os.listdir(checkpoint / "db")))
        used = {self._list_of("db")}
        for shard, names in shards_in(checkpoint / PARTS):
            yield from self._folder(checkpoint, f"{PARTS}/{shard}", names)
            used.add(self._list_of(f"{PARTS}/{shard}"))
        for path in set(self._path.glob("*")) - used:
            path.unlink(missing_ok=True)

    def forget(self, path: str) -> None:
        """Have the next backup read a checkpoint's file again, with the others of its folder."""
        if folder := path.rpartition("/")[0]:
            self._list_of(folder).unlink(missing_ok=True)

    def _folder(self, checkpoint: Path, folder: str, names: list[str]) -> Iterator[Hashed]:
        known, found = self._load(folder), {}
        for name in names:
            path = f"{folder}/{name}"
            facts = os.stat(f"{checkpoint}/{path}")
            identity = f"{name} {facts.st_ino} {facts.st_size} {facts.st_mtime_ns}"
            chunks = known.get(identity) or chunks_of(checkpoint / path)
            if name.endswith(SUFFIX) or is_table(name):
                found[identity] = chunks
            yield path, chunks
        if found != known:
            self._save(folder, found)

    def _list_of(self, folder: str) -> Path:
        return self._path / folder.replace("/", "-")

    def _load(self, folder: str) -> dict[str, Chunks]:
        with suppress(OSError, msgspec.MsgspecError):
            stored = self._list_of(folder).read_bytes()
            checksum, packed = stored[:_CHECKSUM_BYTES], stored[_CHECKSUM_BYTES:]
            if sha256(packed).digest() == checksum:
                return msgspec.msgpack.decode(packed, type=dict[str, Chunks])
        return {}

    def _save(self, folder: str, files: dict[str, Chunks]) -> None:
        packed = msgspec.msgpack.encode(files)
        try:
            self._path.mkdir(exist_ok=True)
            self._list_of(folder).write_bytes(sha256(packed).digest() + packed)
        except OSError as error:  # A full disk must not prevent a backup.
            log.warning("the next backup will read the files of %s again: %s", folder, error)
