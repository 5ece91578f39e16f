"""`anel role`: sends requests to the operator socket in a node's folder, or to its HTTP port."""

import json
import shlex
import sys
from pathlib import Path
from typing import Any

from anel.cli.contact import CHANGE_TIMEOUT_SECONDS, Contact, refusal_of
from anel.cli.credentials import check_readable
from anel.cli.failures import NoAnswer
from anel.cli.screen import emit, table_text
from anel.config import OPERATOR_SOCKET
from anel.printable import printable
from anel.security import listing
from anel.supervisors.failures import NothingRuns
from anel.system.sockets import ask


def show(data: str, contact: str | None = None, *, as_json: bool) -> None:
    """List the roles."""
    roles = _ask(data, contact, {"do": "list"})["roles"]
    emit(roles, as_json=as_json, text=lambda: _text(roles, data, contact))


def change(data: str, contact: str | None, order: dict[str, Any], *, as_json: bool) -> None:
    """Send a command that changes a role, and print the result."""
    done = _ask(data, contact, order)
    emit(done, as_json=as_json, text=lambda: _told(done))
    if "text" not in done and not as_json:  # The output is meant for a file of variables.
        sys.stderr.writelines(f"{line}\n" for line in _warning_lines(done))


def _told(done: dict[str, Any]) -> str:
    if "text" in done:
        return "\n".join([printable(done["text"]), *_warning_lines(done)])
    names = "access_key_id", "secret_access_key"
    return "\n".join(f"AWS_{name.upper()}={done[name]}" for name in names)


def _warning_lines(done: dict[str, Any]) -> list[str]:
    return [f"warning: {printable(each)}" for each in done.get("warnings", ())]


def _ask(data: str, contact: str | None, order: dict[str, Any]) -> dict[str, Any]:
    if contact is not None:
        node = Contact([contact], "is this the address of an HTTP port (8500 + k)?")
        return dict(node.change("POST", "/roles", order))
    return ask_node(
        Path(data),
        order,
        "anel role list",
        ", or a node's HTTP address with --contact HOST:PORT",
    )


def ask_node(
    folder: Path, order: dict[str, Any], check: str, advice: str = ""
) -> dict[str, Any]:
    """Send an order to the first node that runs in a folder; the command `check` shows its effect."""
    check_readable(folder)
    places = ("", "node*/", "process-*/")
    sockets = sorted(path for place in places for path in folder.glob(place + OPERATOR_SOCKET))
    line = json.dumps(order).encode()
    for path in sockets:
        try:
            answer = json.loads(ask(path, line, CHANGE_TIMEOUT_SECONDS))
        except ConnectionRefusedError, FileNotFoundError:
            continue  # A stale socket of a node that was killed.
        except (OSError, ValueError) as error:
            raise NoAnswer(
                f"the node at {path.parent} did not answer ({error}): the change may have "
                f"been applied; check `{check}` before retrying"
            ) from error
        if "error" in answer:
            raise refusal_of(answer["error"], "the node refused")
        return dict(answer)
    raise NothingRuns(
        f"no node is running in {folder.absolute()}: start it and run this command on its "
        f"machine, or give the folder of `anel up` or of one node with --data DIR{advice}"
    )


def _text(roles: list[dict[str, Any]], data: str, contact: str | None) -> str:
    if not roles:
        place = shlex.join(["--contact", contact] if contact else ["--data", data])
        return (
            f"there are no roles; create the first one: anel role add NAME --superuser {place}"
        )
    rows = [listing.cells(role, separator="; ") for role in roles]
    return table_text(listing.COLUMNS, rows).rstrip("\n")
