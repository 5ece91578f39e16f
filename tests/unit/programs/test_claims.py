"""A swap writes only over the rows that its sender has seen."""

from collections import defaultdict

import msgspec
import pytest

from anel.data import row
from anel.data.mutation import ROW
from anel.doors.kit.backups.rows import note_row
from anel.errors import NoSpace
from anel.programs.claims import CLAIM, Swap, Swapped, evaluate, is_claim, version_of
from anel.programs.growth import judged
from anel.programs.program import Moment

DATA, VALUE = ROW + b"data", note_row("value")


class Partition:
    def __init__(self):
        self.rows, self.now_ms = defaultdict(bytes), 0

    def swap(self, version, records, *, not_after_ms=0, is_full=False):
        self.now_ms += 1
        payload = msgspec.msgpack.encode(Swap([(CLAIM, version)], records, not_after_ms))
        outcome = judged(
            evaluate, payload, self.rows, Moment(self.now_ms * 1000, self.now_ms, 0, is_full)
        )
        for suffix, raw in outcome.records:
            self.rows[suffix] = row.merge(self.rows[suffix], raw) if self.rows[suffix] else raw
        return msgspec.msgpack.decode(outcome.answer, type=Swapped).is_done

    @property
    def version(self):
        return version_of(self.rows[CLAIM])


@pytest.mark.parametrize("claim", [VALUE, b""])
def test_a_repeated_swap_writes_nothing_even_if_it_deleted_an_absent_row(claim):
    partition = Partition()
    assert partition.swap(0, [(CLAIM, claim)])
    assert not partition.swap(0, [(CLAIM, claim), (DATA, VALUE)])
    assert (is_claim(partition.rows[CLAIM]), partition.rows[DATA]) == (bool(claim), b"")


def test_a_swap_after_its_deadline_writes_nothing():
    partition = Partition()
    partition.now_ms = 10
    assert not partition.swap(0, [(DATA, VALUE)], not_after_ms=10)
    assert partition.swap(0, [(DATA, VALUE)], not_after_ms=12)


def test_a_full_ring_takes_no_data_but_lets_a_restore_be_discarded():
    partition = Partition()
    assert partition.swap(0, [(CLAIM, VALUE), (DATA, VALUE)])
    with pytest.raises(NoSpace):
        partition.swap(partition.version, [(ROW + b"more", VALUE)], is_full=True)
    assert partition.swap(partition.version, [(CLAIM, VALUE), (DATA, b"")], is_full=True)
    assert row.is_deleted(partition.rows[DATA])
