"""Reads and writes strings without a program, if this node has their only copy.

These functions match the programs for GET and SET (`programs.types.strings`), but work directly
on the row's bytes.
"""

from collections.abc import Callable
from functools import partial
from typing import TypeVar

from anel.doors.resp.client import Client
from anel.doors.resp.layout import KeyType, head_of, plain_value, string_row
from anel.doors.resp.protocol.failure import WRONG_TYPE, failure
from anel.errors import CorruptData, OutcomeUnknown
from anel.programs.port import Overwritten

T = TypeVar("T")


def read_string(
    otherwise: Callable[[Client, list[bytes]], T], client: Client, words: list[bytes]
) -> bytes | T:
    """Return the reply to GET, or the result of `otherwise` if a program is needed."""
    table, single_copy = client.table, client.backend.programs.single_copy
    if not single_copy.serves(table):
        return otherwise(client, words)
    raw = single_copy.read(table, *client.database.place(table.id, words[1]))
    if raw is None:
        return otherwise(client, words)
    return string_in(raw, client, client.backend.now_ms)


def string_in(raw: bytes, client: Client, now_ms: Callable[[], int]) -> bytes:
    """Return the reply to GET for a head row."""
    value = plain_value(raw) if raw else None
    if value is None:
        try:
            head = head_of(raw, now_ms())
        except CorruptData as error:
            return failure(error)
        if head is None:
            return client.null
        if head.type != KeyType.STRING:
            return WRONG_TYPE
        value = head.value
    return b"$%d\r\n%b\r\n" % (len(value), value)


def write_string(client: Client, key: bytes, value: bytes, done: Overwritten) -> bool:
    """Overwrite a key of any type with a string that does not expire.

    Args:
        done: Called once, with whether the string was written, but only if this function
            returns True. The write fails if the row has a later timestamp, and the caller must
            then use a program.

    Returns:
        False if nothing was done, and the caller must use a program.
    """
    table, events = client.table, client.door.events
    if events.are_wanted:
        return False

    def written(is_written: bool | OutcomeUnknown) -> None:
        if is_written is True:  # A client may have subscribed in the meantime.
            events.changed(client.database.number, b"set", key, by=client)
        done(is_written)

    prefix, suffix = client.database.place(table.id, key)
    single_copy = client.backend.programs.single_copy
    return single_copy.overwrite(table, prefix, suffix, partial(string_row, value), written)
