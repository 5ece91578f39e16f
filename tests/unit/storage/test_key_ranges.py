"""Ranges of keys behave as the set of their keys."""

from hypothesis import given
from hypothesis import strategies as st

from anel.storage.damaged.key_ranges import KeyRanges

NUMBER = st.integers(0, 12)


@given(st.lists(st.tuples(st.booleans(), NUMBER, NUMBER)), NUMBER, NUMBER)
def test_ranges_hold_the_keys_that_a_set_would(steps, low, high):
    ranges, model = KeyRanges(), set()
    for adds, start, end in steps:
        (ranges.add if adds else ranges.discard)(bytes([start]), bytes([end]))
        (model.update if adds else model.difference_update)(range(start, end))
    assert {each for each in range(13) if bytes([each]) in ranges} == model
    inside, bounds = sorted(model & set(range(low, high))), (bytes([low]), bytes([high]))
    assert [it for start, end in ranges.within(*bounds) for it in range(*start, *end)] == inside
    assert ranges.meets(*bounds) == bool(inside)
