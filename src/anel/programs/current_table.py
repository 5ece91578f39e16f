"""Lets an evaluator see its table as the leader knows it, since a payload may be outdated."""

from collections.abc import Mapping
from typing import NamedTuple

from anel.data.schema.keyspace import Keyspace, Table


class CurrentTable(NamedTuple):
    """A serial table, with every stream that was reported as enabled, and one of its partitions."""

    keyspace: Keyspace
    table: Table
    prefix: bytes


class LeaderRows:
    """The rows of a partition at its Raft leader."""

    __slots__ = ()

    def current_table(self) -> CurrentTable | None:
        raise NotImplementedError


def current_table(rows: Mapping[bytes, bytes]) -> CurrentTable | None:
    """Return the table of a write's rows, or None if it cannot have a stream.

    Raises:
        UnsureError: The leader is new, and does not know yet whether its schema is current.
    """
    return rows.current_table() if isinstance(rows, LeaderRows) else None
