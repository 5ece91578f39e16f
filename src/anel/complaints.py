"""Limits a repeated warning to one a minute."""

import logging
from collections.abc import Callable

_INTERVAL_S = 60
_REMEMBERED_MAX = 1000  # Then all are forgotten, which at worst repeats a line.


class Complaints:
    """Rate-limited warnings about clients and peers, which may misbehave constantly."""

    def __init__(self, log: logging.Logger, now_s: Callable[[], float]) -> None:
        self._log = log
        self._now_s = now_s
        self._said_at: dict[str, float] = {}

    def say(self, text: str, about: str = "") -> None:
        """Log a warning unless the same one was logged within the last minute.

        Args:
            about: The key by which repeats are recognized; the whole text by default.
        """
        now = self._now_s()
        about = about or text
        said = self._said_at.get(about)
        if said is not None and now - said < _INTERVAL_S:
            return
        if len(self._said_at) >= _REMEMBERED_MAX:
            self._said_at.clear()
        self._said_at[about] = now
        self._log.warning(text)
