"""What CQL has and Anel has not: refused by name, with what to do instead.

Dropping such a thing finds none, so that scripts which say IF EXISTS go on.
"""

from anel.doors.cql.call import VOID
from anel.doors.cql.grammar.syntax import Unbuilt
from anel.doors.cql.statements.ddl.schema_plan import SchemaPlan
from anel.errors import InvalidRequest, NotSupported

_INSTEAD = {
    "materialized views": "write a table for each query, together in one batch",
    "user-defined functions": "compute in the application",
    "user-defined aggregates": "aggregate in the application",
    "triggers": "act in the application that writes",
}
_ONE = {
    "materialized views": "Materialized view",
    "user-defined functions": "Function",
    "user-defined aggregates": "Aggregate",
    "triggers": "Trigger",
}


def plan_unbuilt(statement: Unbuilt, keyspace: str | None) -> SchemaPlan:
    """Plan the DROP of something that cannot exist.

    Raises:
        NotSupported: It is no DROP.
        InvalidRequest: It is one without IF EXISTS.
    """
    what = statement.what
    if statement.dropped is None or what not in _ONE:
        instead = f": {_INSTEAD[what]}" if what in _INSTEAD else ""
        raise NotSupported(f"{what} are not supported yet (docs/reference/cql.md){instead}")
    if not statement.if_exists:
        name = statement.dropped
        if "." not in name.partition("(")[0] and keyspace and what != "triggers":
            name = f"{keyspace}.{name}"
        raise InvalidRequest(f"{_ONE[what]} '{name}' doesn't exist")
    return SchemaPlan(keyspace or "", lambda call: call.done(VOID))
