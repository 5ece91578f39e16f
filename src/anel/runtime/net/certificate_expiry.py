"""When a node's certificate or one of its authorities expires, and when to warn of that."""

import ssl
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any, NamedTuple

from anel import manual
from anel.printable import duration_text

DAY_S = 86_400
WARNING_DAYS = 30
# Programs that issue short-lived certificates renew them before this last share of their life.
_WARNING_SHARE = 0.1
_CHAIN_MAX = 10  # Two authorities may have signed each other.
_EXPIRED = 10  # OpenSSL's X509_V_ERR_CERT_HAS_EXPIRED.

RENEW = (
    "renew the certificates: `anel init --renew` or `helm upgrade`, if that made them; see "
    f"{manual.CERTIFICATES}"
)

type Certificate = dict[str, Any]  # As the module `ssl` decodes it.


class Validity(NamedTuple):
    """The period in which a certificate is valid, in seconds since the Unix epoch."""

    starts_at: float
    ends_at: float
    is_authority: bool

    def is_due(self, now_s: float) -> bool:
        """Return whether it should have been renewed by now."""
        lifetime_s = self.ends_at - self.starts_at
        return self.ends_at - now_s < min(WARNING_DAYS * DAY_S, lifetime_s * _WARNING_SHARE)

    def has_ended(self, now_s: float) -> bool:
        return now_s > self.ends_at

    def text(self, node: str, now_s: float) -> str:
        """Say when it expires; `node` is what to call the node that depends on it."""
        owner = "the ring's authority" if self.is_authority else node
        if self.has_ended(now_s):
            end = datetime.fromtimestamp(self.ends_at, UTC)
            return f"the certificate of {owner} expired on {end:%Y-%m-%d at %H:%M} UTC"
        return f"the certificate of {owner} expires in {duration_text(self.ends_at - now_s)}"

    @property
    def remedy(self) -> str:
        if self.is_authority:
            return f"replace the authority, as {manual.CERTIFICATES} describes"
        return RENEW


def validities(own: Certificate, authorities: Iterable[Certificate]) -> list[Validity]:
    """Return the periods of a certificate's chain, from its root authority down to itself.

    An authority that is trusted but has not signed it, such as a former one, does not count.
    """
    # Of the certificates of one authority, the one that ends last counts.
    by_subject = {each["subject"]: each for each in sorted(authorities, key=_end_of)}
    chain = [own]
    while len(chain) < _CHAIN_MAX:
        issuer = chain[0]["issuer"]
        if issuer == chain[0]["subject"] or issuer not in by_subject:
            break
        chain.insert(0, by_subject[issuer])
    return [Validity(_start_of(each), _end_of(each), each is not own) for each in chain]


def _start_of(certificate: Certificate) -> float:
    return ssl.cert_time_to_seconds(certificate["notBefore"])


def _end_of(certificate: Certificate) -> float:
    return ssl.cert_time_to_seconds(certificate["notAfter"])


def is_expiry(error: Exception) -> bool:
    """Return whether a handshake failed because a certificate of the peer's chain has expired."""
    return isinstance(error, ssl.SSLCertVerificationError) and error.verify_code == _EXPIRED
