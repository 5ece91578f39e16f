"""What is not here is refused with its reason, or unknown in Redis's words."""

import pytest

from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.declarations.later import LATER
from tests.unit.doors.resp.fake_node import FakeConnection

NAMES = [name for names in LATER.values() for name in names.split()]


@pytest.mark.parametrize("name", NAMES)
def test_every_name_is_refused_once_and_not_served(client: FakeConnection, name: str) -> None:
    assert name not in BY_NAME
    assert NAMES.count(name) == 1
    answer = client.send(name.encode())
    assert answer.startswith(b"-ERR Q6: " + name.upper().encode())
    assert b"docs/reference/resp.md" in answer


def test_any_bytes_may_name_no_command(client: FakeConnection) -> None:
    answer = client.send([b"\xff\r\n" * 100, b"a\r\nb", b"c" * 500, b"d"])
    assert answer.startswith(b"-ERR unknown command '\xff  ")
    assert answer.count(b"\r\n") == 1
    assert len(answer) < 400
