"""FLUSHALL and FLUSHDB."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.resp.server.flush import COMMANDS
from anel.errors import Unavailable
from tests.unit.doors.resp.fake_node import FakeConnection


@pytest.mark.parametrize("name", [command.name.encode() for command in COMMANDS])
def test_flushing_empties_the_table_or_says_why_not(
    client: FakeConnection, name: bytes
) -> None:
    assert client.send(b"SET a 1", name, b"DBSIZE") == b"+OK\r\n+OK\r\n:0\r\n"
    assert client.send(name + b" SYNC", name + b" LATER") == b"+OK\r\n-ERR syntax error\r\n"
    client.node.failure = Unavailable(ConsistencyLevel.ALL, 3, 2)
    assert client.send(name).startswith(b"-NOREPLICAS X2: ")
