"""The table option `change_topic`: every change of a serial table goes into a stream.

The Kafka door shows the stream as a topic. `conditional.changes` records the changes of a
program.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial

import msgspec
from msgspec.structs import replace

from anel.coordinator.fault import guarded
from anel.data.mutation import PREFIX_HEAD_SIZE, ROW, STATIC
from anel.data.schema.keyspace import Table
from anel.data.schema.schema_state import OptionValue
from anel.data.schema.table_shape import TableShape
from anel.doors.cql.catalog import UNDECLARED_OPTION, Catalog
from anel.doors.cql.conditional.changes import member
from anel.doors.cql.conditional.payload import Status, decode_answer
from anel.doors.kit.changes.tables import CHANGE_TOPIC, cql_stream, new_stream
from anel.errors import AnelError, InvalidRequest, Overloaded
from anel.flow import Flow
from anel.programs.program import Program


def stored_options(
    catalog: Catalog,
    name: str,
    given: Mapping[str, OptionValue],
    table: Table | None = None,
    *,
    is_serial: bool,
) -> dict[str, OptionValue]:
    """Return the options to store for a CREATE or ALTER TABLE.

    The boolean `change_topic` is replaced by the JSON description of the table's stream.
    """
    options, backend = dict(given), catalog.backend
    stream = cql_stream(table) if table else None
    is_wanted = options.pop(CHANGE_TOPIC, stream is not None)
    if is_wanted and (
        given.get(UNDECLARED_OPTION) or (table and table.options.get(UNDECLARED_OPTION))
    ):
        raise InvalidRequest(f"{CHANGE_TOPIC} cannot be combined with {UNDECLARED_OPTION}")
    if is_wanted and stream is None:
        if not is_serial:
            raise InvalidRequest(
                f"{CHANGE_TOPIC} needs a table that was created WITH serial = true: the writes of "
                "other tables have no order"
            )
        if not backend.uses_raft:
            raise InvalidRequest(
                f"{CHANGE_TOPIC} needs a ring that agrees by Raft groups; switch it with "
                "`anel ring --use-groups`"
            )
        stream = new_stream(backend, "cql", name, "NEW_AND_OLD_IMAGES")
    elif not is_wanted and stream is not None:
        # The option stays, so that the sweeper still empties the table's outboxes.
        stream = replace(stream, disabled_ms=backend.now_ms())
    else:
        return options
    return options | {CHANGE_TOPIC: msgspec.json.encode(stream).decode()}


def refuse_range_deletion(table: Table) -> None:
    if cql_stream(table) is not None:
        raise InvalidRequest(
            f"{table.keyspace}.{table.name} has a change topic, which needs each deleted row: "
            "name the whole primary key in a DELETE"
        )


def keys_of(shape: TableShape, prefix: bytes, suffixes: Iterable[bytes]) -> dict[bytes, str]:
    """Map each row's suffix to its primary key, written as JSON members without braces."""
    partition = shape.partition_values(prefix[PREFIX_HEAD_SIZE:])
    columns, keys = (*shape.partition, *shape.clustering), {}
    for suffix in suffixes:
        values = partition + shape.clustering_values(suffix, len(ROW))
        pairs = zip(columns, values, strict=False)  # The static row has no clustering key.
        keys[suffix] = ",".join(member(c.name, c.type.to_json(value)) for c, value in pairs)
    return keys


def relayed(
    catalog: Catalog, table: Table, program: Program, done: Callable[[bytes | AnelError], None]
) -> Callable[[bytes | AnelError], None]:
    """Wrap a program's callback so that its changes reach the topic before the reply."""
    if cql_stream(table) is None:
        return done

    def take(answer: bytes | AnelError) -> None:
        result = None if isinstance(answer, AnelError) else decode_answer(answer)
        if result and result.status is Status.THROTTLED:
            done(
                Overloaded(
                    "the table's change topic lags behind this partition: nothing was done"
                )
            )
        elif result and result.outbox:
            written = [(program._replace(suffixes=(STATIC,)), result)]
            Flow(
                catalog.backend, partial(catalog.relay.publish, written), partial(done, answer)
            )
        else:
            done(answer)

    return guarded(take, done)
