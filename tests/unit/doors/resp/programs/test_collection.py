"""What all collections share: types, expiry, and elements apart from the head."""

import pytest

from anel.doors.resp.layout import suffix_of
from anel.doors.resp.programs.evaluator import evaluate
from anel.doors.resp.programs.payload import one_command
from anel.errors import NotSupported
from anel.programs.program import Moment
from tests.unit.doors.resp.fake_node import FakeConnection


def test_a_program_that_has_only_heads_is_refused_elements() -> None:
    asked = one_command([b"rpush", b"k", b"v"], protocol=2, is_read=False)
    with pytest.raises(NotSupported, match="heads alone"):
        evaluate(asked, {suffix_of(b"k"): b""}, Moment(1, 1, 0))


def test_a_change_keeps_the_expiry_and_an_expired_key_begins_anew() -> None:
    connection = FakeConnection()
    connection.send(b"RPUSH k a", b"PEXPIRE k 1000", b"RPUSH k b")
    assert connection.send(b"PTTL k") == b":1000\r\n"
    connection.node.pass_ms(1001)
    assert connection.send(b"EXISTS k", b"RPUSH k c", b"LLEN k", b"PTTL k") == (
        b":0\r\n:1\r\n:1\r\n:-1\r\n"
    )
