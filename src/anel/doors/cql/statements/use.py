"""USE: which keyspace names without one mean from now on, on this connection."""

from anel.doors.cql.call import Call, SetKeyspace
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.grammar import syntax
from anel.doors.cql.statements.ddl.schema_plan import SchemaPlan
from anel.errors import InvalidRequest
from anel.security.permissions import OWN_KEYSPACES


def plan_use(statement: syntax.Use, catalog: Catalog) -> SchemaPlan:
    """Plan USE."""
    name = statement.keyspace

    def run(call: Call) -> None:
        if name not in OWN_KEYSPACES and catalog.backend.schema.keyspace(name) is None:
            raise InvalidRequest(f"Keyspace '{name}' does not exist")
        call.done(SetKeyspace(name))

    return SchemaPlan(name, run)
