"""Where elements of lists stand: later ones behind, in front the later first."""

from hypothesis import given
from hypothesis import strategies as st

from anel.doors.cql.statements.modify.list_places import list_path

TIMES = st.integers(0, 1 << 52)
PLACES = st.integers(0, (1 << 16) - 1)


@given(TIMES, TIMES, PLACES, PLACES)
def test_a_later_element_stands_behind(one: int, other: int, first: int, second: int) -> None:
    paths = list_path(one, b"nodenode", first), list_path(other, b"nodenode", second)
    assert (paths[0] < paths[1]) is ((one, first) < (other, second))


@given(TIMES, TIMES)
def test_in_front_a_later_one_stands_first(one: int, other: int) -> None:
    front, later = (list_path(at, b"nodenode", 0, is_front=True) for at in (one, other))
    assert (later < front) is (other > one)


def test_what_is_put_in_front_stands_before_what_was_there() -> None:
    now = 1_700_000_000_000_000
    assert list_path(now + 1, b"a" * 8, 9, is_front=True) < list_path(now, b"b" * 8, 0)
