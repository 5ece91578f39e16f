"""Element rows: what is on disk for years, and bytes that order as what they mean."""

import math
import random

import pytest

from anel.data import row
from anel.doors.resp.element_rows import (
    MIDDLE,
    Element,
    State,
    element_of,
    element_row,
    elements_start,
    ordered,
    position,
)
from anel.doors.resp.layout import deletion_row


def test_the_bytes_on_disk_stay_as_they_are() -> None:
    state = State(key_version=5, length=2, first=-1, rest=b"x")
    assert state.pack().hex() == "0000000000000005808080808080807f000000000000000278"
    assert State.unpack(state.pack()) == state
    assert elements_start(b"k", 0x01020304) == b"\x04k\0\0\x80\0\xff\0\xff\0\xff\1\2\3\4"
    assert position(-1).hex() == "808080808080807f"
    assert ordered(1.5).hex() == "bff8000000000000"


@pytest.mark.parametrize("element", [Element(b""), Element(b"v"), Element(b"v", position(7))])
def test_an_element_is_read_as_written_also_where_one_was_deleted(element: Element) -> None:
    raw = element_row(element, 9)
    assert element_of(raw) == element
    before = row.merge(element_row(Element(b"old"), 3), deletion_row(5))
    assert element_of(before) is None
    assert element_of(row.merge(before, raw)) == element


def test_scores_and_positions_order_as_numbers() -> None:
    seeded = random.Random(1)
    scores = [seeded.uniform(-1e9, 1e9) for _ in range(100)] + [
        0.0,
        math.inf,
        -math.inf,
        5e-324,
    ]
    assert sorted(scores) == sorted(scores, key=ordered)
    assert ordered(-0.0) == ordered(0.0)
    numbers = [-(1 << 40), -256, -1, 0, 1, 255, 1 << 40]
    assert numbers == sorted(numbers, key=position)
    assert [int.from_bytes(position(number)) - MIDDLE for number in numbers] == numbers
