"""An acceptor's state survives as bytes, and its promise never falls."""

import pytest

from anel.env import NodeId
from anel.errors import CorruptData, UnknownFormat
from anel.paxos.acceptor_state import (
    AcceptorState,
    pack_state,
    unpack_state,
)
from anel.paxos.ballot import NO_BALLOT, ballot_at, time_of
from anel.paxos.value import Change, pack_value, unpack_value

ME, YOU = NodeId(b"m" * 16), NodeId(b"y" * 16)
FIRST, SECOND, THIRD = (ballot_at(k * 1_000, ME) for k in (1, 2, 3))
YOURS = ballot_at(2_000, YOU)
VALUE = pack_value([Change(FIRST, [])])


def packed(state: AcceptorState) -> bytes:
    data = pack_state(state)
    assert data is not None
    return data


@pytest.mark.parametrize(
    "state",
    [
        AcceptorState(THIRD, SECOND, VALUE, FIRST, VALUE, {ME: FIRST}),
        AcceptorState(None, NO_BALLOT, None, FIRST, None, {ME: FIRST}),
        AcceptorState(None, NO_BALLOT, None, SECOND, None, {ME: FIRST, YOU: YOURS}),
        AcceptorState(None, NO_BALLOT, None, FIRST, None, {}),
        AcceptorState(None, NO_BALLOT, None, NO_BALLOT, None, {ME: FIRST}),
        AcceptorState(THIRD, SECOND, b"", FIRST, None),
        AcceptorState(THIRD),
    ],
)
def test_a_state_is_read_as_it_was_written(state: AcceptorState) -> None:
    assert unpack_state(packed(state)) == state


def test_a_state_that_says_nothing_is_not_kept() -> None:
    assert pack_state(AcceptorState()) is None


def test_bytes_that_are_no_state_are_refused() -> None:
    data = packed(AcceptorState(THIRD, SECOND, VALUE))
    for end in (0, 1, 30, len(data) - 1):
        with pytest.raises(CorruptData):
            unpack_state(data[:end])
    with pytest.raises(UnknownFormat):
        unpack_state(b"\x09" + data[1:])


def test_a_commit_drops_what_was_accepted_up_to_it() -> None:
    state = AcceptorState(SECOND, SECOND, VALUE)
    state.commit(SECOND, VALUE, unpack_value(VALUE), NO_BALLOT)
    assert (state.accepted, state.committed, state.ledger) == (NO_BALLOT, SECOND, {ME: FIRST})


def test_a_late_commit_leaves_the_floor_standing() -> None:
    state = AcceptorState()
    state.commit(SECOND, VALUE, unpack_value(VALUE), THIRD)
    assert state.limit(NO_BALLOT) == THIRD


def test_a_pruned_state_is_read_as_its_last_commit_and_its_ledger() -> None:
    assert unpack_state(b"\x01\x08" + SECOND) == AcceptorState(
        committed=SECOND, ledger={ME: SECOND}
    )
    state = unpack_state(b"\x01\x18" + SECOND + b"\x00\x02" + SECOND + YOURS)
    assert state == AcceptorState(committed=SECOND, ledger={ME: SECOND, YOU: YOURS})


def test_what_was_begun_before_a_truncation_is_void() -> None:
    full = AcceptorState(THIRD, THIRD, VALUE, SECOND, VALUE, {ME: FIRST, YOU: YOURS})
    full.truncate(time_of(FIRST))
    assert full == AcceptorState(THIRD, THIRD, VALUE, SECOND, VALUE, {YOU: YOURS})
    full.truncate(time_of(THIRD))
    assert full == AcceptorState()
