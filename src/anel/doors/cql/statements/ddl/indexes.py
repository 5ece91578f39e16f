"""CREATE INDEX and DROP INDEX.

Source: Cassandra's `CreateIndexStatement`, `IndexAttributes` and `StorageAttachedIndex`, for
the rules and the error messages.
"""

from functools import partial
from typing import NoReturn

from anel.data.schema.index_changes import default_name
from anel.data.schema.keyspace import Table
from anel.data.schema.schema_state import IndexDefinition, IndexPart
from anel.data.schema.table_shape import ShapeColumn, TableShape
from anel.data.types.composite import VectorType
from anel.data.types.containers import ListType, MapType
from anel.data.types.cql_type import CqlType
from anel.derived.folding import fold_of
from anel.derived.text_search import SASI, is_sasi
from anel.doors.cql.call import VOID, Call, Result, SchemaChange
from anel.doors.cql.catalog import Catalog, unportable
from anel.doors.cql.grammar import syntax
from anel.doors.cql.rights import check
from anel.doors.cql.statements.ddl.index_options import check_sasi, check_vector_index
from anel.doors.cql.statements.ddl.schema_plan import (
    SchemaPlan,
    check_changeable,
    commit,
    full_name,
    is_word,
)
from anel.doors.cql.statements.ddl.table_columns import without_order
from anel.errors import AlreadyExists, InvalidRequest, InvalidSetting, NotSupported
from anel.security.permissions import Permission, table_path

CLASSIC = "legacy_local_table"
SAI = "org.apache.cassandra.index.sai.StorageAttachedIndex"
_CLASSES = {"sai": SAI, "storageattachedindex": SAI, "sasiindex": SASI}
_ANALYSIS = ("case_sensitive", "normalize", "ascii")
_OF_VECTORS = (
    "maximum_node_connections",
    "construction_beam_width",
    "similarity_function",
    "optimize_for",
)
_SAI_TYPES = frozenset(
    [
        "ascii",
        "bigint",
        "date",
        "double",
        "float",
        "int",
        "smallint",
        "text",
        "time",
        "timestamp",
        "timeuuid",
        "tinyint",
        "uuid",
        "inet",
        "varint",
        "decimal",
        "boolean",
    ]
)


def is_sai(class_name: str) -> bool:
    """Return whether USING named Cassandra's storage-attached indexes."""
    return _CLASSES.get(class_name.lower(), class_name) == SAI


def plan_create_index(
    statement: syntax.CreateIndex, catalog: Catalog, keyspace: str | None
) -> SchemaPlan:
    said = None if statement.name is None else statement.name.keyspace
    if said is not None and statement.table.keyspace not in {None, said}:
        raise InvalidRequest(
            f"Keyspace name '{statement.table.keyspace}' doesn't match index name "
            f"'{said}.{statement.name.name if statement.name else ''}'"
        )
    keyspace, table = full_name(statement.table, said or keyspace)
    name = "" if statement.name is None else statement.name.name

    async def run(call: Call) -> Result:
        check_changeable(keyspace)
        class_name, options = _attributes(statement)
        schema = catalog.backend.schema
        known = schema.keyspace(keyspace)
        if known is None:
            raise InvalidRequest(f"Keyspace '{keyspace}' doesn't exist")
        if known.view(table) is not None:
            raise InvalidRequest("Secondary indexes on materialized views aren't supported")
        if known.table(table) is None:
            raise InvalidRequest(f"Table '{table}' doesn't exist")
        if name and any(name == index.name for each in known.tables for index in each.indexes):
            if not statement.if_not_exists:
                raise InvalidRequest(f"Index '{name}' already exists")
            return VOID
        shape = catalog.shape(keyspace, table)
        definition = _definition(statement, shape, class_name, options)
        same = _same(shape.table, definition)
        if same:
            if not statement.if_not_exists:
                shown = name or default_name(known, table, definition.column)
                raise InvalidRequest(f"Index {shown} is a duplicate of existing index {same}")
            return VOID
        if name and not is_word(name):
            raise InvalidSetting(f"Illegal index name {name}")
        column = shape.columns[definition.column]
        if ignored := [option for option in options if option not in definition.options]:
            call.warnings.append(
                unportable(f"{', '.join(ignored)} on {column.name}; they are ignored")
            )
        if is_sasi(class_name):
            check_sasi(column, definition.options)
        elif class_name:
            _check_sai(shape, definition)
        change = SchemaChange("UPDATED", "TABLE", keyspace, table)
        create = partial(
            schema.change,
            f"create index on {keyspace}.{table}",
            lambda schema, at: schema.create_index(keyspace, table, name, definition, at),
        )
        try:
            return await commit(call, change, create, is_lenient=statement.if_not_exists)
        except AlreadyExists as error:
            # The protocol has that error for keyspaces and tables only.
            raise InvalidRequest(error.text) from None

    return SchemaPlan(keyspace, run)


async def drop_index(
    statement: syntax.DropIndex, catalog: Catalog, keyspace: str, name: str, call: Call
) -> Result:
    check_changeable(keyspace)
    known = catalog.backend.schema.keyspace(keyspace)
    table = next(
        (
            each.name
            for each in (() if known is None else known.tables)
            if any(index.name == name for index in each.indexes)
        ),
        None,
    )
    if table is None:
        if not statement.if_exists:
            raise InvalidRequest(f"Index '{keyspace}.{name}' doesn't exist'")
        return VOID
    # The table is known only now, so the permission is checked here.
    check(call.principal, ((Permission.ALTER, table_path(keyspace, table)),))
    change = SchemaChange("UPDATED", "TABLE", keyspace, table)
    start = partial(
        catalog.backend.schema.change,
        f"drop index {keyspace}.{name}",
        lambda schema, _: schema.drop_index(keyspace, name),
    )
    return await commit(call, change, start, is_lenient=statement.if_exists)


def _same(table: Table, definition: IndexDefinition) -> str:
    """Return the name of an existing index with the same definition, or ""."""
    for index in table.indexes:
        one = IndexDefinition(index.column, index.part, index.class_name, index.options)
        if one == definition:
            return index.name
    return ""


# ------------------------------------------------------------------------------ attributes


def _attributes(statement: syntax.CreateIndex) -> tuple[str, dict[str, str]]:
    """Return the index class as written ("" for a classic index) and the options."""
    said = dict(statement.options)
    options = said.pop("options", {})
    if said:
        raise InvalidRequest(f"Unknown property '{next(iter(said))}'")
    if not isinstance(options, dict):
        raise InvalidRequest("Invalid value for property 'options'. It should be a map.")
    class_name = statement.class_name
    if class_name is None and statement.is_custom:
        raise InvalidRequest("CUSTOM index requires specifying the index class")
    if class_name is None or class_name == CLASSIC:
        if options:
            raise InvalidRequest("Cannot specify options for a non-CUSTOM index")
        return "", {}
    for reserved in ("class_name", "target"):
        if reserved in options:
            raise InvalidRequest(f"Cannot specify {reserved} as a CUSTOM option")
    known = _CLASSES.get(class_name.lower(), class_name)
    if known not in {SAI, SASI}:
        raise InvalidSetting(f"Unable to find custom indexer class '{class_name}'")
    return class_name, dict(options)


# ------------------------------------------------------------------------------ targets


def _definition(
    statement: syntax.CreateIndex, shape: TableShape, class_name: str, options: dict[str, str]
) -> IndexDefinition:
    if shape.table.is_counter:
        raise InvalidRequest("Secondary indexes on counter tables aren't supported")
    if len(statement.targets) != 1:
        _refuse_targets(statement, class_name)
    target = statement.targets[0]
    column = shape.columns.get(target.column)
    if column is None:
        raise InvalidRequest(f"Column '{target.column}' doesn't exist")
    part = _part(column, shape, target.part)
    if is_sai(class_name) and not fold_of(options) and not _may_fold(column, part):
        # Spring Data sends options for exact text comparison with every column.
        options = {name: value for name, value in options.items() if name not in _ANALYSIS}
    return IndexDefinition(column.name, part, class_name, options)


def _refuse_targets(statement: syntax.CreateIndex, class_name: str) -> NoReturn:
    names = [target.column for target in statement.targets]
    if not names:
        raise InvalidRequest(
            "Missing target column"
            if class_name
            else "Only CUSTOM indexes can be created without specifying a target column"
        )
    if not class_name:
        raise InvalidRequest("Only CUSTOM indexes support multiple columns")
    raise InvalidRequest(
        "A storage-attached index cannot be created over multiple columns: " + ", ".join(names)
    )


def _part(column: ShapeColumn, shape: TableShape, said: str | None) -> IndexPart:
    """Validate an index's target, and return which part of the column is indexed."""
    type_ = column.type
    name = column.name
    is_collection = isinstance(type_, ListType | MapType)  # SetType is a ListType.
    is_map = isinstance(type_, MapType) and type_.is_multicell
    if without_order(type_):
        what = without_order(type_) if type_.element_types else "duration columns"
        raise InvalidRequest(f"Secondary indexes are not supported on {what}")
    if shape.table.is_compact and column.kind in {"partition", "clustering"}:
        raise InvalidRequest(
            "Secondary indexes are not supported on PRIMARY KEY columns in COMPACT STORAGE tables"
        )
    if shape.table.is_compact and shape.clustering:
        raise InvalidRequest(
            "Secondary indexes are not supported on compact value column of COMPACT STORAGE "
            "tables"
        )
    if column.kind == "partition" and len(shape.partition) == 1:
        raise InvalidRequest(
            f"Cannot create secondary index on the only partition key column {name}"
        )
    part = said or "values"
    if is_collection and not type_.is_multicell and part != "full":
        raise InvalidRequest(
            f"Cannot create {part}() index on frozen column {name}. Frozen collections are "
            f"immutable and must be fully indexed by using the 'full({name})' modifier"
        )
    if part == "full" and not (is_collection and not type_.is_multicell):
        raise InvalidRequest("full() indexes can only be created on frozen collections")
    if not is_collection and said is not None:
        raise InvalidRequest(
            f"Cannot create {part}() index on {name}. Non-collection columns only support "
            "simple indexes"
        )
    if part in {"keys", "entries"} and not is_map:
        raise InvalidRequest(
            f"Cannot create index on {part} of column {name} with non-map type"
        )
    if type_.is_multicell and not is_collection:
        raise InvalidRequest(f"Cannot create index on non-frozen UDT column {name}")
    match part:
        case "values" | "keys" | "entries" | "full":
            return part
        case _:
            raise AssertionError(part)


def _check_sai(shape: TableShape, definition: IndexDefinition) -> None:
    """Refuse definitions that storage-attached indexes do not support."""
    column = shape.columns[definition.column]
    part, options = definition.part, definition.options
    unknown = [name for name in options if name not in (*_ANALYSIS, *_OF_VECTORS)]
    if unknown:
        raise InvalidSetting(
            f"Properties specified [{', '.join(unknown)}] are not understood by "
            "StorageAttachedIndex"
        )
    if any(
        is_sai(index.class_name) and (index.column, index.part) == (column.name, part)
        for index in shape.table.indexes
    ):
        raise InvalidRequest(
            "Cannot create more than one storage-attached index on the same column: "
            f"{column.name}"
        )
    found = _indexed_types(column.type, part)
    if isinstance(column.type, VectorType):
        if fold_of(options):
            raise InvalidRequest(f"CQL type {column.type.name} cannot be analyzed.")
        check_vector_index(column, options)
        return
    for type_ in found:
        if isinstance(type_, VectorType):
            raise NotSupported("vectors in collections cannot be indexed")
        if type_.name not in _SAI_TYPES and not type_.element_types:
            composite = "composite " if len(found) > 1 else ""
            raise InvalidRequest(f"Unsupported {composite}type for SAI: {type_.name}")
    if any(name in options for name in _ANALYSIS) and not _may_fold(column, part):
        if column.kind in {"partition", "clustering"}:
            raise InvalidRequest(
                f"Cannot specify index analyzer on primary key column: {column.name}"
            )
        shown = ", ".join(f"{name}={value}" for name, value in options.items())
        raise InvalidRequest(f"CQL type {found[0].name} cannot be analyzed options={{{shown}}}")


def _may_fold(column: ShapeColumn, part: IndexPart) -> bool:
    """Return whether an index may fold the case of its values or normalize them."""
    types = _indexed_types(column.type, part)
    return (
        column.kind not in {"partition", "clustering"}
        and len(types) == 1
        and types[0].name in {"text", "ascii"}
    )


def _indexed_types(type_: CqlType, part: IndexPart) -> tuple[CqlType, ...]:
    """Return the types of the indexed values; a map's entries have two."""
    if not type_.is_multicell:
        return (type_,)
    if part == "entries":
        return type_.element_types
    return (type_.element_types[0 if part == "keys" else -1],)
