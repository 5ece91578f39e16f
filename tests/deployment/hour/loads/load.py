"""What the Python loads share: their course, and how they note events.

A load runs in a folder of its name. The run gives its orders by creating the files `start`, `stop`
and `read` above that folder, and the load answers with `ready` and `drained` in it.
"""

import logging
import random
import threading
import time
from contextlib import contextmanager
from functools import partial
from itertools import count
from pathlib import Path

from tests.deployment.hour import journal
from tests.process.kit.waiting import HANG_SECONDS, wait_until

FOLDER = Path.cwd()
# Between steps. It varies, so that they meet every phase of the nodes' timers.
PAUSE_S = (1, 4)
TIMEOUT_S = 10

note = partial(journal.append, FOLDER.parent / "journal", FOLDER.name)


def delay_of(number):
    """Return the seconds by which a job or a message is delayed: none for every other one."""
    return number % 6 if number % 2 else 0


@contextmanager
def request(name):
    """Time a request, and yield when it began."""
    began = time.time()
    yield began
    note("answered", name, began)


def expect(what, found, expected):
    if found != expected:
        note("wrong", f"{what} is {found!r:.200}, and should be {expected!r:.200}")


class NotingHandler(logging.Handler):
    """Notes what a library only logs as errors."""

    def emit(self, record):
        note("error", self.format(record))


def _attempt(action, *arguments):
    began = time.time()
    try:
        action(*arguments)
    except Exception as error:  # noqa: BLE001 - The validator decides whether it is a fault.
        note("error", f"{action.__name__}: {type(error).__name__}: {error}", began)
        time.sleep(0.5)


def in_background(action, *arguments):
    threading.Thread(target=_attempt, args=[action, *arguments]).start()


def _is_ordered(order):
    return (FOLDER.parent / order).exists()


def _consume(receive):
    while not _is_ordered("read"):
        _attempt(receive)


def run(step, read_back, receive=None, is_drained=lambda: True):
    """Call `step` with rising numbers, and `receive` beside it. `read_back` yields what it finds."""
    consumer = threading.Thread(target=_consume, args=[receive], daemon=True)
    if receive:
        consumer.start()
    (FOLDER / "ready").touch()
    wait_until(lambda: _is_ordered("start"))
    for number in count():
        time.sleep(random.uniform(*PAUSE_S))
        if _is_ordered("stop"):
            break
        _attempt(step, number)
    _attempt(wait_until, is_drained)
    (FOLDER / "drained").touch()
    wait_until(lambda: _is_ordered("read"), within_ms=HANG_SECONDS * 1000)
    if receive:
        consumer.join()
    for item in read_back():
        note("found", item)
