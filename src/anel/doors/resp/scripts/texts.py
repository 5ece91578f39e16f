"""Each node's script cache, in which EVALSHA finds scripts by digest.

Code that runs at the leader uses this module.

Scripts from SCRIPT LOAD are also written to the node's store, so that they survive restarts and
are in backups. Scripts from EVAL stay in memory only, because some clients generate a new one for
each call.
"""

from anel.data.redis_rows import SCRIPTS_META, digest_of
from anel.env import NodeId
from anel.limits import RESP_SCRIPTS_BYTES_MAX
from anel.storage.store import Store


class ScriptTexts:
    """One node's scripts; the least recently used are evicted beyond a size limit."""

    def __init__(self, store: Store | None = None) -> None:
        self._store = store
        saved = (
            []
            if store is None
            else store.metas(SCRIPTS_META, SCRIPTS_META, RESP_SCRIPTS_BYTES_MAX)
        )
        self._texts = {name.removeprefix(SCRIPTS_META): text for name, text in saved}
        self._saved = set(self._texts)
        self._size = sum(map(len, self._texts.values()))

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._texts

    def find(self, digest: bytes) -> bytes | None:
        text = self._texts.pop(digest, None)
        if text is not None:
            self._texts[digest] = text
        return text

    def keep(self, peer: NodeId, text: bytes) -> None:
        """Cache a script that any node has sent."""
        self.add(digest_of(text), text)

    def add(self, digest: bytes, text: bytes) -> None:
        if self.find(digest) is None:
            self._texts[digest] = text
            self._size += len(text)
        while self._size > RESP_SCRIPTS_BYTES_MAX and len(self._texts) > 1:
            self._drop(next(iter(self._texts)))

    def save(self, peer: NodeId, digest: bytes) -> None:
        """Write a script that was just kept to the store."""
        if digest in self._texts and digest not in self._saved:
            self._saved.add(digest)
            self._write(digest, self._texts[digest])

    def forget(self, peer: NodeId) -> None:
        """Remove all scripts (SCRIPT FLUSH)."""
        for digest in list(self._texts):
            self._drop(digest)

    def _drop(self, digest: bytes) -> None:
        self._size -= len(self._texts.pop(digest))
        if digest in self._saved:
            self._saved.remove(digest)
            self._write(digest, None)

    def _write(self, digest: bytes, text: bytes | None) -> None:
        if self._store is not None:
            self._store.put_meta(SCRIPTS_META + digest, text)
            self._store.when_durable(lambda: None)  # Asks for the fsync; nobody waits for it.
