"""READ_INDEX says all that a replica has to know."""

from anel.internode.messages import PageRequest, pack_read_index, request_of, unpack_read_index


def test_what_is_packed_is_unpacked() -> None:
    page = PageRequest(7, False, 50, 1_000, b"start", b"end")
    message = pack_read_index(9, b"8 bytes!", (b"value\0\0", b"end"), page)
    assert request_of(message) == 9
    assert unpack_read_index(message) == (b"8 bytes!", (b"value\0\0", b"end"), page)
