"""POST /restore: how `anel restore` brings a backup's schema and rows into a ring.

::

    {"do": "begin", "schema": BASE64, "may_hold": ["shop.orders"]}    -> Begun
    {"do": "put", "table": "shop.orders", "records": [[BASE64, BASE64], ...]} -> Outcome
    {"do": "get", "rows": [["shop.orders", BASE64], ...]}             -> Values
    {"do": "scan", "table": "shop.orders", "start": BASE64, "end": BASE64} -> Page
    {"do": "swap", "swaps": [["anel_aws.queues", BASE64, SWAP], ...]} -> Results
    {"do": "schema"}                                                  -> Values
    {"do": "empty", "table": "shop.orders"}                           -> Outcome
    {"do": "roles", "roles": BASE64}                                  -> Outcome
    {"do": "script", "text": BASE64}                                  -> Outcome

A record is a store key without its table's id, and a value (`anel.data.mutation`). Redis keys
come whole, or one key in several parts (`anel.programs.restore_keys`): each part but the last
says `has_more`, and each but the first repeats the `staged` of the answer before.
"""

from collections.abc import Callable, Sequence
from typing import Annotated, Protocol, TypeAlias

import msgspec

from anel.doors.http.failure import failure
from anel.doors.kit.http import Response
from anel.errors import AnelError
from anel.limits import RANGE_RECORDS_MAX, RESTORE_GETS_MAX, RESTORE_SWAPS_MAX
from anel.programs.claims import Swap, Swapped
from anel.security.audit import Actor


class Begin(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="begin"):
    """Starts a restore with the backup's schema, and the tables that need not be empty."""

    schema: bytes
    may_hold: list[str] = []


class Staged(msgspec.Struct, forbid_unknown_fields=True):
    """The progress of a Redis key that is restored in several parts.

    Attributes:
        life: The timestamp under which the key's elements are stored, in microseconds.
        issued: When the latest part was accepted, in microseconds.
        last: The suffix of that part's last row.
    """

    life: Annotated[int, msgspec.Meta(ge=0, lt=1 << 62)]
    issued: int
    last: bytes


class Put(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="put"):
    """Asks to write records of one table, given in key order.

    Attributes:
        is_new: The records are immutable rows of a plain table, and are to be restored even if
            the ring has deleted them.
    """

    table: str
    records: Annotated[list[tuple[bytes, bytes]], msgspec.Meta(max_length=RANGE_RECORDS_MAX)]
    has_more: bool = False
    staged: Staged | None = None
    is_new: bool = False


class Get(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="get"):
    """Asks for raw rows, each named by its table and its record's key."""

    rows: Annotated[list[tuple[str, bytes]], msgspec.Meta(max_length=RESTORE_GETS_MAX)]


class Scan(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="scan"):
    """Asks for a page of the live rows with start <= key < end."""

    table: str
    start: bytes
    end: bytes


class Swaps(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="swap"):
    """Asks to run swaps (`anel.programs.claims`), each on a serial table and a partition key.

    With `is_atomic` they are one transaction, whose record is in their keyspace's `transactions`.
    """

    swaps: Annotated[
        list[tuple[str, bytes, Swap]], msgspec.Meta(min_length=1, max_length=RESTORE_SWAPS_MAX)
    ]
    is_atomic: bool = False


class GetSchema(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="schema"):
    """Asks for the ring's encoded schema."""


class Empty(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="empty"):
    """Asks to truncate a table, even if it belongs to a door."""

    table: str


class PutRoles(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="roles"):
    """Asks to restore a backup's roles, encoded as `anel.metadata.roles` stores them."""

    roles: bytes


class PutScript(msgspec.Struct, forbid_unknown_fields=True, tag_field="do", tag="script"):
    """Asks to load a Lua script from the backup."""

    text: bytes


class TableFacts(msgspec.Struct):
    """What the ring reports about one table that is to be restored.

    Attributes:
        life: An id that changes when the table is truncated, or dropped and created again.
        is_serial: If true, only absent rows are restored, and they get new timestamps.
    """

    life: str
    is_serial: bool


class Begun(msgspec.Struct):
    """The reply to `begin`: the ring's id, its tables by full name, and database 0's mode.

    The command of release 0.5 uses swaps only if it reads `has_claims`.
    """

    ring_id: str
    tables: dict[str, TableFacts]
    is_database_0_single: bool = False
    has_claims: bool = True


class Outcome(msgspec.Struct):
    """The reply to a write: how many records were written, already equal, or not written.

    `kept` counts those for which the ring kept its own, different row.
    """

    written: int = 0
    same: int = 0
    kept: int = 0
    staged: Staged | msgspec.UnsetType = msgspec.UNSET


class Values(msgspec.Struct):
    """The requested values, in order; a missing row or table gives an empty value."""

    values: list[bytes]


class Page(msgspec.Struct):
    """The reply to `scan`; `resume` is the next `start`. A missing table has no rows."""

    records: list[tuple[bytes, bytes]] = []
    resume: bytes | None = None


class Results(msgspec.Struct):
    """The reply to `swap`."""

    results: list[Swapped]


class RestoreReport(msgspec.Struct):
    """A restore that is running or was abandoned, in the status.

    Attributes:
        id: What `anel restore --discard` takes.
        what, taken_at: The selection in words, and the time of its backup.
        writing: The object that it has claimed last, or "".
        idle_seconds: How long ago it last saved its progress.
    """

    id: str
    what: str
    taken_at: str
    writing: str
    idle_seconds: int


class RestorePort(Protocol):
    """A node's part in a restore (`anel.backup.node.restore_service`)."""

    def begin(
        self, schema: bytes, may_hold: Sequence[str], done: Callable[[Begun | AnelError], None]
    ) -> None:
        """Create the missing parts of a schema; refuse non-empty tables outside `may_hold`."""

    def put(self, put: Put, done: Callable[[Outcome | AnelError], None]) -> None:
        """Write records."""

    def get(self, get: Get, done: Callable[[Values | AnelError], None]) -> None:
        """Read rows at QUORUM."""

    def scan(self, scan: Scan, done: Callable[[Page | AnelError], None]) -> None:
        """Read a page of rows at QUORUM."""

    def swap(self, swaps: Swaps, done: Callable[[Results | AnelError], None]) -> None:
        """Run swaps."""

    def unfinished(self) -> list[RestoreReport]:
        """Return the unfinished restores, as far as this node stores them."""

    def schema(self) -> Values:
        """Return the schema that this node knows."""

    def empty(self, name: str, done: Callable[[Outcome | AnelError], None]) -> None:
        """Truncate KEYSPACE.TABLE."""

    def put_roles(
        self, roles: bytes, by: Actor, done: Callable[[Outcome | AnelError], None]
    ) -> None:
        """Create the roles that the ring lacks."""

    def put_script(self, text: bytes, done: Callable[[Outcome | AnelError], None]) -> None:
        """Load a script on all living nodes."""


_Body: TypeAlias = Begin | Put | Get | Scan | Swaps | GetSchema | Empty | PutRoles | PutScript


def restore(
    port: RestorePort, body: bytes, by: Actor, respond: Callable[[Response], None]
) -> None:
    """Answer POST /restore.

    Raises:
        msgspec.MsgspecError: The body is malformed.
        RequestRefused: The request cannot be carried out.
    """

    def done(outcome: Begun | Outcome | Values | Page | Results | AnelError) -> None:
        if isinstance(outcome, AnelError):
            respond(failure(outcome))
        else:
            respond(Response(msgspec.json.encode(outcome)))

    asked: _Body = msgspec.json.decode(body, type=_Body)
    match asked:
        case Begin(schema, may_hold):
            port.begin(schema, may_hold, done)
        case Put():
            port.put(asked, done)
        case Get():
            port.get(asked, done)
        case Scan():
            port.scan(asked, done)
        case Swaps():
            port.swap(asked, done)
        case GetSchema():
            done(port.schema())
        case Empty(table):
            port.empty(table, done)
        case PutRoles(roles):
            port.put_roles(roles, by, done)
        case PutScript(text):
            port.put_script(text, done)
