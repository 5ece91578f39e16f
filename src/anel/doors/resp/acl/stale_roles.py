"""Guards a user's connections while the node does not trust its roles (`Roles.stale_reason`)."""

from collections.abc import Mapping

from anel.doors.resp.acl.guard import Guard
from anel.doors.resp.client import Client
from anel.doors.resp.declarations.command import Command
from anel.doors.resp.protocol.failure import failure
from anel.doors.resp.protocol.reply import error
from anel.errors import NotReady

# What shows and changes no data. Clients need it to connect, and to find another node.
_GROUPS = ("connection", "cluster")
_COMMANDS = (
    *("command", "config", "info", "latency", "role", "time"),
    *("discard", "exec", "multi", "unwatch"),
    *("punsubscribe", "sunsubscribe", "unsubscribe"),
)
# The subcommands of those groups that show keys all the same.
_SHOWING_KEYS = {"client": (b"tracking",), "cluster": (b"countkeysinslot", b"getkeysinslot")}


class StaleRolesGuard:
    """Refuses data and messages with an error after which clients try again.

    Args:
        usual: Checks the other commands; None for a superuser.
        commands: The door's commands, by lower-case name.
    """

    def __init__(
        self, usual: Guard | None, commands: Mapping[str, Command], reason: str
    ) -> None:
        self._usual = usual
        self._commands = commands
        self._error = NotReady(reason)

    @property
    def rights(self) -> bytes:
        return b"" if self._usual is None else self._usual.rights

    def refusal(self, client: Client, words: list[bytes]) -> bytes | None:
        if not self._is_for_data(words):
            return None if self._usual is None else self._usual.refusal(client, words)
        if client.door.is_cluster_down:
            return error(f"CLUSTERDOWN {self._error}")
        return failure(self._error)

    def _is_for_data(self, words: list[bytes]) -> bool:
        command = self._commands.get(words[0].decode("latin-1").lower())
        if command is None:
            return False
        if command.name in _SHOWING_KEYS and len(words) > 1:
            return words[1].lower() in _SHOWING_KEYS[command.name]
        is_harmless = command.group in _GROUPS or command.name in _COMMANDS
        return command.needs_data or not is_harmless

    def may_listen(self, client: Client) -> bool:
        return False

    def may_read(self, key: bytes) -> bool:
        return False

    def may_see(self, words: list[bytes]) -> bool:
        return False
