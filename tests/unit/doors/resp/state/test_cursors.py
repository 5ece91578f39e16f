"""SCAN's cursors: small numbers that name a row."""

from hypothesis import given
from hypothesis import strategies as st

from anel.doors.resp.layout import place
from anel.doors.resp.state import cursors
from anel.doors.resp.state.cursors import Cursors, cursor_of_row, first_token

TABLE = b"T" * 16


def store_key(key: bytes) -> bytes:
    return b"".join(place(TABLE, key))


@given(st.binary(max_size=40))
def test_a_cursor_fits_a_double_and_leads_to_the_front_of_its_row(key: bytes) -> None:
    row = store_key(key)
    cursor = cursor_of_row(row)
    assert 0 < cursor < 1 << 53
    token = int.from_bytes(row[16:24], "big")
    assert first_token(cursor) <= token < first_token(cursor) + (1 << 44)


def test_the_oldest_places_are_forgotten() -> None:
    known = Cursors()
    rows = [store_key(b"%d" % at) for at in range(300)]
    given_out = [known.give(row) for row in rows]
    assert [known.place(cursor) for cursor in given_out] == [None] * 44 + rows[44:]


def test_of_two_rows_with_one_cursor_the_first_counts(monkeypatch) -> None:  # type: ignore[no-untyped-def]
    monkeypatch.setattr(cursors, "cursor_of_row", lambda _: 7)
    known = Cursors()
    assert [known.give(row) for row in (b"b", b"a", b"c")] == [7, 7, 7]
    assert known.place(7) == b"a"
