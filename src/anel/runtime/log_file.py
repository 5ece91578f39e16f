"""Sends a process's log to a file in the data folder or to stderr, where a few messages always go."""

import contextlib
import logging
import sys
import time
from pathlib import Path

from anel.config import NodeConfig
from anel.runtime.log_lines import FewTraces, JsonFormatter, LineFormatter
from anel.system.files import PRIVATE_FOLDER


class LogFile(logging.FileHandler):
    """The log file of this process. The first failure to write it is reported on stderr."""

    _has_failed = False

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - `logging`'s own.
        """Drop a line that cannot be written, and report the first such failure."""
        del record
        if not self._has_failed:
            self._has_failed = True
            tell(f"cannot write to the log: {sys.exception()}")


def start_log(machine: NodeConfig, process: int | None = None) -> None:
    """Send the log of this process where a machine's settings say, one line for each event.

    The processes of a machine append to the same file, and each line names its `process`.
    """
    data = Path(machine.data)
    data.mkdir(PRIVATE_FOLDER, parents=True, exist_ok=True)
    handlers: list[logging.Handler] = []
    if machine.log_to != "stderr":
        handlers.append(LogFile(data / "anel.log", mode="a", encoding="utf-8"))
    if machine.log_to != "file":
        handlers.append(logging.StreamHandler(sys.stderr))
    writer = "" if process is None else f"process={process} "
    form = LineFormatter(
        f"%(asctime)s.%(msecs)03dZ level=%(levelname)s {writer}part=%(name)s %(message)s",
        "%Y-%m-%dT%H:%M:%S",
    )
    form.converter = time.gmtime
    root = logging.getLogger("anel")
    root.setLevel(logging.INFO)
    root.propagate = False
    for handler in handlers:
        handler.setFormatter(JsonFormatter(process) if machine.log_format == "json" else form)
        handler.addFilter(FewTraces())
        root.addHandler(handler)


def warn_loudly(config: NodeConfig, log: logging.Logger, text: str) -> None:
    """Log a warning, and show it on stderr even if the log does not go there."""
    log.warning("%s", text)
    if config.log_to == "file":
        tell(text)


def tell(text: str) -> None:
    """Write a line to stderr."""
    with contextlib.suppress(OSError):  # stderr is closed.
        # One write, since a machine's processes share stderr.
        sys.stderr.write(f"anel: {text}\n")
        sys.stderr.flush()
