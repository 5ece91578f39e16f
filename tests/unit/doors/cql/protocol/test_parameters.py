"""What comes with a statement: every combination is read back, every cut is refused."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import UNSET, Value
from anel.doors.cql.protocol import wire
from anel.doors.cql.protocol.parameters import level_of, read_values
from anel.doors.cql.protocol.wire import I32, I64, U16, U32
from anel.doors.cql.request import Request
from anel.errors import InvalidRequest, RemoteProtocolError

VALUES = st.lists(st.one_of(st.none(), st.just(UNSET), st.binary(max_size=20)), max_size=5)


def parameters() -> Request:
    """Return a request of a node whose clock is right, so that a driver's timestamp stands."""
    request, backend = Request.__new__(Request), SimpleNamespace(timestamps_lead=lambda: False)
    request.session = SimpleNamespace(door=SimpleNamespace(backend=backend))
    return request


def written_value(value: Value) -> bytes:
    if value is None:
        return I32.pack(-1)
    return I32.pack(-2) if value is UNSET else wire.long_bytes(value)


def optional(sizes: st.SearchStrategy[int]) -> st.SearchStrategy[int | None]:
    return st.one_of(st.none(), sizes)


@st.composite
def written(draw: st.DrawFn) -> tuple[int, bytes, dict[str, object]]:
    """Give a version, parameters as on the wire, and what they mean."""
    version = draw(st.sampled_from([3, 4, 5]))
    level = draw(st.sampled_from(ConsistencyLevel))
    flags, tail = 0, b""
    values = draw(VALUES)
    if values:
        flags |= 0x01
        tail += U16.pack(len(values)) + b"".join(map(written_value, values))
    skip = draw(st.booleans())
    flags |= 0x02 * skip
    page_size = draw(optional(st.integers(-5, 1 << 30).filter(bool)))
    if page_size is not None:
        flags, tail = flags | 0x04, tail + I32.pack(page_size)
    state = draw(st.one_of(st.none(), st.binary(max_size=30)))
    if state is not None:
        flags, tail = flags | 0x08, tail + wire.long_bytes(state)
    timestamp = draw(optional(st.integers(-(1 << 63) + 1, (1 << 63) - 1)))
    if timestamp is not None:
        flags, tail = flags | 0x20, tail + I64.pack(timestamp)
    now_s = draw(optional(st.integers(0, 1 << 30))) if version == 5 else None
    if now_s is not None:
        flags, tail = flags | 0x100, tail + I32.pack(now_s)
    head = U16.pack(level) + (U32.pack(flags) if version == 5 else bytes((flags,)))
    meant = {
        "values": [None if version == 3 and one is UNSET else one for one in values],
        "consistency": level,
        "skip_metadata": skip,
        "page_size": max(0, page_size or 0),
        "paging_state": state,
        "timestamp": timestamp,
        "now_s": now_s,
    }
    return version, head + tail, meant


@given(sent=written(), before=st.binary(max_size=5))
def test_what_was_sent_is_read(
    sent: tuple[int, bytes, dict[str, object]], before: bytes
) -> None:
    version, body, meant = sent
    read = parameters()
    assert read.read(before + body, len(before), version) == len(before) + len(body)
    found = {name: getattr(read, name) for name in meant}
    assert {**found, "values": list(read.values)} == meant


@given(sent=written())
def test_every_cut_is_refused(sent: tuple[int, bytes, dict[str, object]]) -> None:
    version, body, _ = sent
    for size in range(len(body)):
        with pytest.raises(RemoteProtocolError, match="ends too early"):
            parameters().read(body[:size], 0, version)


@given(sent=written(), statement=st.binary(min_size=14, max_size=18), known=st.binary())
def test_an_execute_is_read_in_one_go(
    sent: tuple[int, bytes, dict[str, object]], statement: bytes, known: bytes
) -> None:
    version, body, meant = sent
    known = known[:18].ljust(16, b"k")
    head = wire.short_bytes(statement) + (wire.short_bytes(known) if version == 5 else b"")
    read = parameters()
    assert read.read_execute(head + body, version) == statement
    found = {name: getattr(read, name) for name in meant}
    assert {**found, "values": list(read.values)} == meant
    assert version < 5 or read.result_id == known
    for size in range(len(head + body)):
        with pytest.raises(RemoteProtocolError, match="ends too early"):
            parameters().read_execute((head + body)[:size], version)


@pytest.mark.parametrize("number", [11, 99, 0xFFFF])
def test_an_unknown_level_is_refused(number: int) -> None:
    with pytest.raises(RemoteProtocolError, match=f"Unknown code {number} for a consistency"):
        level_of(number)


def test_a_serial_level_is_one() -> None:
    body = U16.pack(1) + b"\x10" + U16.pack(1)
    with pytest.raises(InvalidRequest, match="Must be one of SERIAL or LOCAL_SERIAL"):
        parameters().read(body, 0, 4)


def test_the_least_timestamp_is_none() -> None:
    body = U16.pack(1) + b"\x20" + I64.pack(-(1 << 63))
    with pytest.raises(InvalidRequest, match="Out of bound timestamp"):
        parameters().read(body, 0, 4)


def test_a_size_below_unset_is_refused() -> None:
    with pytest.raises(RemoteProtocolError, match="Invalid ByteBuf length -3"):
        read_values(I32.pack(-3), 0, 1, 4)


def test_any_size_below_zero_is_null_in_version_3() -> None:
    assert read_values(I32.pack(-3) + I32.pack(-2), 0, 2, 3) == ([None, None], 8)


def test_a_page_of_no_rows_is_refused() -> None:
    with pytest.raises(RemoteProtocolError, match="The page size cannot be 0"):
        parameters().read(U16.pack(1) + b"\x04" + I32.pack(0), 0, 4)
