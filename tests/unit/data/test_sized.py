"""Bytes behind their size: two bytes for a short value, and six for a long one."""

import pytest

from anel.data.sized import read_sized, sized


@pytest.mark.parametrize(
    ("size", "head"),
    [
        (0, b"\0\0"),
        (65_534, b"\xff\xfe"),
        (65_535, b"\xff\xff\x00\x00\xff\xff"),
        (70_000, b"\xff\xff\x00\x01\x11\x70"),
    ],
)
def test_bytes_are_read_back_whatever_their_size(size: int, head: bytes) -> None:
    written = sized(b"k" * size)
    assert written == head + b"k" * size
    assert read_sized(b"before" + written + b"after", 6) == (b"k" * size, 6 + len(written))
