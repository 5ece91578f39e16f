"""Sends HTTP requests to a ring: to the first node that answers, or to all nodes.

The address is that of --contact HOST:PORT. Without it, the addresses come from ring.json in
--data DIR. The last resort is 127.0.0.1:8500, but only if no DIR was given, so that a mistyped
folder does not change another ring.

Another ring may have taken over the ports in ring.json, so a node found there must first report
the folder's cluster name.
"""

import json
import os
import shlex
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cache
from http.client import BadStatusLine, HTTPConnection, HTTPException, HTTPSConnection
from ssl import SSLCertVerificationError, SSLContext
from typing import Any
from urllib.parse import urlencode

import msgspec

from anel.cli.credentials import CREDENTIALS, check_readable, enter
from anel.cli.failures import CommandFailed, NoAnswer
from anel.client.tls import context_of
from anel.errors import (
    AnelError,
    LoginFailed,
    TlsNeeded,
    error_of,
)
from anel.runtime.identity import have_all_left
from anel.runtime.net.certificate_expiry import RENEW, is_expiry
from anel.runtime.process_settings import process_folders
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NoRing, NothingRuns
from anel.supervisors.up_options import DATA_DEFAULT

CONTACT_DEFAULT = "127.0.0.1:8500"
TIMEOUT_SECONDS = 2.0
CHANGE_TIMEOUT_SECONDS = 15.0  # A schema change waits for every node that can be reached.
RELAY_TIMEOUT_SECONDS = 2 * TIMEOUT_SECONDS  # The node first waits for the others.
SURVEY_SECONDS = 60.0  # As long as the console waits.
ASKED_AT_ONCE_MAX = 16
NO_NODE = "not an Anel node"
TLS_ONLY = "it accepts TLS only: use anel --ca FILE"
_SLOW = "no answer in time"
_IF_SLOW = "a node may be overloaded, paused or cut off: check its machine and the network, and try again"
_EXPIRED = "its certificate, or that of its authority, has expired"
_SHOWN_BY = {"/keyspaces": "keyspace list", "/roles": "role list", "/limits": "limit"}
_NOT_SENT = (ConnectionRefusedError, SSLCertVerificationError)
LOGIN_NEEDED = 401
_BINARY = "application/octet-stream"

type Json = Any  # The shapes of responses are in anel.doors.http.backend.
type Body = dict[str, Any]


class _Home(msgspec.Struct):
    ring_folder: str


class Contact:
    """The HTTP doors at which a ring can be asked.

    Attributes:
        answered: The address that was tried last; after a response, the one that sent it.

    Args:
        addresses: In the order in which they are tried.
        advice: Added to the error message if no node answers.
        cluster_name: Only nodes of this cluster are used; if empty, any node is.
    """

    def __init__(
        self, addresses: Sequence[str], advice: str, *, cluster_name: str = ""
    ) -> None:
        self.addresses = list(addresses)
        self.answered = ""
        self._advice = advice
        self._cluster_name = cluster_name
        self._recognised: set[str] = set()

    def get(self, path: str, **fields: str | Sequence[str]) -> Json:
        """Send a GET request to the first node that answers.

        Raises:
            NoAnswer: No node answers.
            AnelError: The node returned an error, whose code and message are kept.
        """
        query = f"?{urlencode(fields, doseq=True)}" if fields else ""
        return self._ask("GET", path + query, None, TIMEOUT_SECONDS)

    def get_slowly(self, path: str) -> Json:
        """Like `get`, for an answer that takes many reads."""
        return self._ask("GET", path, None, SURVEY_SECONDS)

    def change(self, method: str, path: str, body: Body) -> Json:
        """Send a modifying request to the first node that answers."""
        return self._ask(method, path, body, CHANGE_TIMEOUT_SECONDS)

    def relayed(self, doors: Iterable[str]) -> dict[str, Json]:
        """Return the nodes' own statuses by id, as one node collects them from the others.

        The HTTP addresses `doors` may be out of reach, or may refuse our login. The result is empty
        if they are this contact's own, and so can be asked directly, or if no node relays. It has
        `{}` for a live node that cannot report this way.
        """
        if set(doors) <= set(self.addresses):
            return {}
        asked = self.at(self.answered) if self.answered else self
        try:
            return dict(asked._ask("GET", "/statuses", None, RELAY_TIMEOUT_SECONDS))
        except AnelError:  # The node is away or not ready, so the caller asks each node.
            return {}

    def own_addresses(self) -> list[str]:
        """Return the addresses, except those at which another ring now answers."""
        answers = ask_all(self.addresses, "/status") if self._cluster_name else {}
        return [
            address
            for address in self.addresses
            if address not in answers or not self._mismatch(answers[address])
        ]

    def at(self, address: str) -> Contact:
        """Return a `Contact` that asks only the node at `address`, in the same ring."""
        return Contact([address], self._advice, cluster_name=self._cluster_name)

    def _ask(self, method: str, path: str, body: Body | None, seconds: float) -> Json:
        reasons: dict[str, list[str]] = {}
        for address in self.addresses:
            doubt = self._doubt(address)
            if doubt:
                reasons.setdefault(doubt, []).append(address)
                continue
            self.answered = address
            try:
                return ask(address, method, path, body=body, seconds=seconds)
            except (OSError, HTTPException) as error:
                reasons.setdefault(why(error), []).append(address)
                if method != "GET" and not isinstance(error, _NOT_SENT):
                    raise NoAnswer(
                        f"{address} received the request but did not answer ({why(error)}): "
                        "the change may have been applied; check "
                        f"`anel {_SHOWN_BY.get(path, 'status')}` before retrying"
                    ) from error
        met = "; ".join(f"{', '.join(those)}: {reason}" for reason, those in reasons.items())
        advice = self._advice
        if _EXPIRED in reasons:
            advice = RENEW
        elif _SLOW in reasons:
            advice = _IF_SLOW
        raise NoAnswer(f"no node answers ({met}); {advice}")

    def _doubt(self, address: str) -> str:
        """Return why an address must be skipped, or "" if it may be used."""
        if not self._cluster_name or address in self._recognised:
            return ""
        try:
            status = ask(address, "GET", "/status", seconds=TIMEOUT_SECONDS)
        except (OSError, HTTPException) as error:
            return why(error)
        except LoginFailed:
            return ""  # The actual request will report the failed login.
        except AnelError as error:
            return TLS_ONLY if TLS_ONLY in error.text else NO_NODE
        mismatch = self._mismatch(status)
        if not mismatch:
            self._recognised.add(address)
        return mismatch

    def _mismatch(self, status: Json) -> str:
        name = status.get("cluster_name") if isinstance(status, dict) else None
        # A node that rejects our login does not report its cluster name.
        if name == self._cluster_name or status == {}:
            return ""
        return f"another ring, {name}" if name else NO_NODE


def find(contact: str | None, folder: DataFolder) -> Contact:
    """Return the contact that --contact and --data select.

    Raises:
        NothingRuns: The given folder holds no ring, or its node is not running.
    """
    if contact is not None:
        return Contact([contact], "is this the address of an HTTP port (8500 + k)?")
    check_readable(folder.path)
    ring = folder.read()
    if ring is None:
        doors = {  # The processes of one `anel node`.
            entered[1]: own
            for own in process_folders(folder.path) or [folder.path]
            if (entered := enter(own)) is not None and entered[1]
        }
        if doors:
            CREDENTIALS.folders.update(doors)
            return Contact(list(doors), "check that the node listens there")
        if have_all_left(folder.path):
            raise NothingRuns(
                f"the node in {folder.path} has left its ring: use another node with "
                "--contact HOST:PORT"
            )
        if (folder.path / "node.json").exists():
            raise NothingRuns(
                f"the node in {folder.path} is not running: start it, or use another node "
                "with --contact HOST:PORT"
            )
    if ring is None and folder.option:
        raise NothingRuns(
            f"there is no ring in {folder.path}; give its folder with --data DIR or a node's "
            "HTTP address with --contact HOST:PORT"
        )
    if ring is None:
        return Contact(
            [CONTACT_DEFAULT],
            f"there is no ring in {folder.path} either: start one with `anel up`, or give "
            "its folder with --data DIR or a node's HTTP address with --contact HOST:PORT",
        )
    for node in ring["nodes"]:
        if node.get("http"):
            CREDENTIALS.folders[node["http"]] = folder.node_folder(node["node"])
    addresses = [node["http"] for node in ring["nodes"] if node.get("pid") and node.get("http")]
    stopped = [node["http"] for node in ring["nodes"] if node.get("http")]
    return Contact(
        addresses or stopped,
        f"start the ring in {folder.path} with `anel up{folder.option}`",
        cluster_name=ring["cluster_name"],
    )


def with_running_ring(error: NoRing) -> NothingRuns:
    """Return an error that names the folder of the ring that `anel status` would find, if any."""
    if not error.is_default:
        return error
    try:
        # Not by `ask`, which would prompt for a password.
        with closing(connection_to(CONTACT_DEFAULT, TIMEOUT_SECONDS)) as connection:
            connection.request("GET", "/status")
            folder = msgspec.json.decode(
                connection.getresponse().read(), type=_Home
            ).ring_folder
    except OSError, HTTPException, AnelError, msgspec.DecodeError:
        return error
    if not folder:
        return error
    return NothingRuns(
        f"there is no ring in {DataFolder(DATA_DEFAULT).path}; for the ring that runs at "
        f"{CONTACT_DEFAULT}, add --data {shlex.quote(folder)}"
    )


def ask(
    address: str, method: str, path: str, *, body: Body | None = None, seconds: float
) -> Json:
    """Send a request to one node and return its JSON response, or its bytes if it is binary.

    Raises:
        OSError, HTTPException: The node is unreachable or does not speak HTTP.
        AnelError: The node returned an error, whose code and message are kept.
    """
    connection = connection_to(address, seconds)
    try:
        sent = None if body is None else json.dumps(body)
        connection.request(method, path, sent, headers_for(address))
        response = connection.getresponse()
        text = response.read()
    except SSLCertVerificationError as error:
        # The status is to say what has expired, and on which nodes.
        if is_expiry(error) and (status := CREDENTIALS.read_in_folder(address, path)):
            return status
        raise
    finally:
        connection.close()
    if response.status < 400 and response.getheader("Content-Type") == _BINARY:
        return text
    try:
        answer = json.loads(text) if text else {}
    except ValueError as error:
        raise NoAnswer(f"{address} is not an Anel HTTP port (8500 + k)") from error
    if response.status == LOGIN_NEEDED and CREDENTIALS.ask_owner(address):
        return ask(address, method, path, body=body, seconds=seconds)
    if response.status >= 400:
        refusal = refusal_of(answer, f"{address} answered {response.status}")
        if refusal.text.startswith(f"{TlsNeeded.code}: "):
            raise CommandFailed(f"{address}: {TLS_ONLY}")
        raise refusal
    return answer


def headers_for(address: str) -> dict[str, str]:
    """Return the headers of a request to a node: the content type and any credentials."""
    login = CREDENTIALS.of(address)
    return {"Content-Type": "application/json", **({} if login is None else login.header())}


def connection_to(address: str, seconds: float) -> HTTPConnection:
    """Return a connection to an HTTP door, with TLS if the node can be identified."""
    host, _, port = address.rpartition(":")
    if not host or not port.isdecimal():
        raise CommandFailed(f"invalid address {address!r}: use HOST:PORT")
    place, tls = (host.strip("[]"), int(port)), tls_context(address)
    if tls is None:
        return HTTPConnection(*place, timeout=seconds)
    return HTTPSConnection(*place, timeout=seconds, context=tls)


def tls_context(address: str) -> SSLContext | None:
    """Return the TLS context for a node, or None for plain connections."""
    by_authority = _context_of_variables()
    if (pin := CREDENTIALS.pins.get(address)) is None:
        return by_authority
    from anel.cli.node_tls import accepting_either, accepting_only

    pinned = accepting_only(
        pin, os.environ.get("ANEL_TLS_CERTIFICATE"), os.environ.get("ANEL_TLS_KEY")
    )
    return pinned if by_authority is None else accepting_either(pinned, by_authority)


@cache
def _context_of_variables() -> SSLContext | None:
    """Return the TLS context from the ANEL_TLS_* variables, which nodes also use."""
    files = [os.environ.get(f"ANEL_TLS_{name}", "") for name in ("CA", "CERTIFICATE", "KEY")]
    verifier = context_of(files[0] or None, *files[1:])
    if verifier is None:
        return None
    from anel.cli.node_tls import accepting_nodes

    return accepting_nodes(verifier)


def ask_all(addresses: Iterable[str], path: str) -> dict[str, Any]:
    """Query several nodes in parallel; those that do not answer are omitted.

    A node that rejects our login gives `{}`. That happens, for example, if we have access to
    only one node's folder.
    """
    wanted = list(addresses)

    def one(address: str) -> Json:
        try:
            return ask(address, "GET", path, seconds=TIMEOUT_SECONDS)
        except LoginFailed:
            return {}
        except OSError, HTTPException, AnelError:
            return None

    with ThreadPoolExecutor(ASKED_AT_ONCE_MAX) as pool:
        answers = zip(wanted, pool.map(one, wanted), strict=True)
        return {address: answer for address, answer in answers if answer is not None}


def why(error: Exception) -> str:
    """Return a short reason why a request to a node failed."""
    if isinstance(error, ConnectionRefusedError):
        return "nothing listens there"
    if isinstance(error, TimeoutError):
        return _SLOW
    if is_expiry(error):
        return _EXPIRED
    if isinstance(error, BadStatusLine):
        return "it does not speak HTTP"
    return str(error) or type(error).__name__


def refusal_of(answer: Json, fallback: str) -> AnelError:
    """Convert a node's error response to the `AnelError` with the same code."""
    known = answer if isinstance(answer, dict) else {}
    return error_of(str(known.get("code", "")), str(known.get("message", fallback)))
