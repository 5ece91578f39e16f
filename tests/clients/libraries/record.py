"""Keeps which tasks were done, in a file that all workers append to: their database may lose them."""

import os
from pathlib import Path

FOLDER = Path(os.environ["ANEL_TASKS"])
RETRIED, DELAYED = (
    0,
    1,
)  # Of ten tasks, the one that fails at first and the one that starts late.
DELAY_S = 1
# When tasks that a worker had in hand run again; unless given, the library's hour or ten minutes.
REDELIVERY_S = int(os.environ.get("ANEL_REDELIVERY_S", "0"))


def do(number: int) -> None:
    """Record a task as done; every tenth fails when it runs first."""
    if number % 10 == RETRIED:
        failed = FOLDER / f"failed-{number}"
        if not failed.exists():
            failed.touch()
            raise RuntimeError(f"task {number} fails once")
    with (FOLDER / "done").open("a") as done:
        done.write(f"{number}\n")


def is_delayed(number: int) -> bool:
    """Return whether a task is sent with a countdown."""
    return number % 10 == DELAYED
