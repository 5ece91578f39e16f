"""Covers: the same answers as looking at every tombstone, for every row."""

from hypothesis import given
from hypothesis import strategies as st

from anel.data.covers import Covers, newest_over
from anel.data.mutation import (
    PARTITION_DELETION,
    ROW,
    STATIC,
    Deletion,
    covered_to,
    encode_deletion,
    range_deletion_suffix,
)

KEYS = st.binary(max_size=2)
STAMPS = st.integers(-3, 6)


def tombstone(suffix: bytes, timestamp: int) -> tuple[bytes, bytes]:
    return suffix, encode_deletion(Deletion(timestamp, 9))


RANGES = st.lists(
    st.builds(
        lambda start, end, stamp: tombstone(range_deletion_suffix(start, end), stamp),
        KEYS,
        KEYS,
        STAMPS,
    ),
    max_size=12,
    unique_by=lambda record: record[0],
)


@given(RANGES, st.none() | STAMPS, st.lists(KEYS, min_size=1, max_size=8))
def test_a_row_is_covered_by_the_greatest_tombstone_over_it(
    ranges: list[tuple[bytes, bytes]], whole: int | None, rows: list[bytes]
) -> None:
    tombstones = [*ranges] if whole is None else [tombstone(PARTITION_DELETION, whole), *ranges]
    covers = Covers(tombstones)
    bounds = [key for suffix, _ in ranges for key in (suffix[3:],)]
    for clustering in (*rows, *bounds, b""):
        suffix = ROW + clustering
        assert covers.over(suffix) == covered_to(suffix, tombstones)
    assert covers.over(STATIC) == covered_to(STATIC, tombstones)
    some = Covers(tombstones, min(rows), max(rows))
    for clustering in rows:
        assert some.over(ROW + clustering) == covered_to(ROW + clustering, tombstones)


def test_ranges_that_meet_or_overlap() -> None:
    covers = Covers(
        [
            tombstone(range_deletion_suffix(b"a", b"e"), 5),
            tombstone(range_deletion_suffix(b"c", b"g"), 7),
            tombstone(range_deletion_suffix(b"g", b""), 1),
        ]
    )
    found = {letter: covers.over(ROW + letter.encode()) for letter in "Aabcdefgz"}
    assert found == {
        "A": None,
        "a": 5,
        "b": 5,
        "c": 7,
        "d": 7,
        "e": 7,
        "f": 7,
        "g": 1,
        "z": 1,
    }


def test_without_tombstones_nothing_is_covered() -> None:
    assert Covers([]).over(ROW) is None


@given(RANGES, st.none() | STAMPS, st.lists(KEYS, min_size=1, max_size=8))
def test_rows_travel_with_the_newest_tombstone_over_each(
    ranges: list[tuple[bytes, bytes]], whole: int | None, rows: list[bytes]
) -> None:
    tombstones = ranges if whole is None else [tombstone(PARTITION_DELETION, whole), *ranges]
    suffixes = [STATIC, *(ROW + row for row in rows)]
    chosen = newest_over(tombstones, suffixes)
    assert [covered_to(suffix, chosen) for suffix in suffixes] == [
        covered_to(suffix, tombstones) for suffix in suffixes
    ]
    assert len(chosen) <= len(suffixes)


@given(RANGES, st.integers(0, 12), KEYS, KEYS)
def test_tombstones_that_are_added_later_give_the_same_pieces(
    ranges: list[tuple[bytes, bytes]], at: int, one: bytes, other: bytes
) -> None:
    whole, grown = Covers(ranges), Covers(ranges[:at])
    for each in ranges[at:]:
        grown.add(*each)
    assert grown.between(b"", None) == whole.between(b"", None)
    assert grown.size_bytes == whole.size_bytes
    first, last = sorted((one, other))
    grown.narrow(first, last)
    assert grown.reaches(first, last)
    assert grown.between(grown.first, grown.last) == whole.between(grown.first, grown.last)
