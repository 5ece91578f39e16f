"""READ_PAGE and its answer, for short keys and for long ones."""

import pytest

from anel.internode.messages import (
    READ_PAGE_REPLY,
    PageRequest,
    Status,
    pack_read_page,
    pack_read_page_reply,
    unpack_read_page,
    unpack_read_page_reply,
)


@pytest.mark.parametrize("size", [0, 30, 65_535, 65_536, 200_000])
@pytest.mark.parametrize("backward", [False, True])
def test_a_request_is_read_back(size: int, backward: bool) -> None:
    page = PageRequest(7, backward, 500, 1 << 20, b"s" * size, b"end")
    assert unpack_read_page(pack_read_page(3, page)) == page
    joined = page._replace(ranges=((b"key", b""), (b"s" * size, b"t")), reports_stamps=backward)
    assert unpack_read_page(pack_read_page(3, joined)) == joined


@pytest.mark.parametrize("size", [30, 65_535, 65_536])
def test_an_answer_is_read_back(size: int) -> None:
    records = [(b"a", b"1"), (b"k" * size, b"2"), (b"z", b"")]
    packed = pack_read_page_reply(3, Status.OK, more=True, records=records)
    assert unpack_read_page_reply(packed) == (Status.OK, True, records)
    told = READ_PAGE_REPLY.unpack_from(packed)[2]
    assert told == (Status.OK if size < 65_536 else Status.OK_LONG)  # Which others drop.
