"""Under test: a partition's rows as objects."""

from anel.doors.kit.object_rows import ObjectRows, suffix_of
from anel.programs.program import Outcome
from tests.kit.partition import Partition

A, B, C = suffix_of(b"a"), suffix_of(b"b"), suffix_of(b"c")


def evaluate(step, rows, moment):
    objects = ObjectRows(rows, moment, sometimes_due=[A])
    return Outcome(step(objects), objects.records())


def test_a_scan_skips_deleted_and_expired_objects():
    partition = Partition(evaluate)
    partition.run(lambda rows: (rows.put(A, [1]), rows.put(B, [2])))
    partition.run(lambda rows: rows.put(C, [3], expiry_ms=partition.now_ms + 10))
    partition.run(lambda rows: rows.delete(A))

    def scan(rows):
        return list(rows.scan(A, suffix_of(b"d"), list))

    assert partition.run(scan) == [(B, [2]), (C, [3])]
    partition.now_ms += 10
    assert partition.run(scan) == [(B, [2])]


def test_a_program_gets_what_it_has_put():
    assert Partition(evaluate).run(lambda rows: rows.put(A, 0) or rows.get(A, int)) == 0


def test_a_row_that_is_put_without_a_due_time_is_not_due_any_more():
    partition = Partition(evaluate)
    partition.run(lambda rows: rows.put(A, 1, due_ms=5))
    assert partition.due() == {A: 5}
    partition.run(lambda rows: rows.put(A, 2, expiry_ms=partition.now_ms + 10))
    assert partition.due() == {}
