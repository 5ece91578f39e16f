"""`anel logs`: reads the log files of a folder's nodes, and merges their events by time."""

import heapq
import os
import re
import time
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from anel.errors import CommandFailed
from anel.printable import printable
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NoRing

_POLL_S = 0.2
_FIRST_BYTES = 1 << 16  # Of a file's end; more is read if that holds too few events.
# An event begins with its time, in the text form or in JSON. Other lines belong to a traceback.
_TIME = re.compile(r'(?:\{"time": ?")?(\d{4}-\d\d-\d\dT[\d:.]+)Z')
# A short id, as in `node 29276808` or `peer=29276808`, but not as a part of a path or a name.
_SHORT_ID = re.compile(r"(?<![\w/.-])[0-9a-f]{8}(?![\w/-])")


class _Event(NamedTuple):
    time: str
    lines: list[str]


class _Log:
    """One node's log file, and how far it has been read."""

    def __init__(self, label: str, path: Path) -> None:
        self._label, self._path = label, path
        self._offset = 0
        self._time = ""

    def last(self, count: int) -> list[_Event]:
        """Return at least the last `count` events if there are so many, without reading all."""
        size, wanted = self._size(), _FIRST_BYTES
        while True:
            self._offset, self._time = max(size - wanted, 0), ""
            is_whole = not self._offset
            events = self.new()
            if is_whole or len(events) > count:
                return events if is_whole else events[1:]  # The first may be cut.
            wanted *= 4

    def new(self) -> list[_Event]:
        """Return the events whose lines have been completed since the last call."""
        if self._size() < self._offset:  # The file was rotated or emptied.
            self._offset = 0
        try:
            with self._path.open("rb") as file:
                file.seek(self._offset)
                *lines, _ = file.read().split(b"\n")
        except FileNotFoundError:  # The node has not started yet.
            return []
        except OSError as error:
            raise CommandFailed(f"{self._path} cannot be read: {error.strerror}") from error
        events: list[_Event] = []
        for raw in lines:
            self._offset += len(raw) + 1
            line = raw.decode(errors="replace")
            if began := _TIME.match(line):
                self._time = began[1]
            if began or not events:
                events.append(_Event(self._time, []))
            events[-1].lines.append(self._label + printable(line))
        return events

    def _size(self) -> int:
        return self._path.stat().st_size if os.path.exists(self._path) else 0


class Logs:
    """The logs of an `anel up` ring's nodes, or the one in a node's own folder.

    Args:
        numbers: The nodes to read; if empty, all of them, also those that join later.

    Raises:
        CommandFailed: The folder has no log, or no such node.
    """

    def __init__(self, folder: DataFolder, numbers: Sequence[int]) -> None:
        self._folder, self._numbers = folder, numbers
        self._logs: dict[int | None, _Log] = {}
        self._numbers_by_id: dict[str, str] = {}
        self._find_nodes()
        if (own := folder.path / "anel.log").exists() and not self._logs:
            self._logs[None] = _Log("", own)
        if unknown := [number for number in numbers if number not in self._logs]:
            raise CommandFailed(f"there is no node {unknown[0]} in {folder.path}")
        if not self._logs:
            raise NoRing(
                f"there is no log in {folder.path}; give a ring's folder with --data DIR. A node "
                "that logs to stderr has its log in the container's output or in journalctl",
                is_default=not folder.option,
            )

    def last(self, count: int) -> Iterator[str]:
        """Yield the lines of the last events."""
        events = _merged(log.last(count) for log in self._logs.values())
        for event in deque(events, maxlen=count):
            yield from map(self._with_numbers, event.lines)

    def follow(self) -> Iterator[str]:
        """Yield the lines that are written from now on, for ever."""
        while True:
            time.sleep(_POLL_S)
            self._find_nodes()
            for event in _merged(log.new() for log in self._logs.values()):
                yield from map(self._with_numbers, event.lines)

    def _with_numbers(self, line: str) -> str:
        """Call nodes by their numbers, as the other commands do. JSON is left for programs."""
        if '{"time"' in line:
            return line
        return _SHORT_ID.sub(lambda found: self._numbers_by_id.get(found[0], found[0]), line)

    def _find_nodes(self) -> None:
        for node in (self._folder.read() or {"nodes": []})["nodes"]:
            number = node["node"]
            if node_id := node.get("node_id"):
                self._numbers_by_id[node_id[:8]] = str(number)
            if number not in self._logs and number in (self._numbers or [number]):
                self._logs[number] = _Log(f"node {number}  ", self._folder.node_log(number))


def _merged(logs: Iterable[list[_Event]]) -> Iterable[_Event]:
    return heapq.merge(*logs, key=lambda event: event.time)
