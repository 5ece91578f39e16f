"""A set of chunks on the local disk, since a target may have more of them than fit in memory.

A Bloom filter would free less as the target grows, and a pass for each range of digests would read
every entry each time.
"""

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from itertools import islice

from anel.backup.targets.entries import Chunk
from anel.errors import CommandFailed

_BATCH_SIZE = 50_000  # Some 8 MB. A sorted batch reads and writes each page of the file once.


class ChunkSet:
    """Holds each digest once."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._run, self._run_many = database.execute, database.executemany
        self._run("CREATE TABLE chunks (digest BLOB PRIMARY KEY, size INTEGER) WITHOUT ROWID")

    def update(self, chunks: Iterable[Chunk]) -> None:
        rows = ((bytes.fromhex(digest), size) for digest, size in chunks)
        while batch := sorted(islice(rows, _BATCH_SIZE)):
            self._run_many("INSERT OR IGNORE INTO chunks VALUES (?, ?)", batch)

    def __contains__(self, chunk: Chunk) -> bool:
        return self.size_of(chunk.digest) is not None

    def size_of(self, digest: str) -> int | None:
        query = "SELECT size FROM chunks WHERE digest = ?"
        found = self._run(query, [bytes.fromhex(digest)]).fetchone()
        return None if found is None else int(found[0])

    def __iter__(self) -> Iterator[Chunk]:
        return (Chunk(digest.hex(), size) for digest, size in self._run("SELECT * FROM chunks"))

    def rotated(self, digest: str) -> Iterator[Chunk]:
        """Yield all chunks in order, beginning after a digest and wrapping around."""
        for relation in (">", "<="):
            query = f"SELECT * FROM chunks WHERE digest {relation} ? ORDER BY digest"
            for found, size in self._run(query, [bytes.fromhex(digest)]):
                yield Chunk(found.hex(), size)

    @property
    def size_bytes(self) -> int:
        return int(self._run("SELECT total(size) FROM chunks").fetchone()[0])


@contextmanager
def chunk_set() -> Iterator[ChunkSet]:
    """Yield an empty set. SQLite keeps what exceeds its cache of 2 MB in an unlinked file."""
    try:
        with closing(sqlite3.connect("")) as database:
            yield ChunkSet(database)
    except sqlite3.OperationalError as error:
        raise CommandFailed(
            f"the list of chunks cannot be kept in a temporary file: {error}; TMPDIR chooses "
            "another place"
        ) from error
