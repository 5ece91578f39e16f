"""Sends tasks, and again those that a dying node did not acknowledge.

python send.py celery_tasks 1 100 4: the tasks 1, 5, 9, and so on below 100.
"""

import importlib
import os
import sys
import time

TIMEOUT_S = 120
PAUSE_S = int(os.environ.get("ANEL_SEND_PAUSE_MS", "0")) / 1000


def main(module: str, *numbers: int) -> None:
    """Send each task until its library returns without an error."""
    send = importlib.import_module(module).send
    for number in range(*numbers):
        time.sleep(PAUSE_S)
        until = time.monotonic() + TIMEOUT_S
        while True:
            try:
                send(number)
                break
            except Exception:
                if time.monotonic() > until:
                    raise
                time.sleep(0.1)


main(sys.argv[1], *map(int, sys.argv[2:]))
