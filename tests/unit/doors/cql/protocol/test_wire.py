"""Primitive values of the protocol: what is written is read, and ends are watched."""

import pytest

from anel.doors.cql.protocol import wire
from anel.doors.cql.protocol.wire import Reader
from anel.errors import RemoteProtocolError


def test_what_is_written_is_read() -> None:
    body = (
        wire.string("José")
        + wire.string_list(["a", "b"])
        + wire.short_bytes(b"id")
        + wire.U16.pack(1)
        + wire.string("key")
        + wire.string("value")
    )
    reader = Reader(body)
    assert reader.string() == "José"
    assert reader.string_list() == ["a", "b"]
    assert reader.take(reader.short()) == b"id"
    assert reader.string_map() == {"key": "value"}
    assert reader.at == len(body)


def test_a_string_too_long_for_its_size_is_cut_at_a_character() -> None:
    written = wire.string("é" * 40_000)
    assert len(written) == 2 + 65_534
    assert Reader(written).string() == "é" * 32_767


@pytest.mark.parametrize(
    ("host", "written"),
    [("127.0.0.1", "047f000001"), ("::1", "10" + "00" * 15 + "01")],
)
def test_addresses_of_both_families(host: str, written: str) -> None:
    assert wire.inet((host, 9042)).hex() == written + "00002352"


@pytest.mark.parametrize("body", [b"", b"\0", b"\0\5abc", b"\0\1\xff"])
def test_a_string_that_is_none_is_refused(body: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        Reader(body).string()


def test_a_negative_size_is_refused() -> None:
    with pytest.raises(RemoteProtocolError):
        Reader(b"\xff\xff\xff\xff").long_string()
