"""The file in which the loads note what they see, one event a line, for the validator to read."""

import json
import time
from typing import NamedTuple


class Event(NamedTuple):
    """Something that lasted from `began` to `ended`, in seconds of the machine's clock.

    By its kind, `subject` is:
        written: an item whose write was acknowledged.
        found: an item that was read back with the right value.
        set: an item for which `timer` must fire, `delay_s` after some instant of this event.
        fired: an item for which a timer has fired.
        answered: the name of a request that succeeded.
        error: the text of a failure that the stop can explain.
        wrong: the text of a wrong answer, or of a failure that the stop does not explain.
        warning: a warning in a node's log.
        backup: the line with which a node reports a finished backup.
    """

    source: str
    kind: str
    subject: str
    began: float
    ended: float
    timer: str = ""
    delay_s: float = 0


def append(file, source, kind, subject, began=None, **timer):
    """Note an event that ends now. It takes one write, so processes can share the file."""
    now = time.time()
    event = Event(source, kind, str(subject), began or now, now, **timer)
    with file.open("ab", buffering=0) as journal:
        journal.write(json.dumps(event._asdict()).encode() + b"\n")


class Tail:
    """Reads a growing file."""

    def __init__(self, file):
        self._file = file
        self._offset = 0

    def new_lines(self):
        """Return the complete lines that were added since the last call."""
        with self._file.open("rb") as file:
            file.seek(self._offset)
            *lines, unfinished = file.read().split(b"\n")
            self._offset = file.tell() - len(unfinished)
        return [line.decode(errors="replace") for line in lines]
