"""TRUNCATE: everything in a table goes, at all nodes, or the statement fails.

Source: CORRECTNESS 12; the texts of refusals as Cassandra 5.0 words them.
"""

from anel.doors.cql.call import Call
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.grammar import syntax
from anel.doors.cql.statements.ddl.schema_plan import SchemaPlan, full_name
from anel.errors import InvalidRequest


def plan_truncate(
    statement: syntax.Truncate, catalog: Catalog, keyspace: str | None
) -> SchemaPlan:
    """Plan TRUNCATE."""
    keyspace, name = full_name(statement.table, keyspace)

    def run(call: Call) -> None:
        shape = catalog.shape(keyspace, name)
        if catalog.system.source(shape) is not None:
            raise InvalidRequest(f"Truncation is not supported by table {keyspace}.{name}")
        catalog.backend.truncate(shape.table, call.written)

    return SchemaPlan(keyspace, run)
