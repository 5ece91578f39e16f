"""The connection of `anel restore` to a ring, with retries for a limited time."""

import json
import time
from collections.abc import Sequence
from http.client import HTTPConnection, HTTPException
from typing import Any

import msgspec
from msgspec.structs import replace

from anel.backup.restoring.link import Link
from anel.backup.ring_release import refuse_old_ring
from anel.cli.contact import LOGIN_NEEDED, Contact, connection_to, headers_for, refusal_of, why
from anel.cli.credentials import CREDENTIALS
from anel.cli.failures import NoAnswer
from anel.data.schema.pieces import pieces_of
from anel.data.schema.schema import Schema, encode
from anel.doors.kit.backups.restore_orders import Disk, Disks, Placements
from anel.errors import NoSpace, OverLimit, RequestFailed
from anel.limits import MIB

# Long enough for a node to restart. After that, the user can resume the restore.
TIMEOUT_S = 60.0
_ANSWER_S = 30.0
_PAUSE_S = 0.2
_PAUSE_S_MAX = 3.0


def ring_status(contact: Contact) -> dict[str, Any]:
    """Return a node's /status; fail if it runs a release with which this command cannot work."""
    status: dict[str, Any] = contact.get("/status")
    refuse_old_ring(status["release"])
    return status


class RestoreLink(Link):
    """Sends a restore's requests to one node, and to the next when that one fails.

    Args:
        addresses: HTTP doors of the ring.
        mib_per_s: The maximum transfer rate; None for no limit.
        waits_for_space: Also retry on full disks, since the space of deleted rows returns late.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        mib_per_s: float | None = None,
        *,
        waits_for_space: bool = False,
    ) -> None:
        self._waits_for_space = waits_for_space
        self._mib_per_s = mib_per_s
        self._due_s = 0.0
        self._addresses = list(addresses)
        self._connection: HTTPConnection | None = None

    def wall_ms(self) -> int:
        return int(time.time() * 1000)

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def disks(self) -> dict[str, Disk]:
        """Return the disks of the nodes that have answered."""
        return msgspec.convert(self._ask("disks"), Disks).nodes

    def placements(self, schema: Schema) -> Placements:
        """Ask where the ring would keep a schema's keyspaces."""
        bare = {
            name: replace(state, tables={}, types={}) for name, state in schema.states.items()
        }
        found = Placements([])
        for piece in pieces_of(Schema(bare)):
            reply = self._ask("placements", schema=encode(piece))
            found.placements += msgspec.convert(reply, Placements).placements
        return found

    def send(self, body: bytes) -> dict[str, Any]:
        """Send a request, retrying until it is answered.

        Raises:
            RequestRefused: The ring rejected the request permanently.
            RequestFailed, NoAnswer: The request kept failing for `TIMEOUT_S`.
        """
        self._pace(len(body) * 3 // 4)  # Rows travel in base64.
        until_s = time.monotonic() + TIMEOUT_S
        pause_s = _PAUSE_S
        while True:
            try:
                return self._answer(body)
            except RequestFailed:
                if time.monotonic() > until_s:
                    raise
            except NoSpace as error:
                may_pass = self._waits_for_space and not isinstance(error, OverLimit)
                if not may_pass or time.monotonic() > until_s:
                    raise
            except (OSError, HTTPException) as error:
                self._next()
                if time.monotonic() > until_s:
                    raise NoAnswer(
                        f"no node accepts rows any more ({why(error)}); check `anel status`, "
                        "then run the same command again"
                    ) from error
            time.sleep(pause_s)
            pause_s = min(_PAUSE_S_MAX, 2 * pause_s)

    def _pace(self, size_bytes: int) -> None:
        """Wait until the requests so far are within the rate, and count the next one."""
        if self._mib_per_s is not None:
            time.sleep(max(0.0, self._due_s - time.monotonic()))
            self._due_s = time.monotonic() + size_bytes / (self._mib_per_s * MIB)

    def _answer(self, text: bytes) -> dict[str, Any]:
        if self._connection is None:
            self._connection = connection_to(self._addresses[0], _ANSWER_S)
        self._connection.request("POST", "/restore", text, headers_for(self._addresses[0]))
        response = self._connection.getresponse()
        answer: dict[str, Any] = json.loads(response.read())
        if response.status == LOGIN_NEEDED and CREDENTIALS.ask_owner(self._addresses[0]):
            return self._answer(text)
        if response.status >= 400:
            raise refusal_of(answer, f"the ring answered {response.status}")
        return answer

    def _next(self) -> None:
        self.close()
        self._addresses.append(self._addresses.pop(0))
