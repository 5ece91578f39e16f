"""Rows of files are read back as they were written."""

from anel.data import row
from anel.data.mutation import prefix_of
from anel.files.rows import File, Part, file_cells, list_suffix, read_file, read_list, written

FILE = File(1 << 40, b"e" * 32, "text/plain", 1_700_000_000_000, b"v" * 16, b"i" * 20)


def test_a_name() -> None:
    raw = written(file_cells(FILE), 5)
    assert read_file(raw, 0) == FILE
    assert read_file(row.merge(raw, row.encode([row.row_deletion(6, 6)])), 0) is None
    assert read_file(b"", 0) is None


def test_a_list_is_in_order_of_numbers() -> None:
    prefix = prefix_of(bytes(16), 1, b"version")
    numbers = [0, 1, 255, 256, 70_000, 2**31 - 1]
    rows = [(prefix + list_suffix(n), written({b"part": str(n).encode()}, 1)) for n in numbers]
    assert rows == sorted(rows)
    assert read_list(prefix, rows, 0) == {n: Part(str(n).encode()) for n in numbers}
