"""The TLS context of commands, which recognises a node at an address that its certificate lacks.

A certificate cannot list the address of a pod, a forwarded port or a tunnel. So a command also
accepts the name that only nodes' certificates have, as the nodes do among themselves.
A standalone node may have neither that name nor an authority, so it shows its certificate in its
folder.

Source: docs/design/deployment.md#nodes-behind-a-service.
"""

import socket
import ssl
from functools import cache
from ipaddress import ip_address
from typing import Any

from anel.runtime.net.certificate_expiry import is_expiry
from anel.runtime.net.certificates import NODE_NAME

_MISMATCHES = (62, 64)  # OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH and IP_ADDRESS_MISMATCH.


class NodeContext(ssl.SSLContext):
    """Accepts a certificate that names either the dialled host or a node.

    Attributes:
        verifier: The context that makes the connections, and verifies one name for each.
    """

    verifier: ssl.SSLContext

    def wrap_socket(  # type: ignore[override]
        self, sock: socket.socket, *, server_hostname: str, **options: Any
    ) -> ssl.SSLSocket:
        """Shake hands under the likelier name; if that is not listed, reconnect with the other."""
        likelier, other = _names(server_hostname)
        peer, timeout_s = sock.getpeername()[:2], sock.gettimeout()
        try:
            return self.verifier.wrap_socket(sock, server_hostname=likelier, **options)
        except ssl.SSLCertVerificationError as error:
            if error.verify_code not in _MISMATCHES:
                raise
        return self.verifier.wrap_socket(
            _dial(peer, timeout_s), server_hostname=other, **options
        )


class PinFirstContext(ssl.SSLContext):
    """Accepts a pinned certificate, and else whatever an authority vouches for.

    The certificate may be renewed while a command runs, and other nodes have their own.
    """

    pinned: ssl.SSLContext
    otherwise: ssl.SSLContext

    def wrap_socket(  # type: ignore[override]
        self, sock: socket.socket, **options: Any
    ) -> ssl.SSLSocket:
        peer, timeout_s = sock.getpeername()[:2], sock.gettimeout()
        try:
            return self.pinned.wrap_socket(sock, **options)
        except ssl.SSLCertVerificationError as error:
            if is_expiry(error):
                raise
        return self.otherwise.wrap_socket(_dial(peer, timeout_s), **options)


def accepting_either(pinned: ssl.SSLContext, otherwise: ssl.SSLContext) -> PinFirstContext:
    context = PinFirstContext(ssl.PROTOCOL_TLS_CLIENT)
    context.pinned, context.otherwise = pinned, otherwise
    return context


def accepting_nodes(verifier: ssl.SSLContext) -> NodeContext:
    """Return a context that also accepts any node of the authority that `verifier` trusts."""
    context = NodeContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verifier = verifier
    return context


@cache
def accepting_only(pin: str, certificate: str | None, key: str | None) -> ssl.SSLContext:
    """Return a context that accepts the certificate `pin` under any name, and shows the other."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(cadata=pin)
    if certificate:
        context.load_cert_chain(certificate, key or None)
    return context


def _dial(peer: tuple[str, int], timeout_s: float | None) -> socket.socket:
    sock = socket.create_connection(peer, timeout_s)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def _names(host: str) -> tuple[str, str]:
    """Return the two acceptable names. A host name goes first, since a proxy may route by it."""
    try:
        ip_address(host)
    except ValueError:
        return (NODE_NAME, host) if host == "localhost" else (host, NODE_NAME)
    return NODE_NAME, host
