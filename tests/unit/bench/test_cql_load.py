"""Under test: bench.cql_load, whose every byte to the servers is a request they must take."""

import itertools
import struct

from bench.cql_load import HEADER, requests, whole
from bench.load import Workload

PREPARED = b"\0\3abc"


def values(request: bytes) -> list[bytes]:
    """Read the values that an EXECUTE binds."""
    at = HEADER.size + len(PREPARED)
    level, flags, count = struct.unpack_from(">HBH", request, at)
    assert (level, flags) == (1, 0x23)  # Values, no metadata, and a timestamp.
    at += 5
    found = []
    for _ in range(count):
        (size,) = struct.unpack_from(">i", request, at)
        found.append(request[at + 4 : at + 4 + size])
        at += 4 + size
    assert at + 8 == len(request)
    return found


def test_fill_inserts_every_key_once_in_order() -> None:
    work = Workload([], "FILL", keys=3, value_bytes=4, protocol="cql")
    sent = list(requests(work, PREPARED))
    assert [values(each) for each in sent] == [
        [b"key:%010d" % key, work.value] for key in range(3)
    ]


def test_a_select_asks_for_a_key_that_was_filled() -> None:
    work = Workload([], "GET", keys=7, protocol="cql")
    for sent in itertools.islice(requests(work, PREPARED), 100):
        (key,) = values(sent)
        assert int(key.removeprefix(b"key:")) < 7
        assert HEADER.unpack_from(sent)[4] == len(sent) - HEADER.size


def test_answers_are_cut_where_they_end() -> None:
    one = HEADER.pack(0x84, 0, 1, 8, 4) + b"\0\0\0\1"
    assert whole(one + one + one[:-1]) == [one, one]
    assert whole(one[:5]) == []
