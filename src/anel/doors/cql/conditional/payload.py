"""A CQL program as bytes: conditions on rows of one partition, and what to write if they hold.

::

    Payload    columns with conditions | checks | writes | deletions | how rows are read
    Check      a row that must exist, must not, or whose columns must pass tests
    Write      a row, a time to live, and steps: cells, elements, counts
    Answer     applied, not applied with the rows that were found, or refused with a text

All that the proposer needs is in it, names of types too: it may not know the newest schema. All
times are its to decide: cells have the moment's timestamp, expiries count from its clock, and
elements of lists get their places there.

Source: Cassandra's `CQL3CasRequest`; CORRECTNESS 15 to 18.
"""

from enum import IntEnum
from typing import Literal, TypeAlias, TypeVar

import msgspec

from anel.data.schema.schema_state import Fields
from anel.doors.kit.changes.outbox import ItemChange, Shard
from anel.errors import CorruptData

FORMAT = 1  # Between nodes: never renumber; one that is unknown is refused.

T = TypeVar("T")

Operator: TypeAlias = Literal["=", "!=", "<", "<=", ">", ">=", "IN", "CONTAINS", "CONTAINS KEY"]


class Step(msgspec.Struct, frozen=True, array_like=True):
    """One change of a row."""


class Put(Step, frozen=True, tag=0):
    """Write a cell."""

    name: bytes
    value: bytes
    path: bytes = b""


class Remove(Step, frozen=True, tag=1):
    """Delete a cell."""

    name: bytes
    path: bytes = b""


class Clear(Step, frozen=True, tag=2):
    """Delete all elements that a collection has.

    Attributes:
        name: The column's cell.
        is_final: Also those that the same program writes, before it or after.
    """

    name: bytes
    is_final: bool = False


class Mark(Step, frozen=True, tag=3):
    """Say that the row exists, also without cells."""


class DeleteRow(Step, frozen=True, tag=4):
    """Delete all that the row has, and all that the same program writes to it."""


class Append(Step, frozen=True, tag=5):
    """Add elements at a list's end."""

    name: bytes
    values: tuple[bytes, ...]


class Prepend(Step, frozen=True, tag=6):
    """Put elements in front of a list, each before those that were put there earlier."""

    name: bytes
    values: tuple[bytes, ...]


class PutAt(Step, frozen=True, tag=7):
    """Write the element of a list that stands at an index, or delete it for None."""

    name: bytes
    index: int
    value: bytes | None
    missing: str  # What the client is told when there is no list.


class RemoveValues(Step, frozen=True, tag=8):
    """Delete the elements of a list that are among these."""

    name: bytes
    values: tuple[bytes, ...]


class Count(Step, frozen=True, tag=9):
    """Add to a counter: 64 bits, and around at its ends."""

    name: bytes
    delta: int


class AddTo(Step, frozen=True, tag=10):
    """Add to a number, or at the end of a text; nothing where there is none."""

    name: bytes
    type_name: str
    value: bytes


AnyStep: TypeAlias = (
    Put
    | Remove
    | Clear
    | Mark
    | DeleteRow
    | Append
    | Prepend
    | PutAt
    | RemoveValues
    | Count
    | AddTo
)


class Write(msgspec.Struct, frozen=True, array_like=True):
    """What one statement does to one row.

    Attributes:
        suffix: The row.
        steps: In order.
        ttl_s: Of its cells; 0 for ever.
    """

    suffix: bytes
    steps: tuple[AnyStep, ...]
    ttl_s: int = 0


class ConditionColumn(msgspec.Struct, frozen=True, array_like=True):
    """A column that tests look at, as the asking node knows it."""

    name: str
    type: str
    is_static: bool = False
    dropped_at: int | None = None


class Comparison(msgspec.Struct, frozen=True, array_like=True):
    """One comparison.

    Attributes:
        column: Its place among the payload's.
        operator: Of CQL.
        values: What is compared with; None for null. Several for IN alone.
        key: Of an element: the map's key, or the list's index as an int.
        field: Of a user type, its index.
    """

    column: int
    operator: Operator
    values: tuple[bytes | None, ...]
    key: bytes | None = None
    field: int | None = None


class Wanted(IntEnum):
    """What a check wants of its row."""

    PRESENT = 0
    ABSENT = 1
    TESTS = 2


class Check(msgspec.Struct, frozen=True, array_like=True):
    """What must hold of one row."""

    suffix: bytes
    wanted: Wanted
    tests: tuple[Comparison, ...] = ()


class Recording(msgspec.Struct, frozen=True, array_like=True):
    """What a program needs to record its changes for the table's change topic.

    Attributes:
        keys: The suffix of each row that it writes, and its primary key as members of a JSON object.
        columns, types: All other columns, and the user types among their types.
    """

    shard: Shard
    keys: tuple[tuple[bytes, str], ...]
    columns: tuple[ConditionColumn, ...]
    types: dict[str, Fields]


class Payload(msgspec.Struct, frozen=True, array_like=True):
    """A program.

    Attributes:
        writes: What is done to rows when all checks hold.
        deletions: Subs of partition and range tombstones written then.
        checks: At most one for each row.
        columns: What tests look at.
        types: The user types among the columns' types, by name.
        dropped: Names of cells, and timestamps up to which they are void.
        shown: The cells of a regular row, and of the static one, that a row that was found is
            told by, and that make it exist; None for all.
        origin: Eight bytes of the asking node: list elements made at one time are told apart.
        now_ms: The client's own idea of the present, where it sent one.
        claims: Columns that were given values before they were declared read those.
        is_redis: The rows are the Redis door's: how they expire is told by cells of theirs.
        is_read: It only asks for rows as they are.
        recording: Set if the table has a change topic; since `Feature.CHANGE_TOPICS`.
    """

    writes: tuple[Write, ...] = ()
    deletions: tuple[bytes, ...] = ()
    checks: tuple[Check, ...] = ()
    columns: tuple[ConditionColumn, ...] = ()
    types: dict[str, Fields] = {}
    dropped: tuple[tuple[bytes, int], ...] = ()
    shown: tuple[tuple[bytes, ...] | None, tuple[bytes, ...] | None] = (None, None)
    origin: bytes = b""
    now_ms: int | None = None
    claims: bool = False
    is_redis: bool = False
    is_read: bool = False
    recording: Recording | None = None


class Status(IntEnum):
    """How a program ended."""

    APPLIED = 0
    NOT_APPLIED = 1
    REFUSED = 2
    THROTTLED = 3  # Nothing was written, because the partition's outbox is full.


class ProgramResult(msgspec.Struct, frozen=True, array_like=True):
    """What came of a program.

    Attributes:
        status: How it ended.
        text: Why it was refused, for the client.
        rows: By suffix: of a reading one as stored, of one not applied what lives of the
            rows that were checked; b"" for one that does not exist.
        outbox: All changes of the partition that its topic may lack; the caller relays them.
    """

    status: Status
    text: str = ""
    rows: tuple[tuple[bytes, bytes], ...] = ()
    outbox: list[ItemChange] = []


_encoder = msgspec.msgpack.Encoder(order="deterministic")
_payload_decoder = msgspec.msgpack.Decoder(Payload)
_answer_decoder = msgspec.msgpack.Decoder(ProgramResult)
_HEAD = bytes((FORMAT,))

READ = _HEAD + _encoder.encode(Payload(is_read=True))
"""The payload of a program that asks for its rows."""


def encode_payload(payload: Payload) -> bytes:
    """Write a program."""
    return _HEAD + _encoder.encode(payload)


def decode_payload(data: bytes) -> Payload:
    """Read a program.

    Raises:
        CorruptData: It is none of this format.
    """
    return _decoded(_payload_decoder, data)


def encode_answer(answer: ProgramResult) -> bytes:
    """Write an answer."""
    return _HEAD + _encoder.encode(answer)


def decode_answer(data: bytes) -> ProgramResult:
    """Read an answer.

    Raises:
        CorruptData: It is none of this format.
    """
    return _decoded(_answer_decoder, data)


def _decoded(decoder: msgspec.msgpack.Decoder[T], data: bytes) -> T:
    if data[:1] != _HEAD:
        raise CorruptData(
            f"a CQL program of format {data[0] if data else 'none'} is unknown; this release "
            f"reads format {FORMAT}: run one release on all nodes"
        )
    try:
        return decoder.decode(data[1:])
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CorruptData(f"a CQL program cannot be read: {error}") from error
