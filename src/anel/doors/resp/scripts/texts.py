"""Each node's script cache, in which EVALSHA finds scripts by digest.

Code that runs at the leader uses this module.

Scripts from SCRIPT LOAD are also written to the node's store, so that they survive restarts and
are in backups. Scripts from EVAL stay in memory only, because some clients generate a new one for
each call. Each kind has a size limit of its own, so such a client evicts no loaded script.
"""

from anel.data.redis_rows import SCRIPTS_META, digest_of
from anel.env import NodeId
from anel.limits import RESP_SCRIPTS_BYTES_MAX
from anel.storage.store import Store


class _Texts:
    """Scripts by digest, in the order of their last use."""

    def __init__(self, texts: dict[bytes, bytes]) -> None:
        self.by_digest = texts
        self._size_bytes = sum(map(len, texts.values()))

    def find(self, digest: bytes) -> bytes | None:
        text = self.by_digest.pop(digest, None)
        if text is not None:
            self.by_digest[digest] = text
        return text

    def add(self, digest: bytes, text: bytes) -> list[bytes]:
        """Add a new script, and return the digests of those that it evicts."""
        self.by_digest[digest] = text
        self._size_bytes += len(text)
        evicted = []
        while self._size_bytes > RESP_SCRIPTS_BYTES_MAX and len(self.by_digest) > 1:
            evicted.append(next(iter(self.by_digest)))
            self.remove(evicted[-1])
        return evicted

    def remove(self, digest: bytes) -> bytes:
        text = self.by_digest.pop(digest)
        self._size_bytes -= len(text)
        return text


class ScriptTexts:
    """One node's scripts; the least recently used are evicted beyond a size limit."""

    def __init__(self, store: Store | None = None) -> None:
        self._store = store
        saved = (
            []
            if store is None
            else store.metas(SCRIPTS_META, SCRIPTS_META, RESP_SCRIPTS_BYTES_MAX)
        )
        self._loaded = _Texts({name.removeprefix(SCRIPTS_META): text for name, text in saved})
        self._cached = _Texts({})

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._loaded.by_digest or digest in self._cached.by_digest

    def find(self, digest: bytes) -> bytes | None:
        text = self._loaded.find(digest)
        return self._cached.find(digest) if text is None else text

    def keep(self, peer: NodeId, text: bytes) -> None:
        """Cache a script that any node has sent."""
        self.add(digest_of(text), text)

    def add(self, digest: bytes, text: bytes) -> None:
        if self.find(digest) is None:
            self._cached.add(digest, text)

    def save(self, peer: NodeId, digest: bytes) -> None:
        """Make a script that was just kept a loaded one, and write it to the store."""
        if digest in self._cached.by_digest:
            text = self._cached.remove(digest)
            for evicted in self._loaded.add(digest, text):
                self._write(evicted, None)
            self._write(digest, text)

    def forget(self, peer: NodeId) -> None:
        """Remove all scripts (SCRIPT FLUSH)."""
        for digest in self._loaded.by_digest:
            self._write(digest, None)
        self._loaded, self._cached = _Texts({}), _Texts({})

    def _write(self, digest: bytes, text: bytes | None) -> None:
        if self._store is not None:
            self._store.put_meta(SCRIPTS_META + digest, text)
            self._store.when_durable(lambda: None)  # Asks for the fsync; nobody waits for it.
