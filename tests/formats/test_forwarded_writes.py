"""The bytes of a forwarded write, with a deadline and without one."""

import pytest

from anel.programs.program import Language, Program
from anel.raft.messages import NO_DEADLINE, ClientRequest, pack_request, unpack_request
from anel.raft.retries import Deadlines

REQUEST = ClientRequest((1, 2), 3, True, Program(Language.RESP, b"p", (b"s",), b"x", True))
ID = "0000000000000001 0000000000000002"


@pytest.mark.parametrize(
    ("deadline", "sent"),
    [
        (NO_DEADLINE, f"78 {ID} 03 01 13 00000001 0001 70 00000001 73 78"),
        (9, f"78 {ID} 03 01 93 00000001 0001 70 00000001 73 0000000000000009 78"),
    ],
)
def test_a_request_keeps_its_bytes(deadline, sent):
    request = REQUEST._replace(deadline=deadline)
    assert pack_request(request) == bytes.fromhex(sent)
    assert unpack_request(bytes.fromhex(sent)) == request


def test_a_request_that_is_sent_again_keeps_its_bytes():
    request = REQUEST._replace(deadline=9, checked_at=7)
    sent = f"78 {ID} 03 01 d3 00000001 0001 70 00000001 73 {9:016x} {7:016x} 78"
    assert pack_request(request) == bytes.fromhex(sent)
    assert unpack_request(bytes.fromhex(sent)) == request


def test_an_extension_keeps_its_bytes():
    deadlines, request = Deadlines(), REQUEST._replace(deadline=5)
    deadlines.on_extend(bytes(16), bytes.fromhex(f"6b {ID} 0000000000000009"))
    assert not deadlines.is_late(request, 9)
    assert deadlines.is_late(request, 10)
