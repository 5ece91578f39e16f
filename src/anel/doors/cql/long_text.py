"""A long text, cut into words, parsed and planned in slices: a batch of thousands of INSERTs.

A short text is done within a millisecond, all at once (`CqlDoor.statement`). Of a long one
others get their turn after some words, and after some statements of the batch. Any other
statement is parsed in one piece, and so has a bound on its words.
"""

from collections.abc import Generator

from anel.doors.cql.door import CqlDoor
from anel.doors.cql.grammar import syntax
from anel.doors.cql.grammar.cursor import Cursor
from anel.doors.cql.grammar.lexer import words_in_slices
from anel.doors.cql.grammar.modifications import batch_in_slices
from anel.doors.cql.grammar.parser import end, statement
from anel.doors.cql.prepared import Statement
from anel.doors.cql.statements.modify.batch import plan_batch_in_slices
from anel.doors.cql.statements.planner import plan


def long_statement(
    text: str, door: CqlDoor, keyspace: str | None
) -> Generator[None, None, Statement]:
    """Make the statement of a text, and stop wherever a slice may end.

    Raises:
        RequestRefused: It is no CQL, or its names make no sense.
    """
    epoch = door.epoch
    cursor = Cursor(text, (yield from words_in_slices(text)))
    if cursor.word != "BEGIN":
        cursor.check_size()
        tree = statement(cursor)
        return Statement(text, keyspace, tree, plan=plan(tree, door, keyspace), epoch=epoch)
    batch: syntax.Batch = yield from batch_in_slices(cursor)
    end(cursor)
    planned = yield from plan_batch_in_slices(batch, door, keyspace)
    return Statement(text, keyspace, batch, plan=planned, epoch=epoch)
