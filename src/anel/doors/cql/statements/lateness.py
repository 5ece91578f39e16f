"""Refuses statements that may have waited unread while their node stood still.

A driver that gives up keeps its connection open, so the node cannot tell whether it has gone on
through another node. A late DROP would hit a table that was created again, and a late write would
undo later ones, unless a timestamp of its client or a condition decides.

Source: CORRECTNESS 13.
"""

from anel.doors.cql.call import Call
from anel.doors.cql.catalog import Catalog
from anel.errors import Overloaded


def may_be_late(catalog: Catalog, call: Call) -> bool:
    return call.is_behind or catalog.backend.door_calls.has_backlog()


def check_not_late(catalog: Catalog, call: Call) -> None:
    """Raise `Overloaded`, at which drivers turn to another node, if a statement may be late."""
    if not may_be_late(catalog, call):
        return
    refusal = Overloaded(
        "this node has just stood still, and the statement may be older than later changes; "
        "nothing was done, send it to another node or again in a few seconds"
    )
    if call.is_behind and not catalog.backend.door_calls.has_backlog():
        call.close_connection(refusal)  # A busy client's input may never run out.
    raise refusal
