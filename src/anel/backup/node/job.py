"""Runs a scheduled `anel backup` in a child process, logged in through the node's folder."""

import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryFile

from anel.config import NodeConfig
from anel.system.files import mount_sources

_ANEL = (sys.executable, "-P", "-c", "from anel.cli.main import main; main()")
_TAIL_BYTES = 4_096  # How much of stderr is read; its last line says why the backup failed.


class BackupProcess:
    """Implements `anel.backup.node.schedule.Job`."""

    def __init__(self, config: NodeConfig) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._error = ""
        if config.backup.is_folder and _is_private_tmp(config.backup.place):
            self._error = (
                f"{config.backup.place} is in the unit's PrivateTmp, which systemd deletes when "
                "the node stops; choose another backup.target"
            )
            return
        try:
            self._output = TemporaryFile(dir=config.data)  # noqa: SIM115 - `stop` closes it.
            try:
                self._process = subprocess.Popen(
                    _command(config),
                    env=_environment(config),
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=self._output,
                )
            except OSError:
                self._output.close()
                raise
        except OSError as error:
            self._error = f"its process cannot be started: {error}"

    def outcome(self) -> str | None:
        if self._process is None:
            return self._error
        status = self._process.poll()
        if status is None:
            return None
        with self._output as output:
            output.seek(max(0, output.seek(0, os.SEEK_END) - _TAIL_BYTES))
            last_line = output.read().decode(errors="replace").strip().rpartition("\n")[2]
        if status == 0:
            return ""
        return last_line if status > 0 and last_line else f"its process ended with {status}"

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._output.close()


def _is_private_tmp(folder: str) -> bool:
    """Return whether the innermost mount that holds a folder is a private one of systemd."""
    sources = mount_sources()
    path = Path(os.path.realpath(folder))
    mounted = (sources[str(each)] for each in (path, *path.parents) if str(each) in sources)
    return "/systemd-private-" in next(mounted, "")


def _command(config: NodeConfig) -> list[str]:
    backup = config.backup
    command = [*_ANEL, "backup", "--data", config.data, "--target", backup.place]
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
