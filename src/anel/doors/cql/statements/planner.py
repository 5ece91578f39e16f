"""Chooses the planner for each kind of statement."""

from anel.doors.cql.call import VOID, Call, Plan, Result
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.foreign.dynamodb_data import refuse_changes
from anel.doors.cql.grammar import syntax
from anel.doors.cql.grammar.syntax import Unbuilt
from anel.doors.cql.statements.ddl.definitions import Definition, plan_definition
from anel.doors.cql.statements.ddl.roles import RolePlan
from anel.doors.cql.statements.ddl.schema_plan import SchemaPlan
from anel.doors.cql.statements.modify.batch import plan_batch, plan_modification
from anel.doors.cql.statements.modify.insert import plan_insert
from anel.doors.cql.statements.select.select import plan_select
from anel.doors.cql.system.describe import plan_describe
from anel.errors import InvalidRequest, NotSupported

_INSTEAD = {
    "user-defined functions": "compute in the application",
    "user-defined aggregates": "aggregate in the application",
    "triggers": "run that code in the application that writes",
}
_ONE = {
    "user-defined functions": "Function",
    "user-defined aggregates": "Aggregate",
    "triggers": "Trigger",
}


def plan(statement: syntax.Statement, catalog: Catalog, keyspace: str | None) -> Plan:
    """Resolve the names of a statement and return its plan.

    Args:
        keyspace: The default for unqualified names; None before USE.

    Raises:
        RequestRefused: The statement is invalid for the schema, or not supported.
    """
    refuse_changes(statement, catalog.backend.schema, keyspace)
    if isinstance(statement, Definition):
        return plan_definition(statement, catalog, keyspace)
    if isinstance(statement, syntax.OfRoles):
        return RolePlan(statement, catalog, keyspace)
    match statement:
        case syntax.Select():
            return plan_select(statement, catalog, keyspace)
        case syntax.Insert(json=None):
            return plan_insert(statement, catalog, keyspace)
        case syntax.Insert() | syntax.Update() | syntax.Delete():
            return plan_modification(statement, catalog, keyspace)
        case syntax.Batch():
            return plan_batch(statement, catalog, keyspace)
        case syntax.Describe():
            return plan_describe(statement, catalog, keyspace)
        case syntax.Unbuilt():
            return plan_unbuilt(statement, keyspace)
        case _:
            raise NotImplementedError(type(statement).__name__)


def plan_unbuilt(statement: Unbuilt, keyspace: str | None) -> SchemaPlan:
    """Plan an unsupported statement; only DROP ... IF EXISTS succeeds.

    The error names the feature and an alternative.

    Raises:
        NotSupported: The statement is not a DROP.
        InvalidRequest: It is a DROP without IF EXISTS.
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

    async def do_nothing(_: Call) -> Result:
        return VOID

    return SchemaPlan(keyspace or "", do_nothing)
