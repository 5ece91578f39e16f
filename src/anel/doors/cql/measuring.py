"""Counts and times each statement for the door's meter (`anel.doors.kit.meter`)."""

from collections.abc import Sequence

from anel.doors.cql.call import Plan
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.grammar import syntax
from anel.doors.cql.prepared import Statement, without_password
from anel.doors.cql.rights import needs
from anel.doors.cql.statements.modify.modification import Modification
from anel.doors.kit.meter import OTHER, Measurement
from anel.errors import AnelError, InvalidStatement
from anel.security.permissions import Permission, table_path
from anel.security.roles import Principal

BATCH = "BATCH"
_DATA = (Permission.SELECT, Permission.MODIFY)
_OPERATIONS: dict[type, str] = {
    syntax.Select: "SELECT",
    syntax.Insert: "INSERT",
    syntax.Update: "UPDATE",
    syntax.Delete: "DELETE",
    syntax.Batch: BATCH,
    syntax.Truncate: "TRUNCATE",
}


def operation_of(statement: Statement) -> str:
    """Return a statement's operation label; all schema and role statements share one label."""
    return _OPERATIONS.get(type(statement.tree), OTHER)


def end_measurement(
    catalog: Catalog,
    request: Measurement,
    statement: Statement | None,
    principal: Principal,
    error: AnelError | None,
    *,
    batch: Sequence[tuple[Plan, object]] | None,
) -> None:
    """Finish the measurement of a traced, slow or failed statement, recording its details."""
    if batch is not None:
        _describe_batch(catalog, request, [plan for plan, _ in batch], principal)
    elif statement is None:
        request.describe(OTHER, "", principal)
    else:
        if statement.needs is None:
            statement.needs = needs(statement.tree, statement.keyspace, catalog)
        tables = [table for permission, table in statement.needs if permission in _DATA]
        if any(_has_masks(catalog, table) for table in tables):
            tables = []  # The text may hold clear values, so only superusers may see it.
        text = without_password(statement.text)
        request.describe(operation_of(statement), text, principal, tables)
        if request.operation == OTHER:
            request.title = " ".join(text[:40].split()[:1]).upper()
    if isinstance(error, InvalidStatement):  # Its message may quote a password.
        request.end(f"{error.code}: syntax error")
    else:
        request.end("" if error is None else str(error))


def _describe_batch(
    catalog: Catalog, request: Measurement, plans: list[Plan], principal: Principal
) -> None:
    writes = (plan for plan in plans if isinstance(plan, Modification))
    names = dict.fromkeys((plan.keyspace, plan.shape.name) for plan in writes)
    tables = [table_path(*name) for name in names]
    if any(_has_masks(catalog, table) for table in tables):
        tables = []  # An error may quote clear values.
    count = f"{len(plans):,} statement{'s' * (len(plans) != 1)}"
    text = f"{count} on {', '.join(map('.'.join, names))}" if names else ""
    request.describe(BATCH, text, principal, tables)


def _has_masks(catalog: Catalog, resource: str) -> bool:
    keyspace, _, name = resource.partition("/")[2].partition("/")
    table = catalog.backend.table(keyspace, name)
    return table is not None and bool(table.masks)
