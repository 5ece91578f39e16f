"""Waiting for something to become true, with a bound, instead of sleeping."""

import time
from collections.abc import Callable

STEP_SECONDS, STEP_SECONDS_MAX = 0.01, 0.25
TIMEOUT_MS = 120_000  # Far above what is needed: machines that test are slow and shared.
HANG_SECONDS = 600.0  # A command that takes longer hangs; a whole run of pytest may be one.


def wait_until[T](
    condition: Callable[[], T | None],
    *,
    within_ms: int = TIMEOUT_MS,
    showing: Callable[[], object] | None = None,
) -> T:
    """Poll a condition and return its first true value, or fail with what `showing` returns."""
    began = time.monotonic()
    while not (answer := condition()):
        waited_s = time.monotonic() - began
        if waited_s > within_ms / 1000:
            raise AssertionError(
                f"not within {within_ms} ms: {showing() if showing else condition}"
            )
        # Ever more slowly: asking takes processor time from those who are waited for.
        time.sleep(min(STEP_SECONDS + waited_s / 20, STEP_SECONDS_MAX))
    return answer
