"""A value written before its column was declared becomes the column's, if its type is the same."""

from anel.data import row
from anel.data.schema.table_shape import ShapeColumn
from anel.data.types.scalars import INT, TEXT
from anel.data.undeclared import CELL, pack, path_of
from anel.data.undeclared_cells import Undeclared


def test_a_value_of_the_columns_type_is_claimed_and_any_other_is_shown() -> None:
    undeclared = Undeclared([ShapeColumn("v", b"v", TEXT, "regular")])
    number = pack(INT, b"\0\0\0\7")
    cells = [
        row.cell(CELL, pack(TEXT, b"new"), 2, path_of("v")),
        row.cell(CELL, number, 2, path_of("other")),
        row.cell(b"v", b"old", 1),
    ]
    assert [(cell.name, cell.value) for cell in undeclared.claimed(cells)] == [
        (CELL, b"7"),
        (b"v", b"new"),
    ]
    wrong = [row.cell(CELL, number, 2, path_of("v"))]
    assert [cell.name for cell in undeclared.claimed(wrong)] == [CELL]
