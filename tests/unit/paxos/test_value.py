"""A value is read as it was written, and its changes count once, under their origins."""

import pytest

from anel.data import row
from anel.data.mutation import ROW
from anel.env import NodeId
from anel.errors import CorruptData
from anel.paxos.ballot import ballot_at
from anel.paxos.value import (
    Change,
    noted,
    pack_value,
    records_of,
    unpack_value,
)

ME = NodeId(b"m" * 16)
OLD = ballot_at(1_000, ME)
NEW = ballot_at(2_000, ME)
SUFFIX = ROW + b"k"


def raw(value: bytes, timestamp: int) -> bytes:
    return row.encode([row.cell(b"v", value, timestamp)])


VALUE = (Change(OLD, [(SUFFIX, raw(b"1", 1_024))]), Change(NEW, [(SUFFIX, raw(b"2", 2_048))]))


def test_a_value_is_read_as_it_was_written() -> None:
    assert unpack_value(pack_value(VALUE)) == VALUE
    assert unpack_value(pack_value(())) == ()


@pytest.mark.parametrize("data", [b"", pack_value(VALUE)[:-1], pack_value(VALUE) + b"x"])
def test_bytes_that_are_no_value_are_refused(data: bytes) -> None:
    with pytest.raises(CorruptData):
        unpack_value(data)


def test_the_ledger_has_the_latest_origin_of_each_node() -> None:
    assert noted({}, VALUE) == {ME: NEW}
    assert noted({ME: NEW}, VALUE[:1]) == {ME: NEW}


def test_changes_of_before_a_truncation_are_void() -> None:
    assert records_of(VALUE, 0) == {SUFFIX: raw(b"2", 2_048)}
    assert records_of(VALUE[:1], 1_500) == {}
