"""Under test: anel.runtime.net.reached: what others are told of a node's ports."""

import asyncio

import pytest

from anel.config import NodeConfig
from anel.env import Address
from anel.errors import ConfigurationError
from anel.runtime.net.reached import reached

PORTS = {"internode": ("0.0.0.0", 7000), "resp": ("::", 6379), "cql": ("127.0.0.3", 9042)}
PORTS |= {"kafka": ("127.0.0.3", 9092)}


def told(**advertise: str) -> dict[str, Address]:
    async def scenario() -> dict[str, Address]:
        loop = asyncio.get_running_loop()
        return await reached(loop, NodeConfig(advertise=advertise), PORTS)

    return asyncio.run(scenario())


def test_ports_that_listen_anywhere_are_reached_where_the_node_is() -> None:
    assert told(internode="127.0.0.2:17000") == {
        "internode": ("127.0.0.2", 17000),
        "resp": ("127.0.0.2", 6379),
        "cql": ("127.0.0.3", 9042),
        "kafka": ("127.0.0.3", 9092),
    }


def test_each_published_port_is_told_with_an_ip_address() -> None:
    found = told(internode="[::1]:7000", cql="localhost:19042", resp="127.0.0.4:0")
    assert found["cql"] in {("127.0.0.1", 19042), ("::1", 19042)}
    assert found["internode"] == ("::1", 7000)
    assert found["resp"] == ("127.0.0.4", 6379)


def test_a_name_that_cannot_be_looked_up_is_refused() -> None:
    with pytest.raises(ConfigurationError, match=r"advertise\.cql: x+ cannot be looked up"):
        told(internode="127.0.0.2:7000", cql=f"{'x' * 64}:9042")


def test_kafkas_and_rediss_clients_are_told_a_name_as_it_is_written() -> None:
    found = told(internode="127.0.0.2:7000", resp="localhost:1", kafka="broker.invalid:2")
    assert (found["resp"], found["kafka"]) == (("localhost", 1), ("broker.invalid", 2))
    with pytest.raises(ConfigurationError, match=r"advertise\.kafka: .* neither a host name"):
        told(internode="127.0.0.2:7000", kafka="my broker:2")
