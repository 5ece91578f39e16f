"""The commands that run on Windows, and the refusal of the others."""

from anel.errors import CommandFailed
from anel.system import IS_WINDOWS

# These only talk to a ring, or run one in their own process. The others run servers, signal
# them, or work on their folders.
COMMANDS = {
    *("status", "ring", "lookup", "why", "top", "functions"),
    *("get", "set", "put", "update", "del", "keyspace", "limit"),
    *("explore", "sim", "scenario", "lab"),
    *("config", "completion", "help", "version"),
}


def check_command(name: str | None) -> None:
    """Raise `CommandFailed` if this is Windows and the command does not run there."""
    if IS_WINDOWS and name not in COMMANDS:
        raise CommandFailed(
            f"`anel {name}` does not run on Windows: run `wsl --install`, and install Anel "
            "inside WSL2"
        )
