"""Runs a scheduled `anel backup` in a child process, logged in through the node's folder."""

import logging
import os
import subprocess
import sys
import threading
from collections import deque
from pathlib import Path
from typing import IO

from anel.config import NodeConfig
from anel.system.files import mount_sources

_ANEL = (sys.executable, "-P", "-c", "from anel.cli.main import main; main()")
_LINE_BYTES_MAX = 4_096  # Of what is logged.
_WARNING = "warning: "
# The exit code of an incomplete backup. It is kept, and has told the ring's status what it lacks.
_PARTIAL = 3

log = logging.getLogger("anel.backup")


class BackupProcess:
    """Implements `anel.backup.node.schedule.Attempt`."""

    def __init__(self, config: NodeConfig) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._error = ""
        if config.backup.is_folder and _is_private_tmp(config.backup.place):
            self._error = (
                f"{config.backup.place} is in the unit's PrivateTmp, which systemd deletes when "
                "the node stops; choose another backup.target"
            )
            return
        try:  # A pipe, because the node's disk may be full.
            self._process = subprocess.Popen(
                _command(config),
                env=_environment(config),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
            )
        except OSError as error:
            self._error = f"its process cannot be started: {error}"
            return
        self._warnings: deque[str] = deque()  # Only the thread appends.
        self._reader = threading.Thread(
            target=self._read, args=[self._process.stdout], name="anel-backup", daemon=True
        )
        self._reader.start()

    def outcome(self) -> str | None:
        if self._process is None:
            return self._error
        status = None if self._reader.is_alive() else self._process.poll()
        while self._warnings:
            log.warning("backup: %s", self._warnings.popleft())
        if not status or status == _PARTIAL:
            return None if status is None else ""
        return self._error if status > 0 and self._error else f"its process ended with {status}"

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _read(self, output: IO[bytes]) -> None:
        """Collect the warnings, and the last line, which says why a backup has failed."""
        with output:
            for raw in output:
                line = raw[:_LINE_BYTES_MAX].decode(errors="replace").strip()
                if line.startswith(_WARNING):
                    self._warnings.append(line.removeprefix(_WARNING))
                elif line:
                    self._error = line


def _is_private_tmp(folder: str) -> bool:
    """Return whether the innermost mount that holds a folder is a private one of systemd."""
    sources = mount_sources()
    path = Path(os.path.realpath(folder))
    mounted = (sources[str(each)] for each in (path, *path.parents) if str(each) in sources)
    return "/systemd-private-" in next(mounted, "")


def _command(config: NodeConfig) -> list[str]:
    backup = config.backup
    command = [*_ANEL, "backup", "--data", config.data, "--target", backup.place]
    command += ["--check-days", str(backup.check_days)]
    options = {
        "--keep": backup.keep,
        "--keep-daily": backup.keep_daily,
        "--keep-weekly": backup.keep_weekly,
        "--endpoint-url": backup.endpoint_url,
        "--key-file": backup.key_file,
    }
    for option, value in options.items():
        if value:
            command += [option, str(value)]
    return command


def _environment(config: NodeConfig) -> dict[str, str]:
    variables = dict(os.environ)
    for name in ("ANEL_USER", "ANEL_PASSWORD_FILE", "ANEL_TLS_CA"):
        variables.pop(name, None)  # The node's folder provides the login and the CA.
    variables |= {
        "ANEL_TLS_CERTIFICATE": config.tls.certificate,
        "ANEL_TLS_KEY": config.tls.key,
        "SQLITE_TMPDIR": config.data,  # For a prune; a container may have no other disk.
        "TMPDIR": config.data,
    }
    if config.backup.credentials_file:
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
            variables.pop(name, None)  # They would take precedence over the file.
        variables["AWS_SHARED_CREDENTIALS_FILE"] = config.backup.credentials_file
    return variables
