"""On full disks a program may shrink or rewrite small things, but not add data."""

import pytest

from anel.data import row
from anel.data.growth import only_deletes
from anel.data.mutation import ROW
from anel.errors import NoSpace
from anel.limits import SMALL_WRITE_BYTES_MAX
from anel.programs.growth import judged, must_go_on
from anel.programs.program import Moment, Outcome

LARGE = 2 * SMALL_WRITE_BYTES_MAX


def put(name, size, timestamp=2):
    return ROW + name, row.encode([row.cell(b"v", bytes(size), timestamp)])


def delete(name):
    return ROW + name, row.encode([row.row_deletion(2, 2)])


STORED = dict([put(b"small", 10, 1), put(b"large", LARGE, 1)])


def evaluator_of(writes, **said):
    return lambda *_: Outcome(b"done", tuple(writes), **said)


def answer_of(evaluator, *, is_full=True):
    return judged(evaluator, b"", STORED, Moment(2, 0, 0, is_full)).answer


@pytest.mark.parametrize(
    "writes",
    [
        [delete(b"small")],
        [put(b"small", 10)],
        [put(b"large", 10)],
        [delete(b"small"), put(b"lock", 100)],
    ],
)
def test_what_adds_nothing_or_only_a_job_s_bookkeeping_passes(writes):
    assert answer_of(evaluator_of(writes)) == b"done"


@pytest.mark.parametrize(
    "writes",
    [
        [put(b"new", 1)],
        [put(b"small", 11)],
        [put(b"large", LARGE)],
        [delete(b"absent"), put(b"lock", 100)],
        [delete(b"small"), put(b"new", LARGE)],
    ],
)
def test_what_adds_data_is_refused(writes):
    with pytest.raises(NoSpace):
        answer_of(evaluator_of(writes))
    assert answer_of(evaluator_of(writes), is_full=False) == b"done"
    assert answer_of(evaluator_of(writes, needs_room=False)) == b"done"
    assert answer_of(must_go_on(evaluator_of(writes))) == b"done"


def test_an_outcome_that_needs_room_is_refused_whatever_its_rows_show():
    with pytest.raises(NoSpace):
        answer_of(evaluator_of([put(b"small", 10)], needs_room=True))


def test_bookkeeping_beside_the_measured_records_neither_counts_nor_makes_room():
    deletion, growth = delete(b"large"), put(b"new", 100)
    assert answer_of(evaluator_of([put(b"outbox", 2 * LARGE), deletion], measured=[deletion]))
    with pytest.raises(NoSpace):
        answer_of(evaluator_of([growth, deletion], measured=[growth]))


def test_a_plain_write_only_deletes_if_it_has_no_live_cell():
    assert only_deletes([delete(b"small")])
    assert not only_deletes([delete(b"small"), put(b"new", 1)])
