"""Under test: anel.system.forks: a child gives up some sockets, and leaves the others as they are."""

import os
import socket
import stat

import pytest

from anel.system import IS_WINDOWS
from anel.system.forks import drop_sockets


@pytest.mark.only_if(not IS_WINDOWS, reason="Windows does not fork")
def test_only_the_sockets_at_an_address_are_dropped_and_their_numbers_stay_taken():
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0] as accepted,
    ):
        socket.setdefaulttimeout(60)
        try:
            drop_sockets({listener.getsockname()})
            assert socket.getdefaulttimeout() == 60
        finally:
            socket.setdefaulttimeout(None)
        for each in (listener, accepted):
            assert stat.S_ISCHR(os.fstat(each.fileno()).st_mode)
        assert os.get_blocking(client.fileno())
        assert client.recv(1) == b""
