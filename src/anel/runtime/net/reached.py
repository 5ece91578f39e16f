"""Works out a node's advertised addresses, which may differ from the bound ones."""

import asyncio
import re
import socket
from collections.abc import Mapping
from ipaddress import ip_address

from anel.config import ANYWHERE, NodeConfig, is_loopback, parse_address
from anel.env import Address, address_text
from anel.errors import ConfigurationError
from anel.registry import INTERNODE

TELLING_DOORS = ("resp", "cql", "kafka")  # They tell their clients where to connect next.
# These doors advertise host names: their clients verify the certificate against the advertised
# host, and may resolve names that the node cannot. The other protocols carry IP addresses.
_TOLD_BY_NAME = ("kafka", "resp")
_HOST = re.compile(r"[\w.:%-]{1,253}", re.ASCII)  # A host name, or an IPv4 or IPv6 address.


async def reached(
    loop: asyncio.AbstractEventLoop, config: NodeConfig, listened: Mapping[str, Address]
) -> dict[str, Address]:
    """Return the advertised address of each port.

    Raises:
        ConfigurationError: A name in `advertise` is invalid, or cannot be looked up.
    """
    found: dict[str, Address] = {}
    for name in (INTERNODE, *listened):  # Internode first: the others may use its host.
        text = config.advertise.get(name)
        host, port = parse_address(text) if text else listened[name]
        if host in ANYWHERE:
            host = found[INTERNODE][0]
        elif text:
            host = await resolved(loop, f"advertise.{name}", name, host)
        found[name] = (host, port or listened[name][1])
    return found


def sent_to_loopback(config: NodeConfig, advertised: Mapping[str, Address]) -> list[str]:
    """Return a warning for each port that other hosts reach, but that sends them to loopback."""
    return [
        f"listen.{door} is {config.listen[door]}, but its clients are sent to "
        f"{address_text(advertised[door])}, which fails on any other host: set advertise.{door} "
        "to the address that they use"
        for door in TELLING_DOORS
        if (listened := config.address(door))
        and listened[0] in ANYWHERE
        and door not in config.advertise
        and is_loopback(advertised[door][0])
    ]


async def resolved(loop: asyncio.AbstractEventLoop, setting: str, door: str, host: str) -> str:
    """Return an advertised host in the form that a door's protocol carries."""
    if door not in _TOLD_BY_NAME:
        return await _ip_of(loop, setting, host)
    if not _HOST.fullmatch(host):
        raise ConfigurationError(
            f"{setting}: {host!r} is neither a host name nor an IP address"
        )
    return host


async def _ip_of(loop: asyncio.AbstractEventLoop, setting: str, host: str) -> str:
    try:
        return str(ip_address(host))
    except ValueError:
        pass
    try:
        return str((await loop.getaddrinfo(host, 0, type=socket.SOCK_STREAM))[0][4][0])
    except (OSError, UnicodeError) as error:  # UnicodeError: the name is malformed.
        raise ConfigurationError(f"{setting}: {host} cannot be looked up: {error}") from error
