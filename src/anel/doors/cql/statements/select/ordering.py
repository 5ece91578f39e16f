"""Plans ORDER BY: rows are read forward or backward, and sorted if they span partitions.

Source: CQL 3.4.7, "ORDER BY"; Cassandra's `SelectStatement` for errors.
"""

from collections.abc import Sequence
from typing import NamedTuple

from anel.data.schema.table_shape import ShapeColumn, TableShape
from anel.doors.cql.grammar import syntax
from anel.doors.cql.statements.select.key_ranges import encode_column
from anel.doors.cql.statements.select.restrictions import Restrictions
from anel.doors.cql.statements.select.row_sinks import RowView, SortKey
from anel.doors.cql.statements.select.slots import Slots
from anel.doors.cql.statements.term_binder import unknown_column
from anel.errors import InvalidRequest


class Order(NamedTuple):
    """The order of a result.

    Attributes:
        backward: Whether each partition is read from its end.
        key: The key by which the collected rows are sorted.
        sorts: Whether the rows must be sorted after reading.
    """

    backward: bool
    key: SortKey
    sorts: bool


def order_of(
    order_by: Sequence[syntax.Ordering],
    shape: TableShape,
    restrictions: Restrictions,
    slots: Slots,
) -> Order:
    """Return the order that a SELECT asks for.

    Args:
        slots: Receives the columns to sort by.

    Raises:
        RequestRefused: The rows cannot be read in that order.
    """
    if not order_by:
        return Order(backward=False, key=SortKey(_nothing, backward=False), sorts=False)
    if restrictions.indexes:
        _ordered_columns(order_by, shape, restrictions, only_names=True)
        raise InvalidRequest(
            "ORDER BY with 2ndary indexes is not supported, except for ANN queries."
        )
    if restrictions.is_key_range:
        _ordered_columns(order_by, shape, restrictions, only_names=True)
        raise InvalidRequest(
            "ORDER BY is only supported when the partition key is restricted by an EQ or an IN."
        )
    columns = _ordered_columns(order_by, shape, restrictions, only_names=False)
    turned = [
        ordering.is_descending is not column.is_descending
        for ordering, column in zip(order_by, columns, strict=True)
    ]
    if any(each is not turned[0] for each in turned):
        raise InvalidRequest("Unsupported order by relation")
    backward = turned[0]
    if not restrictions.has_partition_in:
        return Order(backward=backward, key=SortKey(_nothing, backward=False), sorts=False)
    pairs = [(slots.slot(column), column) for column in columns]

    def of(view: RowView) -> bytes:
        return b"".join(
            encode_column(column, value)
            for slot, column in pairs
            if (value := view.values[slot]) is not None
        )

    return Order(backward=backward, key=SortKey(of, backward), sorts=True)


def _ordered_columns(
    order_by: Sequence[syntax.Ordering],
    shape: TableShape,
    restrictions: Restrictions,
    *,
    only_names: bool,
) -> list[ShapeColumn]:
    found = []
    fixed = [
        column for each in restrictions.all if each.operator == "=" for column in each.columns
    ]
    left = iter(shape.clustering)
    for ordering in order_by:
        column = shape.columns.get(ordering.column)
        if column is None:
            raise unknown_column(ordering.column, shape.keyspace, shape.name)
        if only_names:
            continue
        if column.kind != "clustering":
            raise InvalidRequest(
                "Order by is currently only supported on the clustered columns of the PRIMARY "
                f"KEY, got {column.name}"
            )
        for passed in left:
            if passed == column:
                break
            if passed not in fixed:
                raise _wrong_order()
        else:
            raise _wrong_order()
        found.append(column)
    return found


def _wrong_order() -> InvalidRequest:
    return InvalidRequest(
        "Order by currently only supports the ordering of columns following their declared "
        "order in the PRIMARY KEY"
    )


def _nothing(_: RowView) -> bytes:
    return b""
