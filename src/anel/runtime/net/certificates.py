"""Loads a node's TLS certificate, checks it with a test handshake, and reloads it on change.

Nodes recognize each other by a name that only node certificates contain. A client certificate
from the same authority is therefore accepted on the client ports, but never on the internode
port.
"""

import asyncio
import logging
import os
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from anel.config import Tls, load
from anel.errors import ConfigurationError
from anel.runtime.net.certificate_expiry import (
    DAY_S,
    RENEW,
    WARNING_DAYS,
    Validity,
    is_expiry,
    validities,
)
from anel.runtime.net.tls_link import reason_of
from anel.warning_limiter import WarningLimiter

NODE_NAME = "node.anel.internal"  # .internal is reserved for private use: nobody can own it.
LOOK_S = 5.0
_ROUNDS = 4  # Rounds of a handshake, with one to spare.
_HOW_TO_CERTIFY = (
    "check that tls.ca is the authority that has signed it, or let that authority make another "
    "with `anel certs node NAME ADDRESS`"
)

_log = logging.getLogger("anel.tls")


@dataclass(frozen=True, slots=True)
class Credentials:
    """The TLS contexts built from one version of the certificate, key and CA files.

    Attributes:
        for_clients: The server context of the client ports.
        for_nodes: The server context of the internode port, which requires a certificate.
        to_nodes: The client context for dialling other nodes.
        chain: When the certificate and its authorities are valid.
        names: The certificate's host names.
        own_pem: The certificate itself, without its chain.
    """

    for_clients: ssl.SSLContext
    for_nodes: ssl.SSLContext | None
    to_nodes: ssl.SSLContext | None
    chain: list[Validity]
    names: tuple[str, ...]
    own_pem: str

    @property
    def ends_at(self) -> float:
        """When the first certificate of the chain expires, in seconds since the Unix epoch."""
        return min(each.ends_at for each in self.chain)

    def due(self, now_s: float) -> list[Validity]:
        """List the chain's certificates that need a renewal, in the order in which to renew them."""
        return [each for each in self.chain if each.is_due(now_s)]


def read_credentials(tls: Tls) -> Credentials:
    """Read the certificate, key and CA files, and check that they work together.

    Raises:
        ConfigurationError: A file cannot be read, or peers would reject the certificate.
    """
    for_clients = _context(tls, ssl.PROTOCOL_TLS_SERVER)
    for_clients.verify_mode = {
        "off": ssl.CERT_NONE,
        "optional": ssl.CERT_OPTIONAL,
        "required": ssl.CERT_REQUIRED,
    }[tls.client_certificates]
    # This check trusts the certificate itself, regardless of its issuer.
    judge = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    judge.check_hostname = False
    judge.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    judge.load_verify_locations(tls.certificate)
    own, own_pem = _try(tls, _context(tls, ssl.PROTOCOL_TLS_SERVER), judge)
    chain = validities(own, judge.get_ca_certs() + for_clients.get_ca_certs())
    names = tuple(name for kind, name in own.get("subjectAltName", ()) if kind == "DNS")
    if tls.between_nodes == "off":
        return Credentials(for_clients, None, None, chain, names, own_pem)
    for_nodes = _context(tls, ssl.PROTOCOL_TLS_SERVER)
    for_nodes.verify_mode = ssl.CERT_REQUIRED
    to_nodes = _context(tls, ssl.PROTOCOL_TLS_CLIENT)
    _try(tls, for_nodes, to_nodes)
    return Credentials(for_clients, for_nodes, to_nodes, chain, names, own_pem)


def is_node(certificate: dict[str, Any] | None) -> bool:
    """Return whether a valid certificate is a node's."""
    return ("DNS", NODE_NAME) in (certificate or {}).get("subjectAltName", ())


class Certificates:
    """Holds the node's current credentials, and reloads them when their files change.

    Args:
        settings: The configuration file that `tls` came from, which is watched too.

    Attributes:
        now: The credentials for new connections; open connections keep theirs.
        when_changed: Called after each reload.

    Raises:
        ConfigurationError: The certificate, key and CA files cannot be read or do not work
            together.
    """

    def __init__(
        self, tls: Tls, loop: asyncio.AbstractEventLoop, settings: Path | None = None
    ) -> None:
        self.tls = tls
        self.when_changed: list[Callable[[], None]] = []
        self._settings = settings
        self._seen = self._look()
        self.now = read_credentials(tls)
        self._loop = loop
        self._warnings = WarningLimiter(_log, loop.time)
        self._timer = loop.call_later(LOOK_S, self._watch)
        self._warn()

    @property
    def seconds_left(self) -> int:
        """Seconds until the certificate or an authority of it expires."""
        return int(self.now.ends_at - time.time())

    @property
    def days_left(self) -> int:
        return self.seconds_left // DAY_S

    @property
    def is_short_lived(self) -> bool:
        """Whether it expires soon, although no renewal is due yet."""
        return self.days_left < WARNING_DAYS and not self.is_due

    @property
    def is_due(self) -> bool:
        """Whether the certificate or an authority of it should have been renewed by now."""
        return bool(self.now.due(time.time()))

    def close(self) -> None:
        """Stop watching the files."""
        self._timer.cancel()

    def reload(self) -> None:
        """Reload the files and settings if they have changed and are valid."""
        seen = self._look()
        if seen == self._seen:
            return
        self._seen = seen
        try:
            tls = self.tls if self._settings is None else load(self._settings, os.environ).tls
            if _ports(tls) != _ports(self.tls):
                raise ConfigurationError("enabling or disabling TLS needs a restart")
            self.now = read_credentials(tls)
        except ConfigurationError as error:
            _log.error(
                "TLS reload failed, the previous certificate and settings stay in use: %s",
                error.text,
            )
            return
        self.tls = tls
        _log.info(
            "certificate reloaded days_left=%d internode=%s clients=%s",
            self.days_left,
            tls.internode,
            tls.clients,
        )
        for listener in self.when_changed:
            listener()

    def _watch(self) -> None:
        self._timer = self._loop.call_later(LOOK_S, self._watch)
        self.reload()
        self._warn()

    def _warn(self) -> None:
        now_s = time.time()
        for each in self.now.due(now_s):
            text = each.text("this node", now_s)
            self._warnings.say(f"{text}; {each.remedy}", about=each.remedy)

    def _look(self) -> list[tuple[int, ...]]:
        """Return each file's inode, times and size, or nothing if it is missing."""
        found: list[tuple[int, ...]] = []
        tls = self.tls
        for path in (self._settings, tls.certificate, tls.key, tls.ca):
            if not path:
                continue
            try:
                facts = os.stat(path)
                # Only the last one shows that an unreadable file has got another owner or mode.
                found.append(
                    (facts.st_ino, facts.st_mtime_ns, facts.st_size, facts.st_ctime_ns)
                )
            except OSError:
                found.append(())
        return found


def _ports(tls: Tls) -> tuple[bool, bool]:
    """Return whether the internode port and the client ports accept TLS."""
    return tls.between_nodes != "off", tls.for_clients != "off"


class Guard:
    """The TLS policy of a client port; implements `anel.runtime.net.tls_link.Guard`."""

    def __init__(self, certificates: Certificates, door: str) -> None:
        self._certificates = certificates
        self._door = door

    @property
    def context(self) -> ssl.SSLContext:
        return self._certificates.now.for_clients

    @property
    def takes_plain(self) -> bool:
        return self._certificates.tls.for_clients != "required"

    def refusal_of(self, certificate: dict[str, Any] | None) -> str:
        """Accept every valid certificate."""
        return ""

    def warn_of_refusal(self, address: str, reason: str) -> None:
        self._certificates._warnings.say(f"port={self._door} refused {address}: {reason}")


class NodeGuard(Guard):
    """The TLS policy of the internode port, which admits only nodes."""

    @property
    def context(self) -> ssl.SSLContext:
        context = self._certificates.now.for_nodes
        assert context is not None
        return context

    @property
    def takes_plain(self) -> bool:
        return self._certificates.tls.between_nodes != "required"

    @property
    def dial_context(self) -> ssl.SSLContext:
        """The client context for dialling other nodes."""
        context = self._certificates.now.to_nodes
        assert context is not None
        return context

    def refusal_of(self, certificate: dict[str, Any] | None) -> str:
        """Refuse client certificates."""
        return "" if is_node(certificate) else "its certificate is a client's, not a node's"


def _context(tls: Tls, protocol: int) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION  # Otherwise a write may wait for a read.
    for name, file in (("certificate", tls.certificate), ("key", tls.key)):
        try:
            open(file, "rb").close()
        except OSError as error:  # OpenSSL does not say which file it was.
            raise ConfigurationError(f"tls.{name} ({file}): {error.strerror}") from error
    try:
        context.load_cert_chain(tls.certificate, tls.key, password=_no_password)
    except (OSError, ValueError) as error:
        raise ConfigurationError(
            f"tls.certificate and tls.key ({tls.certificate}, {tls.key}) do not match or "
            f"cannot be read: {_told(error)}"
        ) from error
    if tls.ca:
        try:
            context.load_verify_locations(tls.ca)
        except OSError as error:
            raise ConfigurationError(f"tls.ca ({tls.ca}): {_told(error)}") from error
    return context


def _no_password() -> str:
    """Reject an encrypted key, for which OpenSSL would prompt on the terminal."""
    raise ValueError("the key is encrypted; a node needs one without a password")


def _told(error: Exception) -> str:
    return (
        (getattr(error, "strerror", None) or "") if type(error) is OSError else reason_of(error)
    )


def _try(
    tls: Tls, server: ssl.SSLContext, client: ssl.SSLContext
) -> tuple[dict[str, Any], str]:
    """Run a handshake in memory; return the server's certificate, decoded and in PEM."""
    name = NODE_NAME if client.check_hostname else None
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = (
        client.wrap_bio(down, up, server_hostname=name),
        server.wrap_bio(up, down, server_side=True),
    )
    try:
        for _ in range(_ROUNDS):
            for end in ends:
                _step(end.do_handshake)
    except ssl.SSLError as error:
        remedy = RENEW if is_expiry(error) else _HOW_TO_CERTIFY
        raise ConfigurationError(
            f"others would refuse the certificate {tls.certificate}: {reason_of(error)}; {remedy}"
        ) from error
    found, encoded = ends[0].getpeercert(), ends[0].getpeercert(binary_form=True)
    assert found, "the client verifies"
    assert encoded
    return found, ssl.DER_cert_to_PEM_cert(encoded)


def _step(shake: Callable[[], None]) -> None:
    try:
        shake()
    except ssl.SSLWantReadError:
        return
