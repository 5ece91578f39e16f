"""Dispatch and HELP for commands with subcommands, such as CLIENT, COMMAND and CONFIG."""

from anel.doors.resp.client import Client, Operation
from anel.doors.resp.declarations.command import ADMIN, Command, subcommand
from anel.doors.resp.protocol.failure import failure, wrong_arity
from anel.doors.resp.protocol.reply import Status, encode, error
from anel.errors import NotSupported


def run_subcommand(client: Client, words: list[bytes], command: Command) -> bytes | Operation:
    """Run one of a command's subcommands."""
    sub = find_subcommand(words, command)
    if isinstance(sub, bytes):
        return sub
    if sub is None:
        return help_of(command)
    return sub.run(client, words)


def find_subcommand(words: list[bytes], command: Command) -> Command | bytes | None:
    """Return the subcommand that the second word names, None for HELP, or an error reply."""
    wanted = words[1].decode("latin-1").lower()
    for sub in command.subcommands:
        if sub.name.partition("|")[2] == wanted:
            if not sub.words_min <= len(words) <= sub.words_max:
                return wrong_arity(sub.name)
            return sub
    if wanted == "help":
        return None if len(words) == 2 else wrong_arity(f"{command.name}|help")
    shown = words[1][:128].decode("latin-1")
    return error(f"ERR unknown subcommand '{shown}'. Try {command.name.upper()} HELP.")


def wrong_subcommand(words: list[bytes]) -> bytes:
    """Return Redis's error for a subcommand that has more words than its options allow."""
    name, shown = words[0].decode().upper(), words[1].decode()
    return error(
        f"ERR unknown subcommand or wrong number of arguments for '{shown}'. Try {name} HELP."
    )


def refused(
    name: str, arity: int, since: str, reason: str, flags: tuple[str, ...] = ADMIN
) -> Command:
    """Make a subcommand that does not apply to a ring, and replies with the reason."""
    reply = failure(NotSupported(f"{name.upper().replace('|', ' ')} {reason}"))
    summary = f"Always an error: it {reason}."
    return subcommand(name, "", arity, lambda *_: reply, since, summary, flags=flags)


def help_of(command: Command) -> bytes:
    """Return the reply to a command's HELP."""
    name = command.name.upper()
    lines = [f"{name} <subcommand> [<arg> ...]. Subcommands are:"]
    for sub in command.subcommands:
        lines.append(f"{sub.name.partition('|')[2].upper()} {sub.arguments}".rstrip())
        lines.append(f"    {sub.summary}")
    lines += ["HELP", "    Print this help."]
    return encode([Status(line.encode()) for line in lines], 2)
