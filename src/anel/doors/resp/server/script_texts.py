"""The scripts that EVALSHA runs by their names: in memory on every node, as in Redis."""

from hashlib import sha1

from anel.env import NodeId
from anel.limits import RESP_SCRIPTS_BYTES_MAX


def digest_of(script: bytes) -> bytes:
    """Name a script as Redis does."""
    return sha1(script, usedforsecurity=False).hexdigest().encode()


class ScriptTexts:
    """The scripts that one node knows; past a bound it forgets those not used for longest."""

    def __init__(self) -> None:
        self._texts: dict[bytes, bytes] = {}
        self._size = 0

    def __contains__(self, digest: bytes) -> bool:
        """Return whether a script is known."""
        return digest in self._texts

    def find(self, digest: bytes) -> bytes | None:
        """Return a script, None where it is not known."""
        text = self._texts.pop(digest, None)
        if text is not None:
            self._texts[digest] = text
        return text

    def keep(self, peer: NodeId, text: bytes) -> None:
        """Remember a script, whichever node tells it."""
        digest = digest_of(text)
        if self.find(digest) is None:
            self._texts[digest] = text
            self._size += len(text)
        while self._size > RESP_SCRIPTS_BYTES_MAX and len(self._texts) > 1:
            self._size -= len(self._texts.pop(next(iter(self._texts))))

    def forget(self, peer: NodeId) -> None:
        """Forget all."""
        self._texts.clear()
        self._size = 0
