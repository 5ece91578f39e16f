"""MONITOR: shows each incoming command, with its sender, to the monitoring clients."""

from anel.doors.resp.client import Client
from anel.doors.resp.declarations.command import Command

_ESCAPES = {
    0x07: "\\a",
    0x08: "\\b",
    0x09: "\\t",
    0x0A: "\\n",
    0x0D: "\\r",
    0x22: '\\"',
    0x5C: "\\\\",
}
_HIDDEN = ("auth", "hello", "acl", "config", "")


def show(client: Client, command: Command, words: list[bytes]) -> None:
    """Show a command to the monitors that may read its keys.

    Admin commands and those that may carry a password are not shown.
    """
    if "admin" in command.flags or command.name in _HIDDEN:
        return
    now_ms = client.backend.now_ms()
    shown = " ".join(f'"{"".join(map(_escaped, word))}"' for word in words)
    line = f"+{now_ms // 1000}.{now_ms % 1000:03}000 [{client.database.number} {client.address}] {shown}\r\n".encode()
    for monitor in client.door.monitors:
        if monitor is not client and (monitor.guard is None or monitor.guard.may_see(words)):
            monitor.push(line)


def _escaped(byte: int) -> str:
    return _ESCAPES.get(byte) or (chr(byte) if 0x20 <= byte < 0x7F else f"\\x{byte:02x}")
