"""Remembers when keys were last used, in a table of fixed size, for eviction.

Keys are known only by a hash, so one that shares its slot with a hot key seems hot too. With a
million keys in use that happens to two in five, and eviction slowly becomes more random.
"""

from array import array
from collections.abc import Iterable
from zlib import crc32

_SLOTS = 1 << 21  # 16 MiB, from the first use on.


class RecentUse:
    """The uses of keys through all nodes, as far as this one has heard of them."""

    def __init__(self) -> None:
        self._used_ms = array("q")
        self._untold: dict[int, None] = {}

    def note(self, name: bytes, now_ms: int) -> None:
        """Note a use through this node."""
        slot = crc32(name) % _SLOTS
        self._untold[slot] = None
        self.hear((slot,), now_ms)

    def take_untold(self) -> list[int]:
        """Return the slots that were used since the last call, for the other nodes to `hear`."""
        untold, self._untold = self._untold, {}
        return list(untold)

    def hear(self, slots: Iterable[int], now_ms: int) -> None:
        if not self._used_ms:
            self._used_ms = array("q", (0,)) * _SLOTS
        for slot in slots:
            self._used_ms[slot] = now_ms

    def used_ms(self, name: bytes) -> int:
        """Return when a key was last used, or 0 if no use is known."""
        return self._used_ms[crc32(name) % _SLOTS] if self._used_ms else 0
