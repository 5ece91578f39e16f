"""The credentials that a command uses if the ring requires a login.

ANEL_USER and ANEL_PASSWORD_FILE name a role of the ring; --user and --password-file set them.
Without a password file, the command prompts for the password.

Without a role, the command logs in through the folder of a running node: a node admits users
who can read its folder.
"""

import json
import os
import sys
from functools import cache
from pathlib import Path
from typing import Any

from anel.cli.failures import CommandFailed
from anel.cli.secret_files import secret_in
from anel.client.calls import DEFAULT_USER, Login
from anel.config import OPERATOR_SOCKET
from anel.system.sockets import ask

USER, PASSWORD_FILE = "ANEL_USER", "ANEL_PASSWORD_FILE"
_TIMEOUT_S = 5.0


class Credentials:
    """The login for each HTTP door that a command contacts.

    Attributes:
        folders: The folders of the nodes on this machine, by HTTP address.
        pins: By the same, the certificates that nodes have shown in their folders.
    """

    def __init__(self) -> None:
        self.folders: dict[str, Path] = {}
        self.pins: dict[str, str] = {}
        self._passes: dict[str, Login] = {}

    def of(self, address: str) -> Login | None:
        """Return the login for a node, or None if there is none yet."""
        return role() or self._passes.get(address)

    def ask_owner(self, address: str) -> bool:
        """Get a login through a local node's folder; return whether a new one was obtained."""
        folder = self.folders.get(address)
        if role() is not None or folder is None or address in self._passes:
            return False
        entered = enter(folder)
        if entered is not None:
            self._passes[address] = entered[0]
        return entered is not None

    def read_in_folder(self, address: str, path: str) -> dict[str, Any] | None:
        """Get a route of the status through a local node's folder; None if that is impossible."""
        from anel.runtime.net.local_socket import STATUS_ORDERS

        folder, order = self.folders.get(address), STATUS_ORDERS.get(path)
        if folder is None or order is None:
            return None
        try:
            answer = dict(json.loads(ask(folder / OPERATOR_SOCKET, order, _TIMEOUT_S)))
        except OSError, ValueError:
            return None
        return None if "error" in answer else answer


def check_readable(folder: Path) -> None:
    """Check that the current user can read a folder.

    Raises:
        CommandFailed: It belongs to another user.
    """
    if folder.exists() and not os.access(folder, os.R_OK | os.X_OK):
        raise CommandFailed(
            f"{folder.absolute()} belongs to user {_owner_of(folder)}: run this as that user or root"
        )


def _owner_of(folder: Path) -> str:
    try:
        return folder.owner()
    except KeyError:  # In a container, a user id may have no name.
        return str(folder.stat().st_uid)


def enter(folder: Path) -> tuple[Login, str] | None:
    """Get a login from the operator socket in a running node's folder.

    From then on the command uses the TLS files that the node names, unless the variables
    ANEL_TLS_* name others.

    Returns:
        The login and the node's HTTP address, or None if no node answers there.
    """
    path = folder / OPERATOR_SOCKET
    if not path.exists():
        return None

    try:
        answer = json.loads(ask(path, b'{"do": "enter"}', _TIMEOUT_S))
        entered = Login("", answer["password"]), answer["http"]
    except OSError, ValueError, KeyError:
        return None
    if "pin" in answer:
        CREDENTIALS.pins[answer["http"]] = answer["pin"]
    if "ca" in answer:
        os.environ.setdefault("ANEL_TLS_CA", answer["ca"])
    if "certificate" in answer and "ANEL_TLS_CERTIFICATE" not in os.environ:
        os.environ.update(
            ANEL_TLS_CERTIFICATE=answer["certificate"], ANEL_TLS_KEY=answer["key"]
        )
    return entered


@cache
def role() -> Login | None:
    """Return the login of the role named in the environment, if any.

    Raises:
        CommandFailed: The role's password cannot be obtained.
    """
    user, file = os.environ.get(USER), os.environ.get(PASSWORD_FILE)
    if not user and not file:
        return None
    user = user or DEFAULT_USER
    if file:
        try:
            with open(file, "rb") as lines:
                return Login(user, secret_in(lines, file))
        except (OSError, ValueError) as error:
            raise CommandFailed(f"the password file {file} cannot be read: {error}") from error
    if not sys.stdin.isatty():
        raise CommandFailed(
            f"no password for {user}: give a file with --password-file or {PASSWORD_FILE}"
        )
    from getpass import getpass

    return Login(user, getpass(f"Password of {user}: "))


CREDENTIALS = Credentials()
"""Shared by all requests of this process."""
