"""A toy language over one row: numbers that are read, added to, and compared and set."""

from collections.abc import Mapping, Sequence

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW, prefix_of
from anel.data.replication import Replication
from anel.data.schema.schema import Table
from anel.errors import AnelError
from anel.programs.program import Language, Moment, Outcome, Program
from tests.unit.coordinator.cluster import SERIAL_TABLE, Cluster, value_of

SUFFIX = ROW + b"n"


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Run `get`, `set X`, `incr`, or `cas OLD NEW`; the answer is the row before or `no`."""
    word, *rest = payload.split()
    before = value_of(rows.get(SUFFIX, b"")) or b"0"
    if word == b"get" or (word == b"cas" and rest[0] != before):
        return Outcome(before if word == b"get" else b"no")
    after = rest[-1] if rest else b"%d" % (int(before) + 1)
    record = row.encode([row.cell(b"value", after, moment.timestamp)])
    return Outcome(after, ((SUFFIX, record),))


def lease(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Take a lease until the payload, milliseconds, if the last one has ended."""
    before = value_of(rows.get(SUFFIX, b""))
    if before is not None and not moment.has_passed(int(before)):
        return Outcome(b"no")
    return Outcome(
        b"yes", ((SUFFIX, row.encode([row.cell(b"value", payload, moment.timestamp)])),)
    )


def cluster(
    nodes: int = 3,
    replication: int | Replication = 3,
    *,
    places: Sequence[tuple[str, str]] = (),
) -> Cluster:
    """Make nodes that speak the toy language."""
    made = Cluster(nodes, replication, places=places)
    for node in made.nodes:
        node.programs.register_evaluator(Language.RESP, evaluate)
    return made


def prefix(made: Cluster, key: bytes = b"cart", *, table: Table = SERIAL_TABLE) -> bytes:
    """Give a partition, of the serial table unless told otherwise."""
    return prefix_of(table.id, made.token(key), key)


def run(
    made: Cluster,
    number: int,
    payload: bytes,
    *,
    key: bytes = b"cart",
    language: Language = Language.RESP,
    table: Table = SERIAL_TABLE,
    level: ConsistencyLevel = ConsistencyLevel.SERIAL,
    commit_level: ConsistencyLevel = ConsistencyLevel.QUORUM,
) -> list[bytes | AnelError]:
    """Ask a node to run a program; the list gets the answer."""
    program = Program(
        language,
        prefix(made, key, table=table),
        (SUFFIX,),
        payload,
        not payload.startswith(b"get"),
    )
    answers: list[bytes | AnelError] = []
    made.nodes[number].programs.run(table, program, level, commit_level, answers.append)
    return answers


def finish_pending(
    made: Cluster, number: int, *, table: Table = SERIAL_TABLE, whole: bool = False
) -> list[AnelError | None]:
    """Ask a node to finish a partition; the list gets the outcome."""
    ended: list[AnelError | None] = []
    made.nodes[number].engine.finish_pending(
        table,
        prefix(made, table=table),
        ConsistencyLevel.SERIAL,
        ended.append,
        whole=whole,
    )
    return ended
