"""Erasing the values that deletions cover changes no read, on any replica."""

from hypothesis import given
from hypothesis import strategies as st

from anel.data import row
from anel.data.erasing import erased

TIMES = st.integers(1, 6)
NAMES = st.sampled_from([b"a", b"b"])
VALUES = st.sampled_from([b"short", b"x" * 100, b"y" * 100])
ENTRIES = st.one_of(
    st.builds(row.cell, NAMES, VALUES, TIMES),
    st.builds(row.expiring_cell, NAMES, VALUES, TIMES, st.sampled_from([1_000, 9_000])),
    st.builds(row.tombstone, NAMES, TIMES, TIMES),
    st.builds(row.row_deletion, TIMES, TIMES),
)
ROWS = st.lists(ENTRIES.map(lambda entry: row.encode([entry])), min_size=1).map(row.merged)


@given(ROWS, ROWS, st.none() | TIMES, st.sampled_from([0, 5_000]))
def test_a_merge_with_any_other_copy_reads_the_same(own, other, covered_to, now_ms):
    def read(value):
        return row.live(row.decode(row.merge(value, other)), now_ms, covered_to)

    assert read(erased(own, covered_to)) == read(own)


def test_a_covered_value_is_gone_and_does_not_return_by_repair():
    value = row.encode([row.cell(b"a", b"x" * 1_000, 1)])
    left = erased(value, covered_to=1)
    assert len(left) < 100
    assert row.merge(left, value) == left
    assert erased(value, covered_to=0) == value
