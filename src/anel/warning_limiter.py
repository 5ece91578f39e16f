"""Limits a repeated warning to one a minute."""

import logging
from collections.abc import Callable

_INTERVAL_S = 60
_REMEMBERED_MAX = 1000  # Then all are forgotten, which at worst repeats a line.


class WarningLimiter:
    """Rate-limited warnings about clients and peers, which may misbehave constantly.

    Args:
        per_minute_max: The most different warnings in one minute, for keys that clients can invent.
    """

    def __init__(
        self, log: logging.Logger, now_s: Callable[[], float], per_minute_max: int | None = None
    ) -> None:
        self._log = log
        self._now_s = now_s
        self._per_minute_max = per_minute_max
        self._said_at: dict[str, float] = {}

    def say(self, text: str, about: str = "") -> None:
        """Log a warning unless the same one was logged within the last minute.

        Args:
            about: The key by which repeats are recognized; the whole text by default.
        """
        self.say_lazily(lambda: text, about or text)

    def say_lazily(self, text: Callable[[], str], about: str) -> None:
        """Do as `say` does, but build the text only if it is logged."""
        now = self._now_s()
        said = self._said_at.get(about)
        if said is not None and now - said < _INTERVAL_S:
            return
        if self._per_minute_max is not None:
            recent = {key: at for key, at in self._said_at.items() if now - at < _INTERVAL_S}
            if len(recent) >= self._per_minute_max:
                return
            self._said_at = recent
        if len(self._said_at) >= _REMEMBERED_MAX:
            self._said_at.clear()
        self._said_at[about] = now
        self._log.warning(text())
