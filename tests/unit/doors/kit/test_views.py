"""The helpers of data views turn any bytes into text, and refuse cursors that they did not make."""

from random import Random

import pytest

from anel.doors.kit.views import bytes_in, cell, name_bytes, name_text, number_in, time_text
from anel.errors import InvalidRequest
from anel.limits import VIEW_CELL_CHARS_MAX


def test_any_name_is_printable_and_reads_back() -> None:
    random = Random(1)
    pieces = [b"\\", b"x", b"41", b"*", b"\xff", b"\n", "é\u202e".encode(), b"\xc3"]
    for _ in range(500):
        name = b"".join(random.choices(pieces, k=random.randrange(8)))
        text = name_text(name, special="*")
        assert (text.isprintable(), "*" in text, name_bytes(text)) == (True, False, name)


def test_a_cell_is_bounded_and_hides_nothing() -> None:
    assert cell(b"a\xff\n\x1b") == "a\\xff\n\\x1b"
    assert cell(b"x" * 10**6) == "x" * VIEW_CELL_CHARS_MAX + "… (1,000,000 bytes)"
    assert time_text(2**62) == f"{2**62} ms"


@pytest.mark.parametrize("cursor", ["-1", "²", "9" * 5001, "x"], ids=range(4))
def test_a_foreign_cursor_is_refused(cursor) -> None:
    for read in (number_in, bytes_in):
        with pytest.raises(InvalidRequest):
            read(cursor)
