"""Commands whose second word says what to do: CLIENT, COMMAND, CONFIG."""

from anel.doors.resp.client import Client, Operation
from anel.doors.resp.commands.command import Command
from anel.doors.resp.protocol.failure import wrong_arity
from anel.doors.resp.protocol.reply import Status, encode, error


def run_subcommand(client: Client, words: list[bytes], command: Command) -> bytes | Operation:
    """Run one of a command's subcommands."""
    sub = find_subcommand(words, command)
    if isinstance(sub, bytes):
        return sub
    if sub is None:
        return _help(client, command)
    return sub.run(client, words)


def find_subcommand(words: list[bytes], command: Command) -> Command | bytes | None:
    """Find what the second word names, None for HELP, or the error to answer."""
    wanted = words[1].decode("latin-1").lower()
    for sub in command.subcommands:
        if sub.name.partition("|")[2] == wanted:
            if not sub.words_min <= len(words) <= sub.words_max:
                return wrong_arity(sub.name)
            return sub
    if wanted == "help":
        return None
    shown = words[1][:128].decode("latin-1")
    return error(f"ERR unknown subcommand '{shown}'. Try {command.name.upper()} HELP.")


def _help(client: Client, command: Command) -> bytes:
    name = command.name.upper()
    lines = [f"{name} <subcommand> [<arg> ...]. Subcommands are:"]
    for sub in command.subcommands:
        lines.append(f"{sub.name.partition('|')[2].upper()} {sub.arguments}".rstrip())
        lines.append(f"    {sub.summary}")
    lines += ["HELP", "    Print this help."]
    return encode([Status(line.encode()) for line in lines], client.protocol)
