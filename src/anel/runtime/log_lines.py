"""Formats each event as one log line, and limits repeated events to one a minute."""

import json
import logging
from datetime import UTC, datetime

from anel.printable import printable

_INTERVAL_S = 60


class LineFormatter(logging.Formatter):
    """Formats an event as one line, escaping newlines and terminal control characters.

    A traceback follows on separate lines.
    """

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - `logging`'s own.
        return printable(super().formatMessage(record))


class JsonFormatter(logging.Formatter):
    """Writes each event as one JSON object on one line, its traceback included.

    Args:
        process: The index of this process on its machine, or None if it is the only one.
    """

    def __init__(self, process: int | None = None) -> None:
        super().__init__()
        self._writer = {} if process is None else {"process": process}

    def format(self, record: logging.LogRecord) -> str:
        time = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")
        event = {
            "time": time.replace("+00:00", "Z"),
            "level": record.levelname,
            **self._writer,
            "part": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info and record.exc_info[0] is not None:
            event["exception"] = self.formatException(record.exc_info)
        return json.dumps(event)


class FewTraces(logging.Filter):
    """A log filter that passes one traceback a minute for each line of code that raises.

    Clients may trigger a bug thousands of times a second, and the tracebacks would fill the
    disk. Fatal errors are always logged.
    """

    def __init__(self) -> None:
        super().__init__()
        self._logged_at: dict[tuple[str, int], float] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        trace = record.exc_info[2] if record.exc_info else None
        if trace is None or record.levelno > logging.ERROR:
            return True
        while trace.tb_next is not None:
            trace = trace.tb_next
        place = trace.tb_frame.f_code.co_filename, trace.tb_lineno
        before = self._logged_at.get(place)
        if before is not None and abs(record.created - before) < _INTERVAL_S:
            return False
        self._logged_at[place] = record.created
        return True
