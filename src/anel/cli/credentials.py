"""Whom a command speaks for, where a ring asks for a login.

    ANEL_USER, ANEL_PASSWORD_FILE    a role of the ring; --user and --password-file set them
    the folder of a running node     its owner: the node lets in who can read its folder

Without a password file a person is asked.
"""

import json
import os
import sys
from functools import cache
from pathlib import Path

from anel.cli.failures import CommandFailed
from anel.client.calls import DEFAULT_USER, Login
from anel.config import OPERATOR_SOCKET
from anel.printable import first_line

USER, PASSWORD_FILE = "ANEL_USER", "ANEL_PASSWORD_FILE"
_PATIENCE_S = 5.0


class Credentials:
    """What is shown to each HTTP door that a command asks.

    Attributes:
        folders: Of nodes on this machine, by the address of their HTTP door.
    """

    def __init__(self) -> None:
        self.folders: dict[str, Path] = {}
        self._passes: dict[str, Login] = {}

    def of(self, address: str) -> Login | None:
        """Return what to show to a node, if there is anything yet."""
        return role() or self._passes.get(address)

    def ask_owner(self, address: str) -> bool:
        """Get a pass from a node of this machine that asks for a login; tell whether it gave one."""
        folder = self.folders.get(address)
        if role() is not None or folder is None or address in self._passes:
            return False
        entered = enter(folder)
        if entered is not None:
            self._passes[address] = entered[0]
        return entered is not None


def check_readable(folder: Path) -> None:
    """Check that this user may look into a folder.

    Raises:
        CommandFailed: It belongs to another user.
    """
    if folder.exists() and not os.access(folder, os.R_OK | os.X_OK):
        raise CommandFailed(
            f"{folder.absolute()} belongs to user {folder.owner()}: run this as that user or root"
        )


def enter(folder: Path) -> tuple[Login, str] | None:
    """Enter a running node by its folder; its authority is trusted unless another is named.

    Returns:
        What to show it and where its HTTP door is; None: no node of ours runs there.
    """
    path = folder / OPERATOR_SOCKET
    if not path.exists():
        return None
    from anel.runtime.net.local_socket import ask  # With asyncio, which takes its time.

    try:
        answer = json.loads(ask(path, b'{"do": "enter"}', _PATIENCE_S))
        entered = Login("", answer["password"]), answer["http"]
    except (OSError, ValueError, KeyError):
        return None
    if "ca" in answer:
        os.environ.setdefault("ANEL_TLS_CA", answer["ca"])
    return entered


@cache
def role() -> Login | None:
    """Return the role that the environment names.

    Raises:
        CommandFailed: Its password cannot be had.
    """
    user, file = os.environ.get(USER), os.environ.get(PASSWORD_FILE)
    if not user and not file:
        return None
    user = user or DEFAULT_USER
    if file:
        try:
            with open(file, "rb") as lines:
                return Login(user, first_line(lines))
        except (OSError, ValueError) as error:
            raise CommandFailed(f"the password file {file} cannot be read: {error}") from error
    if not sys.stdin.isatty():
        raise CommandFailed(
            f"no password for {user}: give a file with --password-file or {PASSWORD_FILE}"
        )
    from getpass import getpass

    return Login(user, getpass(f"Password of {user}: "))


CREDENTIALS = Credentials()
"""Of this command."""
