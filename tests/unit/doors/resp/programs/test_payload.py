"""Payloads: what a program asks and answers, as bytes that nothing breaks silently."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from anel.doors.resp.programs import payload
from anel.doors.resp.programs.payload import Kind, Payload
from anel.errors import CorruptData, InvalidRequest

WORDS = st.lists(st.binary(max_size=20), min_size=1, max_size=5)
VERSION = b"123456789"


@given(words=WORDS, protocol=st.sampled_from((2, 3)), is_read=st.booleans())
def test_a_command_is_read_as_it_was_written(
    words: list[bytes], protocol: int, *, is_read: bool
) -> None:
    written = payload.one_command(words, protocol=protocol, is_read=is_read)
    assert payload.read(written) == Payload(Kind.COMMAND, protocol, is_read, (), (words,))


@given(
    st.lists(WORDS, max_size=4), st.lists(st.tuples(st.binary(), st.just(VERSION)), max_size=3)
)
def test_a_transaction_is_read_as_it_was_written(
    commands: list[list[bytes]], watched: list[tuple[bytes, bytes]]
) -> None:
    written = payload.transaction(commands, watched, protocol=3, is_read=False)
    expected = Payload(Kind.COMMANDS, 3, is_read=False, watched=tuple(watched), commands=())
    assert payload.read(written) == expected._replace(commands=tuple(commands))


def test_a_payload_cut_or_lengthened_anywhere_is_refused() -> None:
    whole = payload.transaction([[b"get", b"k"]], [(b"k", VERSION)], protocol=2, is_read=True)
    for end in range(len(whole)):
        with pytest.raises(CorruptData):
            payload.read(whole[:end])
    with pytest.raises(CorruptData):
        payload.read(whole + b"\0")


@pytest.mark.parametrize("head", [b"\2\1\2\0", b"\1\4\2\0", b"\1\1\1\0"])
def test_an_unknown_format_kind_or_protocol_is_refused(head: bytes) -> None:
    with pytest.raises(CorruptData):
        payload.read(head + payload.one_command([b"get"], protocol=2, is_read=True)[4:])


@given(st.lists(st.binary(max_size=20)))
def test_replies_are_read_as_they_were_written(replies: list[bytes]) -> None:
    assert payload.replies_of(payload.framed(replies)) == replies


def test_other_answers_have_words_of_their_own() -> None:
    assert payload.replies_of(payload.ANOTHER_CAME_FIRST) is None
    with pytest.raises(InvalidRequest, match="would exceed"):
        payload.replies_of(payload.TOO_LARGE)
    for broken in (b"", b"\3", b"\1\0\0", b"\1\0\0\0\5x"):
        with pytest.raises(CorruptData):
            payload.replies_of(broken)
