"""What a salvage does for the tables that users create, in which each row stands for itself."""

from anel.data.dynamodb_rows import is_dynamodb_table
from anel.data.mutation import ROW
from anel.data.schema.schema import Schema, Table
from anel.data.schema.table_shape import shape_of
from anel.doors.kit.backups.mending import Check, Mender, Remains
from anel.doors.kit.backups.rows import name_of
from anel.doors.kit.changes.tables import own_name


def check_of(schema: Schema, table: Table) -> Check:
    keyspace = schema.keyspace(table.keyspace)
    assert keyspace is not None
    shape = shape_of(table, keyspace.type)
    noun, place = "item" if is_dynamodb_table(table) else "row", f"of table {own_name(table)}"

    def name(partition: Remains, suffix: bytes) -> str:
        is_row = suffix[:1] == ROW
        values = shape.partition_values(partition.key)
        values += shape.clustering_values(suffix, 1) if is_row else ()
        pairs = zip((*shape.partition, *shape.clustering), values, strict=False)
        key = ", ".join(column.type.literal(value) for column, value in pairs)
        return f"{noun if is_row else 'partition'} ({key}) {place}"

    def mend(mender: Mender) -> None:
        for partition, suffix in mender.lost_rows(name_of(table)):
            if suffix[:1] == ROW:
                mender.report(name(partition, suffix))
        for partition in mender.hit(name_of(table)) if shape.clustering else ():
            if partition.has_hole():
                mender.report(f"possibly some {noun}s in {name(partition, b'')}")

    return Check({name_of(table): f"{noun}s {place}"}, name, mend)
