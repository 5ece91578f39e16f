"""Binds the expressions of a select clause to a table.

A column is read from its slot in the current row, and an element, slice or field from its
container. writetime and ttl use a column's cells. An aggregate yields its result for the
current group.

`TermBinder` binds all other expressions, which may contain these.

Source: CQL 3.4.7, "SELECT"; Cassandra's `Selectable`, for what is allowed.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from anel.data.schema.keyspace import Mask
from anel.data.schema.table_shape import ShapeColumn, TableShape
from anel.data.types.composite import UserTypeType, quoted_name
from anel.data.types.containers import ListType, MapType, SetType
from anel.data.types.cql_type import CqlType
from anel.doors.cql.call import UNSET, Call, ColumnSpec, Value
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.functions.casts import CASTS, cast_name
from anel.doors.cql.functions.catalog import find_aggregate, is_aggregate
from anel.doors.cql.functions.context import Context
from anel.doors.cql.functions.function import (
    IMPOSSIBLE,
    Aggregate,
    Argument,
    Function,
    Literal,
    fits,
)
from anel.doors.cql.grammar import syntax
from anel.doors.cql.grammar.column_titles import title_of
from anel.doors.cql.grammar.terms import CELL_TIMES
from anel.doors.cql.statements.masks import masking
from anel.doors.cql.statements.select import cell_times, elements
from anel.doors.cql.statements.select.row_sinks import Evaluate, RowView
from anel.doors.cql.statements.select.slots import Ends, Slots
from anel.doors.cql.statements.term_binder import AnyCall, TermBinder, bind_term, unknown_column
from anel.doors.cql.statements.terms import Bound, Computed, Markers, counted
from anel.errors import InvalidRequest, NotSupported

_SELECTION = "[selection]"  # The name of a marker in a select clause.
_LITERALS = (
    syntax.Null,
    syntax.Marker,
    syntax.Constant,
    syntax.ListLiteral,
    syntax.SetLiteral,
    syntax.MapLiteral,
    syntax.UserTypeLiteral,
    syntax.TupleLiteral,
)


class Selector(NamedTuple):
    """A bound expression of a select clause.

    Attributes:
        evaluate: Returns its value for the current row or group.
        slot: Its slot if it is a plain column, else -1.
    """

    type: CqlType
    evaluate: Evaluate
    slot: int = -1


class _FromRow(Bound):
    """A value that is read from the current row or group."""

    __slots__ = ("_evaluate",)

    def __init__(self, type_: CqlType, evaluate: Evaluate) -> None:
        super().__init__(type_)
        self._evaluate = evaluate

    def value(self, call: Call, context: Context, row: RowView | None = None) -> Value:
        assert row is not None
        return self._evaluate(row)


class SelectorBinder(TermBinder):
    """Binds the select clause of one statement.

    Here a function call's type is resolved from its arguments alone, not from its context.

    Args:
        columns: The table's columns by name, including the map of undeclared columns.
        slots: Collects the columns that are needed.
        markers: Collects the bind markers.
        masks: The masks to apply by column name, also inside expressions.

    Attributes:
        aggregates: Each aggregate with the evaluator of its argument; None for count(*).
    """

    def __init__(
        self,
        catalog: Catalog,
        shape: TableShape,
        columns: dict[str, ShapeColumn],
        slots: Slots,
        markers: Markers,
        masks: Mapping[str, Mask],
    ) -> None:
        super().__init__(shape.keyspace, shape.name, catalog, markers)
        self._columns = columns
        self._slots = slots
        self._masks = masks
        self._is_inside_aggregate = False
        self.aggregates: list[tuple[Aggregate, Evaluate | None]] = []

    def column(self, name: str) -> Selector:
        """Select a column by name, applying its mask if it has one."""
        column = self.find(name)
        slot = self._slots.slot(column)
        if name in self._masks:
            masked = masking(self._masks[name], column.type, self.catalog.context)
            # An aggregate of no rows has no partition, and nothing to hide.
            return Selector(
                column.type,
                lambda view: (
                    counted(view.call, masked(view.values[slot])) if view.prefix else None
                ),
            )
        return Selector(column.type, lambda view: view.values[slot], slot)

    def select(self, expression: syntax.Expression) -> Selector:
        """Bind the expression of one result column.

        Raises:
            RequestRefused: A name is unknown, or the types do not fit.
        """
        if isinstance(expression, syntax.ColumnName):
            return self.column(expression.name)
        type_ = self._known_type(expression)
        return Selector(type_, _evaluate(self.bind(expression, self._spec(type_))))

    def find(self, name: str) -> ShapeColumn:
        """Look up a column, or raise `InvalidRequest`."""
        column = self._columns.get(name)
        if column is None:
            raise unknown_column(name, self.keyspace, self.table)
        return column

    def without_idle_casts(self, tree: Any) -> Any:
        """Return an expression without its redundant casts, as column titles show it."""
        if isinstance(tree, syntax.Cast) and self.own_type(tree.of) == self.named(tree.type):
            return self.without_idle_casts(tree.of)
        if not isinstance(tree, tuple):
            return tree
        parts = map(self.without_idle_casts, tree)
        return type(tree)(*parts) if hasattr(tree, "_fields") else tuple(parts)

    # ------------------------------------------------------------------ types

    def own_type(self, term: syntax.Expression) -> CqlType | None:
        """Return the type of an expression, or None if it cannot be inferred."""
        match term:
            case syntax.ColumnName(name):
                return self.find(name).type
            case syntax.FunctionCall(name, _, None) if name in CELL_TIMES:
                return self._cell_time(term).type
            case syntax.FunctionCall(name) if is_aggregate(name):
                return self._aggregate(term).return_type
            case syntax.Cast(_, type_):
                return self.named(type_)
            case syntax.Element(of, _):
                return self._container(of, "Element").element_types[-1]
            case syntax.Slice(of, _, _):
                return self._container(of, "Slice")
            case syntax.Field(of, name):
                user_type, index = self._field(of, name)
                return user_type.element_types[index]
            case _:
                return super().own_type(term)

    def _known_type(self, term: syntax.Expression) -> CqlType:
        type_ = self.own_type(term)
        if type_ is None:
            raise InvalidRequest(
                f"Cannot infer type for term {title_of(term)} in selection clause (try using a "
                "cast to force a type)"
            )
        return type_

    def fit(self, term: syntax.Expression, type_: CqlType) -> int:
        """Return how well an expression fits a type: EXACT, POSSIBLE or IMPOSSIBLE."""
        if isinstance(term, _LITERALS):
            return super().fit(_literal_of(term, type_), type_)
        own = self.own_type(term)
        return IMPOSSIBLE if own is None else fits(type_, own)

    def argument(self, term: syntax.Expression) -> Argument:
        """Describe an argument for overload resolution; count(*) counts as count(1)."""
        return (
            Literal("integer", "1") if isinstance(term, syntax.Star) else super().argument(term)
        )

    def function(self, term: AnyCall, receiver: CqlType | None) -> Function:
        """Resolve a function call by its arguments alone; `receiver` is ignored."""
        return super().function(term, None)

    def texts(self, arguments: Sequence[syntax.Expression]) -> tuple[str, ...]:
        """Return the arguments as text, for error messages."""
        return tuple(map(title_of, arguments))

    # ------------------------------------------------------------------ binding

    def _spec(self, type_: CqlType) -> ColumnSpec:
        return ColumnSpec(self.keyspace, self.table, _SELECTION, type_)

    def part_of(self, spec: ColumnSpec, name: str, type_: CqlType) -> ColumnSpec:
        """Return the spec for a part of a value, ignoring `name`: markers here share one."""
        return spec._replace(type=type_)

    def bind(self, term: syntax.Expression, spec: ColumnSpec) -> Bound:
        """Bind an expression to a type that it fits.

        Raises:
            RequestRefused: A name is unknown, or the types do not fit.
        """
        match term:
            case syntax.ColumnName(name):
                column = self.column(name)
                return _FromRow(column.type, column.evaluate)
            case syntax.FunctionCall(name, _, None) if name in CELL_TIMES:
                type_, times, _ = self._cell_time(term)
                return _FromRow(type_, lambda view: counted(view.call, times(view)))
            case syntax.FunctionCall(name) if is_aggregate(name):
                return self._aggregated(term)
            case syntax.Cast(of, name):
                return self._cast(term, of, self.named(name))
            case syntax.TypeHint(name, of):
                hint, title = self.named(name), title_of(term)
                if not self.fit(of, hint):
                    raise InvalidRequest(
                        f"Cannot assign value {title} to {title} of type {hint.name}"
                    )
                return self.bind(of, spec._replace(type=hint))
            case syntax.Element(of, key):
                return self._element(of, key)
            case syntax.Slice(of, start, end):
                return self._slice(of, start, end)
            case syntax.Field(of, name):
                return self._field_value(of, name)
            case _:
                return super().bind(_literal_of(term, spec.type), spec)

    def _own(self, term: syntax.Expression) -> Bound:
        return self.bind(term, self._spec(self._known_type(term)))

    def _cast(self, term: syntax.Cast, of: syntax.Expression, target: CqlType) -> Bound:
        part = self._own(of)
        if part.type == target:
            return part
        if cast_name(target.name) not in CASTS:
            raise InvalidRequest(f"{title_of(of)} cannot be cast to {target.name}")
        return Computed(self.function(term, None), [part])

    def _aggregate(self, call: syntax.FunctionCall) -> Aggregate:
        if self._is_inside_aggregate:
            raise InvalidRequest(
                "aggregate functions cannot be used as arguments of aggregate functions"
            )
        self._is_inside_aggregate = True
        found = find_aggregate(
            call.name, list(map(self.argument, call.arguments)), self.texts(call.arguments)
        )
        self._is_inside_aggregate = False
        return found

    def _aggregated(self, call: syntax.FunctionCall) -> Bound:
        aggregate = self._aggregate(call)
        evaluate: Evaluate | None = None
        if aggregate.argument_types:
            spec = self._spec(aggregate.argument_types[0])
            evaluate = _evaluate(self.bind(call.arguments[0], spec))
        index = len(self.aggregates)
        self.aggregates.append((aggregate, evaluate))
        return _FromRow(aggregate.return_type, lambda view: view.results[index])

    # ------------------------------------------------------------------ parts of values

    def _key(self, key: syntax.Term | None, of: str, type_: CqlType) -> Evaluate | None:
        """Bind the key of an element: a term as in WHERE, without columns."""
        if key is None:
            return None
        spec = ColumnSpec(self.keyspace, self.table, of, type_)
        return _evaluate(bind_term(key, spec, self.catalog, self.markers))

    def _container(self, of: syntax.Expression, what: str) -> SetType | MapType:
        type_ = self._known_type(_unwrapped(of))
        if isinstance(type_, SetType | MapType):
            return type_
        found = "list" if isinstance(type_, ListType) else type_.name
        raise InvalidRequest(
            f"{what} selection is only allowed on sets and maps, but {title_of(of)} is a {found}"
        )

    def _with_keys(
        self, of: syntax.Expression, type_: SetType | MapType, *keys: syntax.Term | None
    ) -> tuple[Evaluate, Ends]:
        """Bind a set or map with an element's key or a slice's two. It may lack other elements."""

        def bind_keys() -> Ends:
            bound = [
                self._key(key, _key_name(type_, of), type_.element_types[0]) for key in keys
            ]
            return bound[0], bound[-1]

        container = _unwrapped(of)
        if isinstance(container, syntax.ColumnName) and container.name not in self._masks:
            column, ends = self.find(container.name), bind_keys()
            slot = self._slots.slot(column, ends if _selects_cells(column, keys) else None)
            return lambda view: view.values[slot], ends
        return _evaluate(self._own(container)), bind_keys()

    def _element(self, of: syntax.Expression, key: syntax.Term) -> Bound:
        type_ = self._container(of, "Element")
        whole, (of_key, _) = self._with_keys(of, type_, key)
        assert of_key is not None
        find = elements.element_of(type_)
        return _FromRow(
            type_.element_types[-1],
            lambda view: counted(view.call, find(whole(view), of_key(view))),
        )

    def _slice(
        self, of: syntax.Expression, start: syntax.Term | None, end: syntax.Term | None
    ) -> Bound:
        type_ = self._container(of, "Slice")
        whole, ends = self._with_keys(of, type_, start, end)
        find = elements.slice_of(type_)

        def part(view: RowView) -> bytes | None:
            low, high = (None if each is None else each(view) for each in ends)
            return counted(view.call, find(whole(view), low, high))

        return _FromRow(type_, part)

    def _field(self, of: syntax.Expression, name: str) -> tuple[UserTypeType, int]:
        type_ = self._known_type(_unwrapped(of))
        title = title_of(of)
        if not isinstance(type_, UserTypeType):
            raise InvalidRequest(
                f"Invalid field selection: {title} of type {type_.name} is not a user type"
            )
        index = type_.field_index(name)
        if index is None:
            raise InvalidRequest(
                f"{title} of type {type_.type_name} has no field {quoted_name(name)}"
            )
        return type_, index

    def _field_value(self, of: syntax.Expression, name: str) -> Bound:
        type_, index = self._field(of, name)
        whole = _evaluate(self._own(_unwrapped(of)))
        unpack = type_.unpack

        def part(view: RowView) -> bytes | None:
            value = whole(view)
            return None if value is None else counted(view.call, unpack(value)[index])

        return _FromRow(type_.element_types[index], part)

    def _cell_time(self, call: syntax.FunctionCall) -> Selector:
        (argument,) = call.arguments
        name, part = cell_times.column_of(argument)
        column = self.find(name)
        if column.kind in {"partition", "clustering"}:
            raise InvalidRequest(
                f"Cannot use selection function {call.name} on PRIMARY KEY part {name}"
            )
        if column.cell.startswith(b"\0"):
            raise NotSupported(
                f"{call.name} of undeclared columns is not supported yet "
                "(docs/reference/cql.md)"
            )
        self._slots.needs_cells = True
        terms = cell_times.key_terms(part)
        keys: Sequence[Evaluate | None] = ()
        if column.type.element_types:
            keys = [self._key(t, f"key({name})", column.type.element_types[0]) for t in terms]
        is_part = bool(keys) and _selects_cells(column, terms)
        slot = self._slots.slot(column, (keys[0], keys[-1]) if is_part else None)
        return Selector(*cell_times.cell_time(call.name, column, slot, part, keys))


def _evaluate(bound: Bound) -> Evaluate:
    """Return a function that evaluates a bound term for the current row."""

    def evaluate(view: RowView) -> bytes | None:
        value = bound.value(view.call, view.context, view)
        if value is UNSET:
            raise InvalidRequest("Invalid unset value in the selection clause")
        return value

    return evaluate


def _selects_cells(column: ShapeColumn, keys: Sequence[syntax.Term | None]) -> bool:
    """Return whether the cells that some keys select are known before a row is read."""
    has_cells = column.type.is_multicell and not column.cell.startswith(b"\0")
    are_fixed = all(isinstance(key, syntax.Constant | syntax.Marker | None) for key in keys)
    return has_cells and isinstance(column.type, SetType | MapType) and are_fixed


def _key_name(type_: SetType | MapType, of: syntax.Expression) -> str:
    return f"{'key' if isinstance(type_, MapType) else 'value'}({title_of(of)})"


def _unwrapped(expression: syntax.Expression) -> syntax.Expression:
    """Strip the parentheses from an expression."""
    while isinstance(expression, syntax.TupleLiteral) and len(expression.items) == 1:
        (expression,) = expression.items
    return expression


def _literal_of(term: syntax.Expression, type_: CqlType) -> syntax.Expression:
    """Reinterpret {a: 1} as a map whose key is the column a, if a map is expected."""
    if isinstance(term, syntax.UserTypeLiteral) and isinstance(type_, MapType):
        return syntax.MapLiteral(
            tuple((syntax.ColumnName(name), value) for name, value in term.fields)
        )
    return term
