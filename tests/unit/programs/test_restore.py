"""Rows of a backup in a serial table: put where there are none, once."""

import pytest

from anel.data import row
from anel.data.mutation import ROW
from anel.errors import CorruptData
from anel.programs.program import Moment
from anel.programs.restore import Restored, answer_of, evaluate, payload_of

NOW = Moment(timestamp=5_000, now_ms=1_000, skew_ms=10)
A, B, C = ROW + b"a", ROW + b"b", ROW + b"c"


def test_only_absent_rows_are_written_and_stamped_anew() -> None:
    old = row.encode([row.liveness(1), row.cell(b"v", b"1", 1)])
    given = payload_of([(A, old), (B, old), (C, old)])
    present = {
        A: b"",
        B: row.encode([row.liveness(70), row.cell(b"v", b"1", 70)]),
        C: row.encode([row.cell(b"v", b"2", 70)]),
    }
    outcome = evaluate(given, present, NOW)
    assert answer_of(outcome.answer) == Restored(written=1, same=1, kept=1)
    assert outcome.records == ((A, row.restamp(old, 5_000)),)


def test_a_deleted_row_is_none_and_the_new_one_lies_above_the_deletion() -> None:
    old = row.encode([row.cell(b"v", b"1", 1)])
    gone = row.encode([row.row_deletion(4_999, 4_999)])
    outcome = evaluate(payload_of([(A, old)]), {A: gone}, NOW)
    (record,) = outcome.records
    assert row.live(row.decode(row.merge(gone, record[1])), 0).exists


def test_what_has_expired_meanwhile_is_not_put() -> None:
    ended = row.Entry(row.Kind.EXPIRING, b"v", b"", 1, b"1", expiry_ms=900, ttl_s=1, issued=1)
    outcome = evaluate(payload_of([(A, row.encode([ended]))]), {A: b""}, NOW)
    assert outcome.records == ()


@pytest.mark.parametrize("cut", [1, 5])
def test_bytes_that_do_not_add_up_are_refused(cut: int) -> None:
    payload = payload_of([(A, row.encode([row.cell(b"v", b"1", 1)]))])
    with pytest.raises(CorruptData):
        evaluate(payload[:-cut] if cut == 5 else payload + b"x", {A: b""}, NOW)
