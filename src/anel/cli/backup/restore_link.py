"""The connection of `anel restore` to a ring, with retries for a limited time.

An unanswered request may have taken effect. It is retried anyway, because writing a backup's
rows is idempotent.
"""

import base64
import json
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from itertools import islice
from typing import Any

from anel.cli.contact import LOGIN_NEEDED, connection_to, headers_for, refusal_of, why
from anel.cli.credentials import CREDENTIALS
from anel.cli.failures import CommandFailed, NoAnswer
from anel.data.schema.schema import Schema, decode
from anel.errors import RequestFailed
from anel.limits import RESTORE_GETS_MAX
from anel.storage.store import Record

# Long enough for a node to restart. After that, the user can resume the restore.
PATIENCE_S = 60.0
_ANSWER_S = 30.0
_PAUSE_S = 0.2
_PAUSE_S_MAX = 3.0
_UNKNOWN = ("at `$.do`", "unknown field `is_new`")  # How an earlier release's refusals end.


class _EarlierRelease(CommandFailed):
    """The node does not know the request."""


class RestoreLink:
    """Sends a restore's requests to one node, and to the next when that one fails.

    Args:
        addresses: HTTP doors of the ring.
    """

    def __init__(self, addresses: Sequence[str]) -> None:
        self._addresses = list(addresses)
        self._connection: HTTPConnection | None = None

    def begin(self, schema: bytes, may_hold: Sequence[str]) -> dict[str, Any]:
        """Create the parts of a schema that the ring lacks."""
        text = base64.b64encode(schema).decode()
        return self._ask({"do": "begin", "schema": text, "may_hold": list(may_hold)})

    def put(self, table: str, records: Sequence[Record], **part: object) -> dict[str, Any]:
        """Write records to a table; `part` holds further fields of the HTTP door's `Put`."""
        encode = base64.b64encode
        pairs = [(encode(key).decode(), encode(value).decode()) for key, value in records]
        return self._ask({"do": "put", "table": table, "records": pairs, **part})

    def get_rows(self, wanted: Iterable[tuple[str, bytes]]) -> Iterator[bytes]:
        """Yield the ring's raw row for each table and key, or b"" if there is none."""
        pairs = ((table, base64.b64encode(key).decode()) for table, key in wanted)
        while some := list(islice(pairs, RESTORE_GETS_MAX)):
            yield from map(base64.b64decode, self._ask({"do": "get", "rows": some})["values"])

    def live_rows(self, table: str, start: bytes, end: bytes) -> Iterator[Record]:
        """Yield the ring's live rows with start <= key < end; none if its release cannot."""
        first: str | None = base64.b64encode(start).decode()
        request = {"do": "scan", "table": table, "end": base64.b64encode(end).decode()}
        with suppress(_EarlierRelease):
            while first is not None:
                page = self._ask(request | {"start": first})
                for key, value in page["records"]:
                    yield base64.b64decode(key), base64.b64decode(value)
                first = page["resume"]

    def schema(self) -> Schema:
        (encoded,) = self._ask({"do": "schema"})["values"]
        return decode(base64.b64decode(encoded))

    def empty(self, table: str) -> None:
        self._ask({"do": "empty", "table": table})

    def hold(self, keyspaces: Sequence[str], *, is_over: bool = False) -> None:
        """Pause the ring's background work on some keyspaces, or resume it if `is_over`.

        A ring whose release lacks this request is left as it is.
        """
        with suppress(_EarlierRelease):
            self._ask({"do": "hold", "keyspaces": list(keyspaces), "is_over": is_over})

    def put_roles(self, roles: bytes) -> dict[str, Any]:
        """Create the roles that the ring lacks."""
        return self._ask({"do": "roles", "roles": base64.b64encode(roles).decode()})

    def put_script(self, text: bytes) -> dict[str, Any]:
        """Load a Lua script."""
        return self._ask({"do": "script", "text": base64.b64encode(text).decode()})

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _ask(self, body: dict[str, Any]) -> dict[str, Any]:
        """Send a request, retrying until it is answered.

        Raises:
            RequestRefused: The ring rejected the request permanently.
            RequestFailed, NoAnswer: The request kept failing for `PATIENCE_S`.
        """
        text = json.dumps(body).encode()
        until_s = time.monotonic() + PATIENCE_S
        pause_s = _PAUSE_S
        while True:
            try:
                return self._answer(text)
            except RequestFailed:
                if time.monotonic() > until_s:
                    raise
            except (OSError, HTTPException) as error:
                self._next()
                if time.monotonic() > until_s:
                    raise NoAnswer(
                        f"no node accepts rows any more ({why(error)}); check `anel status`, "
                        "then run the same command again: it resumes from here"
                    ) from error
            time.sleep(pause_s)
            pause_s = min(_PAUSE_S_MAX, 2 * pause_s)

    def _answer(self, text: bytes) -> dict[str, Any]:
        if self._connection is None:
            self._connection = connection_to(self._addresses[0], _ANSWER_S)
        self._connection.request("POST", "/restore", text, headers_for(self._addresses[0]))
        response = self._connection.getresponse()
        answer: dict[str, Any] = json.loads(response.read())
        if response.status == LOGIN_NEEDED and CREDENTIALS.ask_owner(self._addresses[0]):
            return self._answer(text)
        if response.status >= 400 and str(answer.get("message")).endswith(_UNKNOWN):
            raise _EarlierRelease(
                f"the node at {self._addresses[0]} runs an earlier release than this command; "
                "upgrade it, or name an upgraded node with --contact"
            )
        if response.status >= 400:
            raise refusal_of(answer, f"the ring answered {response.status}")
        return answer

    def _next(self) -> None:
        self.close()
        self._addresses.append(self._addresses.pop(0))
