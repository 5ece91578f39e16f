"""CREATE, ALTER and DROP KEYSPACE.

Source: CQL 3.4.7, "Data definition"; Cassandra 5.0 for the error messages.
"""

from functools import partial

from anel.data.replication import ANYWHERE, Replication, by_datacenter, simple
from anel.doors.cql.call import VOID, Call, Result, SchemaChange
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.grammar import syntax
from anel.doors.cql.statements.ddl.schema_plan import (
    check_changeable,
    commit,
    is_word,
    warn_of_healing,
)
from anel.doors.cql.statements.ddl.table_options import map_of, truth
from anel.errors import (
    AlreadyExists,
    InvalidRequest,
    InvalidSetting,
    InvalidStatement,
    NotSupported,
)
from anel.limits import KEYSPACE_NAME_MAX, NODES_MAX
from anel.security.permissions import OWN_KEYSPACES

_FACTOR = "replication_factor"
_PACKAGE = "org.apache.cassandra.locator."
_SIMPLE, _BY_TOPOLOGY, _LOCAL = "SimpleStrategy", "NetworkTopologyStrategy", "LocalStrategy"


async def create_keyspace(
    statement: syntax.CreateKeyspace, catalog: Catalog, call: Call
) -> Result:
    name = statement.name
    options = _Options(statement.options)
    if options.replication is None:
        raise InvalidRequest("Missing mandatory option 'replication'")
    if not options.replication.get("class"):
        raise InvalidSetting("Missing replication strategy class")
    if name in OWN_KEYSPACES:
        raise InvalidRequest(f"System keyspace '{name}' is not user-modifiable")
    if not is_word(name):
        raise InvalidRequest(
            "Keyspace name must not be empty and must contain alphanumeric or underscore "
            f'characters only (got "{name}")'
        )
    if len(name) > KEYSPACE_NAME_MAX:
        raise InvalidRequest(
            f"Keyspace name must not be more than {KEYSPACE_NAME_MAX} characters long "
            f'(got {len(name)} characters for "{name}")'
        )
    if catalog.backend.schema.keyspace(name) is not None:
        if not statement.if_not_exists:
            raise AlreadyExists(f'Cannot add existing keyspace "{name}"', name)
        return VOID
    replication = _replication(options.replication, name, catalog, call)
    warn_of_healing(catalog, call, name, replication)
    change = SchemaChange("CREATED", "KEYSPACE", name)
    start = partial(
        catalog.backend.schema.create_keyspace,
        name,
        replication,
        durable_writes=options.durable_writes is not False,
    )
    return await commit(call, change, start, is_lenient=statement.if_not_exists)


async def alter_keyspace(
    statement: syntax.AlterKeyspace, catalog: Catalog, call: Call
) -> Result:
    name = statement.name
    options = _Options(statement.options)
    check_changeable(name)
    present = catalog.backend.schema.keyspace(name)
    if present is None:
        if not statement.if_exists:
            raise InvalidRequest(f"Keyspace '{name}' doesn't exist")
        return VOID
    replication = None
    if options.replication is not None:
        replication = _replication(
            options.replication, name, catalog, call, before=present.replication
        )
        warn_of_healing(catalog, call, name, replication)
    change = SchemaChange("UPDATED", "KEYSPACE", name)
    start = partial(
        catalog.backend.schema.alter_keyspace,
        name,
        replication,
        durable_writes=options.durable_writes,
    )
    return await commit(call, change, start, is_lenient=statement.if_exists)


async def drop_keyspace(statement: syntax.DropKeyspace, catalog: Catalog, call: Call) -> Result:
    name = statement.name
    check_changeable(name)
    if catalog.backend.schema.keyspace(name) is None:
        if not statement.if_exists:
            raise InvalidRequest(f"Keyspace '{name}' doesn't exist")
        return VOID
    change = SchemaChange("DROPPED", "KEYSPACE", name)
    start = partial(
        catalog.backend.schema.change,
        f"drop keyspace {name}",
        lambda schema, _: schema.drop_keyspace(name),
    )
    return await commit(call, change, start, is_lenient=statement.if_exists)


def replication_in(
    statement: syntax.CreateKeyspace, catalog: Catalog, call: Call
) -> Replication:
    return _replication(
        _Options(statement.options).replication or {}, statement.name, catalog, call
    )


class _Options:
    """The options of a keyspace; each is None if the statement omits it."""

    def __init__(self, options: tuple[tuple[str, syntax.Option], ...]) -> None:
        self.replication: dict[str, str] | None = None
        self.durable_writes: bool | None = None
        for name, value in options:
            if name == "replication":
                self.replication = map_of(name, value)
            elif name == "durable_writes":
                self.durable_writes = truth(name, value)
            else:
                raise InvalidStatement(f"Unknown property '{name}'")


def _replication(
    given: dict[str, str],
    keyspace: str,
    catalog: Catalog,
    call: Call,
    *,
    before: Replication | None = None,
) -> Replication:
    """Validate a keyspace's `replication` option, and return it as a `Replication`."""
    options = dict(given)
    strategy = options.pop("class", None)
    if not strategy:
        raise InvalidSetting("Missing replication strategy class")
    strategy = strategy.removeprefix(_PACKAGE)
    if strategy == _SIMPLE:
        return _simple(options, keyspace, catalog, call)
    if strategy == _BY_TOPOLOGY:
        return _by_topology(options, keyspace, catalog, call, before=before)
    if strategy == _LOCAL:
        raise InvalidRequest(
            "Unable to use given strategy class: LocalStrategy is reserved for internal use."
        )
    name = strategy if "." in strategy else _PACKAGE + strategy
    raise InvalidSetting(f"Unable to find replication strategy class '{name}'")


def _simple(
    options: dict[str, str], keyspace: str, catalog: Catalog, call: Call
) -> Replication:
    _check_known(options, [_FACTOR], _SIMPLE, keyspace)
    copies = _copies(options.get(_FACTOR, "1"))  # Cassandra's default_keyspace_rf.
    if copies == 0:
        raise InvalidSetting(
            "Replication factor must be 1 or more: with no copy nothing could be stored"
        )
    nodes = sum(_nodes(catalog).values())
    if copies > nodes:
        call.warnings.append(_more_than_nodes(copies, keyspace, nodes))
    return simple(copies)


def _by_topology(
    options: dict[str, str],
    keyspace: str,
    catalog: Catalog,
    call: Call,
    *,
    before: Replication | None,
) -> Replication:
    """Parse the replica counts of NetworkTopologyStrategy; `replication_factor` is the default.

    If no count is given, an existing keyspace keeps its counts, and a new keyspace gets one
    replica in each datacenter.

    As in Cassandra, an ALTER with `replication_factor` does not change datacenters that already
    have a factor.
    """
    nodes = _nodes(catalog)
    everywhere = options.pop(_FACTOR, None)
    _check_known(options, list(nodes), _BY_TOPOLOGY, keyspace)
    copies = {name: _copies(count) for name, count in options.items()}
    kept = dict(before.factors) if before is not None else {}
    kept.pop(ANYWHERE, None)
    if everywhere is not None:
        wanted = _copies(everywhere)
        copies = {**dict.fromkeys(nodes, wanted), **kept, **copies}
    if not copies:
        copies = kept or dict.fromkeys(nodes, 1)
    if not copies:
        raise InvalidSetting("Configuration for at least one datacenter must be present")
    if not any(copies.values()):
        raise InvalidSetting(
            "Replication factor must be 1 or more in one datacenter at least: with no copy "
            "nothing could be stored"
        )
    for name, count in sorted(copies.items()):
        present = nodes.get(name, 0)
        if count > present:
            call.warnings.append(_more_than_nodes(count, keyspace, present, name))
    return by_datacenter(copies)


def _check_known(
    options: dict[str, str], known: list[str], strategy: str, keyspace: str
) -> None:
    unknown = [name for name in options if name not in known]
    if unknown:
        raise InvalidSetting(
            f"Unrecognized strategy option {{{', '.join(unknown)}}} passed to {strategy} for "
            f"keyspace {keyspace}"
        )


def _copies(text: str) -> int:
    if "/" in text:
        raise NotSupported("transient replicas are not supported yet (docs/reference/cql.md)")
    digits = text.removeprefix("-")
    if not (digits.isascii() and digits.isdecimal()) or len(digits) > 9:
        raise InvalidSetting(f"Replication factor must be numeric; found {text}")
    copies = int(text)
    if copies < 0:
        raise InvalidSetting(f"Replication factor must be non-negative, found {copies}")
    if copies > NODES_MAX:
        raise InvalidSetting(
            f"Replication factor must be at most {NODES_MAX}, the number of nodes a ring can "
            f"have; found {copies}"
        )
    return copies


def _nodes(catalog: Catalog) -> dict[str, int]:
    """Count the ring's nodes by datacenter."""
    nodes: dict[str, int] = {}
    for facts in (catalog.backend.self_facts(), *catalog.backend.peer_facts()):
        nodes[facts.datacenter] = nodes.get(facts.datacenter, 0) + 1
    return nodes


def _more_than_nodes(copies: int, keyspace: str, nodes: int, datacenter: str = "") -> str:
    where = f" for datacenter {datacenter}" if datacenter else ""
    return (
        f"Your replication factor {copies} for keyspace {keyspace} is higher than the number "
        f"of nodes {nodes}{where}"
    )
