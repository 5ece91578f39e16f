"""`anel node`: runs one node in this process, or checks and supervises a machine's processes."""

import os
import socket
from pathlib import Path

import msgspec

from anel.cli.failures import EXIT_FAILED, EXIT_USAGE
from anel.cli.machine.plan import count_processes, listened
from anel.config import NodeConfig, load, variable_of
from anel.errors import AnelError, ConfigurationError
from anel.runtime.log_file import start_log, tell
from anel.runtime.net.sockets import bind
from anel.storage.folder import write_durably

_PROCESSES = variable_of("processes")
_HOST_NAME_CHARS_MAX = 40


def run_machine(path: Path, processes: str | None) -> int:
    """Run a machine's node until it is stopped; return the exit code.

    Args:
        path: The settings file.
        processes: Overrides the setting of that name.
    """
    if processes is not None:
        os.environ[_PROCESSES] = processes
    try:
        config = load(path, os.environ)
        count = count_processes(config)
    except AnelError as error:
        tell(str(error))
        return EXIT_USAGE
    os.environ[_PROCESSES] = str(count)  # Every process reads the settings for itself.
    if count > 1:
        return _supervise(path, msgspec.structs.replace(config, processes=count))
    from anel.runtime.process import main as run_node

    return run_node(["--config", str(path)])


def _supervise(path: Path, config: NodeConfig) -> int:
    from anel.supervisors.machine import MachineSupervisor

    if config.functions:
        from anel.runtime.process import may_start_with_functions

        if not may_start_with_functions(config):
            return EXIT_USAGE
    try:
        # Bind without SO_REUSEPORT, to detect another ring that listens on a shared port.
        for door, address in listened(config, int(config.processes)):
            bind(f"listen.{door}", address).close()
    except ConfigurationError as error:
        tell(str(error))
        return EXIT_FAILED  # The port may be free at the next attempt.
    try:
        start_log(config)
        os.environ[variable_of("machine")] = config.machine or _kept_name(Path(config.data))
    except OSError as error:
        tell(str(error))
        return EXIT_USAGE
    return MachineSupervisor(path.absolute(), config).run()


def _kept_name(data: Path) -> str:
    """Return the stored name of a machine whose settings give none; create it if needed.

    The host name alone is not enough: clones share one, and a new container gets another.
    """
    file = data / "machine-name"
    if not file.exists():
        host = socket.gethostname().partition(".")[0][:_HOST_NAME_CHARS_MAX]
        write_durably(file, f"{host}-{os.urandom(3).hex()}\n")
    return file.read_text().strip()
