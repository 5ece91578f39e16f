"""Waiting for something to become true, with a bound, instead of sleeping."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
STEP_SECONDS = 0.01
PATIENCE_MS = 120_000  # Far above what is needed: machines that test are slow and shared.
HANG_SECONDS = 600.0  # A command that takes longer hangs; a whole run of pytest may be one.


def wait_until(
    condition: Callable[[], T | None],
    *,
    within_ms: int = PATIENCE_MS,
    showing: Callable[[], object] | None = None,
) -> T:
    """Poll a condition and return its first true value, or fail with what `showing` returns."""
    deadline = time.monotonic() + within_ms / 1000
    while not (answer := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(
                f"not within {within_ms} ms: {showing() if showing else condition}"
            )
        time.sleep(STEP_SECONDS)
    return answer
