"""Copies a CQL keyspace, and compares the two sides."""

from collections.abc import Iterator
from contextlib import closing, contextmanager

from cassandra import ConsistencyLevel

from anel.cli.copy.cql_compare import Comparison
from anel.cli.copy.cql_schema import Schemas
from anel.cli.copy.cql_server import Failed, Server, Unanswered
from anel.cli.copy.cql_table import Table, merged
from anel.cli.copy.cql_writer import Writer, is_idempotent
from anel.cli.copy.endpoint import Endpoint
from anel.cli.copy.report import EXTRA, Report, interruption
from anel.cli.failures import CommandFailed
from anel.data.schema.schema import OWNERS

_MAY_BE_HELD = (
    ". A request that has timed out may still be applied, so first let a stalled node or tunnel "
    "recover, or stop it"
)


def run(
    source: Endpoint, target: Endpoint, report: Report, *, writes: bool, replaces: bool
) -> None:
    try:
        with closing(Server(source)) as reader, closing(Server(target)) as writer:
            _check_servers(reader, writer)
            copy = KeyspaceCopy(reader, writer, report)
            if writes:
                copy.copy(replaces=replaces)
            copy.compare()
    except Unanswered as error:
        raise interruption(str(error).rstrip(".") + _MAY_BE_HELD * writes) from error
    except Failed as error:
        raise CommandFailed(str(error)) from error


def _check_servers(source: Server, target: Server) -> None:
    if source.keyspace == target.keyspace and source.host_ids & target.host_ids:
        raise CommandFailed("the source and the target are the same server")
    for server in (source, target):
        if server.is_anel and server.keyspace in OWNERS:
            raise CommandFailed(
                f"the keyspace {server.keyspace} of {server.endpoint} belongs to "
                f"{OWNERS[server.keyspace]}, and cannot be copied through CQL"
            )


class KeyspaceCopy:
    def __init__(self, source: Server, target: Server, report: Report) -> None:
        self._source, self._target, self._report = source, target, report
        self._schemas = Schemas(source, target, report)
        self._failed: set[str] = set()

    def copy(self, *, replaces: bool) -> None:
        schemas, report = self._schemas, self._report
        report.note(
            "roles, permissions, deletions and the options that tune storage are not copied"
        )
        report.begin("creating the tables")
        schemas.create_tables()
        if replaces:
            schemas.replace_options()
        self._target.route_by_token()
        for name, source, target in self._tables():
            with self._naming_failure(name):
                is_new = ("table", name) in schemas.created
                self._write_missing_rows(source, target, is_empty=is_new)
                if replaces and not is_new:
                    self._replace_if_different(source, target)
        report.begin("creating the indexes and views")
        schemas.create_indexes_and_views()

    def _write_missing_rows(self, source: Table, target: Table, *, is_empty: bool) -> None:
        self._report.begin(f"copying {source}")
        # A write of an interrupted run may have reached one replica. QUORUM could miss that row.
        level = ConsistencyLevel.QUORUM if is_idempotent(target) else ConsistencyLevel.ALL
        present = iter(()) if is_empty else target.scan(level)
        writer = Writer(source, target, self._report)
        for row, at_target in merged(source.scan(), present):
            if row:
                self._report.advance(keys=1)
                if not at_target:
                    writer.add(row)
        writer.finish()

    def _replace_if_different(self, source: Table, target: Table) -> None:
        """Replace the whole table, since a row's deletion would hide the older cells of its copy."""
        self._report.begin(f"checking {source}")
        faults = Comparison(source, target, self._report).faults()
        if EXTRA in faults:
            self._report.note(
                f"{target}: it has rows that the source lacks, so truncate it yourself"
            )
        elif faults:
            self._report.removing(str(target), "all its rows")
            self._target.change(f"TRUNCATE {target.name}")
            self._write_missing_rows(source, target, is_empty=True)

    def compare(self) -> None:
        self._schemas.name_what_stays_behind()
        self._schemas.compare()
        for name, source, target in self._tables():
            with self._naming_failure(name):
                self._name_what_is_not_compared(source, target)
                self._report.begin(f"comparing {source}")
                Comparison(source, target, self._report).print()
        self._schemas.check_source_is_still()

    def _name_what_is_not_compared(self, source: Table, target: Table) -> None:
        if target.is_serial and not target.has_counters:
            self._report.note(
                f"{target}: it is serial at the target, and so has new write times"
            )
        if any(column.kind == "undeclared" for column in source.regular):
            self._report.note(
                f"{source}: undeclared columns are not copied, so declare them first"
            )

    def _tables(self) -> Iterator[tuple[str, Table, Table]]:
        """Yield the tables that have the same columns at both sides, and have not failed."""
        for wanted, present in self._schemas.tables():
            if wanted.name not in self._failed:
                with self._naming_failure(wanted.name):
                    source, target = Table(self._source, wanted), Table(self._target, present)
                    if source.declared != target.declared:
                        raise Failed("it uses a type that differs at the target")
                    yield wanted.name, source, target

    @contextmanager
    def _naming_failure(self, table: str) -> Iterator[None]:
        try:
            yield
        except Failed as error:
            self._failed.add(table)
            self._report.not_copied(f"table {table}", error)
