r"""Idempotency tokens of transactions, and the language DYNAMODB_TOKEN that checks them.

Part of this module runs at the leader.

A token is a row of `anel_aws.transactions`. It takes part in its transaction like an item, so it is
stored exactly when the writes are. The same partition holds the records of the attempts.

An SDK retries a call that timed out, and the first try may still be running then. If the retry is
cancelled, the first try must not commit afterwards. So a retry first stores its number, and a try
with a lesser number is refused. This needs the headers by which SDKs name their calls and tries.
"""

from collections.abc import Mapping
from enum import IntEnum

import msgspec

from anel.data import row
from anel.data.mutation import ROW
from anel.data.schema.schema import AWS
from anel.data.schema.schema_state import Column, TableDefinition
from anel.data.token import murmur3_token, prefix_of
from anel.data.types.scalars import BLOB
from anel.doors.kit.backend import Table
from anel.doors.kit.ring import Ring
from anel.programs.growth import must_go_on
from anel.programs.program import Language, Moment, Outcome, Program, Veto

TOKEN_LASTS_MS = 10 * 60_000  # As at AWS.

_TABLE = "transactions"
_COLUMNS = (Column("token", "blob", "partition"), Column("attempt", "blob", "clustering"))
_SUFFIX = ROW + BLOB.sort_key(b"")
_CELL = b"\0token"  # On disk: never change.


class Use(msgspec.Struct, frozen=True, array_like=True):
    """One try's use of a token. It is both the program's payload and what the row stores.

    Attributes:
        digest: A hash of the request.
        call_id, try_number: The SDK's id of the call and number of the try; empty and 1 if the
            SDK sends none.
        commits: Whether this use is stored atomically with the transaction's writes.
    """

    digest: bytes
    call_id: str
    try_number: int
    commits: bool


class TokenState(IntEnum):
    """The result of checking an idempotency token, which the program returns as one byte."""

    FREE = 0
    REPEATED = 1  # The same request has committed.
    MISMATCH = 2  # Another request has committed under this token.
    SUPERSEDED = 3  # A later try of this call has begun.


def transactions_table(ring: Ring) -> Table:
    """Return the table of tokens and records, and create it at its first use."""
    return ring.own_table(AWS, _TABLE, TableDefinition(_COLUMNS, serial=True))


def token_program(table: Table, token: bytes, use: Use) -> Program:
    prefix = prefix_of(table.id, murmur3_token(token), token)
    payload = msgspec.msgpack.encode(use)
    return Program(Language.DYNAMODB_TOKEN, prefix, (_SUFFIX,), payload, writes=True)


@must_go_on  # A transaction that deletes items needs its token too.
def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Store a use of the token, unless an earlier one rules it out."""
    stored = row.live(row.decode(rows[_SUFFIX]), moment.now_ms).cells.get((_CELL, b""))
    verdict = TokenState.FREE
    if stored is not None:
        earlier, use = (
            msgspec.msgpack.decode(each, type=Use) for each in (stored.value, payload)
        )
        if earlier.commits:
            verdict = (
                TokenState.REPEATED if earlier.digest == use.digest else TokenState.MISMATCH
            )
        elif earlier.call_id == use.call_id and earlier.try_number > use.try_number:
            verdict = TokenState.SUPERSEDED
    if verdict is not TokenState.FREE:
        return Veto(bytes([verdict]))
    cell = row.expiring_cell(_CELL, payload, moment.timestamp, moment.now_ms + TOKEN_LASTS_MS)
    return Outcome(bytes([verdict]), ((_SUFFIX, row.encode([cell])),))
