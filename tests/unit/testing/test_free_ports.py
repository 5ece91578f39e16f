"""A port that a whole run of pytest uses stays free, also where no socket can hold it."""

from contextlib import closing

from anel.testing import free_ports
from anel.testing.free_ports import HOST, FreePorts, is_ring_address

FIRST_EPHEMERAL_PORT = 32_768  # On Linux; macOS and Windows begin at 49,152.


def test_a_lasting_port_that_cannot_be_held_is_not_ephemeral(monkeypatch):
    monkeypatch.setattr(free_ports, "CAN_HOLD_PORTS", False)
    with closing(FreePorts()) as ports:
        port = ports.take_lasting()
        ports.ready()
        assert port < FIRST_EPHEMERAL_PORT
        assert is_ring_address(HOST, port)
