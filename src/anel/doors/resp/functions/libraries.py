"""Stores the ring's function libraries in one row of `anel_redis.functions`, using programs.

Part of this module runs at the leader.

One row holds them all, since function names are unique across libraries and FUNCTION RESTORE is
atomic. The row's timestamp is its version.
"""

from collections.abc import Iterable, Mapping
from enum import IntEnum

import msgspec

from anel.data import row
from anel.data.mutation import ROW, prefix_of
from anel.data.schema.schema_state import Column, TableDefinition
from anel.data.token import murmur3_token
from anel.doors.resp.protocol.failure import failure
from anel.doors.resp.protocol.reply import OK, error
from anel.errors import CorruptData, InvalidRequest
from anel.limits import RESP_LIBRARIES_BYTES_MAX
from anel.programs.growth import must_go_on
from anel.programs.program import Language, Moment, Outcome, Program

TABLE = "functions"
DEFINITION = TableDefinition(
    (Column("engine", "text", "partition"), Column("libraries", "blob")), serial=True
)
_ENGINE, _COLUMN = b"lua", b"libraries"


class Function(msgspec.Struct, array_like=True, frozen=True):
    """A function that a library registers. Stored on disk: only append fields."""

    name: bytes
    description: bytes | None
    flags: tuple[str, ...]


class Library(msgspec.Struct, array_like=True, frozen=True):
    """A library's source and its functions. On disk: fields are only ever added at the end."""

    name: bytes
    code: bytes
    functions: tuple[Function, ...]


class Verb(IntEnum):
    """The operation of a `Request`. The numbers are sent between nodes: never change them."""

    READ = 0
    APPEND = 1  # Adds libraries whose names are new.
    REPLACE = 2  # Adds libraries in place of those with the same names.
    FLUSH = 3  # Replaces all libraries.
    DELETE = 4


class Request(msgspec.Struct, array_like=True, frozen=True):
    """A request to read or change the libraries, sent as a program's payload.

    READ is answered with a `Snapshot`, and the other verbs with a Redis reply. `name` is the
    library to DELETE. For READ, `version` is the version that the sender already has.
    """

    verb: Verb
    libraries: tuple[Library, ...] = ()
    name: bytes = b""
    version: int = 0

    def program(self, table_id: bytes) -> Program:
        prefix = prefix_of(table_id, murmur3_token(_ENGINE), _ENGINE)
        payload, writes = msgspec.msgpack.encode(self), self.verb is not Verb.READ
        return Program(Language.RESP_FUNCTIONS, prefix, (ROW,), payload, writes)


class Snapshot(msgspec.Struct, array_like=True, frozen=True):
    """The answer to READ. `libraries` is None if the reader already has this version."""

    version: int
    libraries: tuple[Library, ...] | None


@must_go_on  # The libraries share one row of bounded size.
def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a `Request`; see `anel.programs.program.Evaluator`."""
    request, raw = msgspec.msgpack.decode(payload, type=Request), rows[ROW]
    if request.verb is Verb.READ:
        version = row.stamp_of(raw) if raw else 0
        libraries = None if version == request.version else _stored(raw)
        return Outcome(msgspec.msgpack.encode(Snapshot(version, libraries)))
    stored = () if request.verb is Verb.FLUSH else _stored(raw)
    by_name = {library.name: library for library in stored}
    if request.verb is Verb.DELETE and by_name.pop(request.name, None) is None:
        return Outcome(error("ERR Library not found"))
    for library in request.libraries:
        if library.name in by_name and request.verb is not Verb.REPLACE:
            return Outcome(error(f"ERR Library '{library.name.decode()}' already exists"))
        by_name.pop(library.name, None)
        by_name[library.name] = library
    repeated = _repeated_function(by_name.values())
    if repeated is not None:
        return Outcome(error(f"ERR Function {repeated.decode()} already exists"))
    value = msgspec.msgpack.encode(list(by_name.values()))
    if len(value) > RESP_LIBRARIES_BYTES_MAX:
        return Outcome(failure(too_large()))
    return Outcome(OK, ((ROW, row.encode([row.cell(_COLUMN, value, moment.timestamp)])),))


def too_large() -> InvalidRequest:
    """Return the error for libraries that exceed their bound."""
    return InvalidRequest(
        f"all libraries together may take at most {RESP_LIBRARIES_BYTES_MAX} bytes"
    )


def _stored(raw: bytes) -> tuple[Library, ...]:
    cell = row.live(row.decode(raw), 0).cells.get((_COLUMN, b""))
    if cell is None:
        return ()
    try:
        return msgspec.msgpack.decode(cell.value, type=tuple[Library, ...])
    except msgspec.MsgspecError as reason:  # CQL can write the row too.
        raise CorruptData("the libraries cannot be read: run FUNCTION FLUSH") from reason


def _repeated_function(libraries: Iterable[Library]) -> bytes | None:
    seen: set[bytes] = set()
    for library in libraries:
        for function in library.functions:
            if function.name.lower() in seen:
                return function.name
            seen.add(function.name.lower())
    return None
