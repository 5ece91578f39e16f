"""Refuses a peer that shows no certificate, unless it runs as this node's user or as root.

Links without TLS exist only on loopback, which every user of the machine can reach. A node gets all
data without a login. So where passwords are required, a peer must be able to read the node's folder
anyway. A proxy on the machine counts as the peer.
"""

import asyncio

from anel.config import NodeConfig
from anel.errors import ConfigurationError, PeerRefused
from anel.system import IS_LINUX
from anel.system.owners import is_own_user_or_root, may_be_unmapped, may_own_user_be_unmapped
from anel.system.sockets import user_of_peer

_LOOKUPS_MAX = 3  # The kernel's list may skip a connection while others come and go.
_ACCEPT_PAUSE_S = 0.02
_REMEDY = "where passwords are required, such a peer needs TLS between nodes; see `anel certs`"


def check_peers_can_be_known(config: NodeConfig) -> None:
    """Raise `ConfigurationError` if this system would make the node refuse all its peers."""
    has_peers = bool(config.seeds) or len(config.initial_ring) > 1
    is_plain = config.tls.between_nodes == "off"
    if not (config.passwords == "required" and has_peers and is_plain):
        return
    if not IS_LINUX:
        raise ConfigurationError(
            'passwords is "required", but only Linux tells which user runs a peer, so any user of '
            "this machine could join the ring: use one node, or TLS between nodes (`anel certs`)"
        )
    if may_own_user_be_unmapped():
        raise ConfigurationError(
            'passwords is "required", but this user namespace shows all unmapped users as the '
            "node's own, so they could join the ring: run the node as another user, or use TLS "
            "between nodes (`anel certs`)"
        )


def check_peer_user(transport: asyncio.BaseTransport) -> None:
    """Raise `PeerRefused` for another user's process.

    Call it once the peer has sent something, since a connection has no user until it is accepted.
    """
    if transport.get_extra_info("ssl_object") is not None:
        return
    user = _user_at(transport)
    if user is None or may_be_unmapped(user):
        raise PeerRefused(f"unknown user: the system does not say who runs the peer; {_REMEDY}")
    if not is_own_user_or_root(user):
        raise PeerRefused(f"another user: the two nodes run as different users; {_REMEDY}")


async def check_listening_user(transport: asyncio.BaseTransport) -> None:
    """Like `check_peer_user`, for a peer that will close the connection as soon as it has answered.

    This waits until the peer has accepted the connection, so the caller must bound the time.
    """
    if IS_LINUX and transport.get_extra_info("ssl_object") is None:
        while not transport.is_closing() and _user_at(transport) is None:
            await asyncio.sleep(_ACCEPT_PAUSE_S)
    if transport.is_closing():
        raise ConnectionError("it closed the connection")
    check_peer_user(transport)


def _user_at(transport: asyncio.BaseTransport) -> int | None:
    for _ in range(_LOOKUPS_MAX):
        try:
            user = user_of_peer(transport.get_extra_info("socket"))
        except OSError:  # The peer has left, or the list cannot be read.
            return None
        if user is not None:
            return user
    return None
