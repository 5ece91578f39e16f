"""Builds a client's TLS context: the authority that it trusts, and its own certificate."""

from typing import TYPE_CHECKING, TypeAlias

from anel.errors import ConfigurationError

if TYPE_CHECKING:  # Imported only when it is used.
    from ssl import SSLContext

Tls: TypeAlias = "str | SSLContext | None"
"""A client's TLS setting: a CA certificate's path, an `SSLContext`, or None for no TLS."""


def context_of(tls: Tls, certificate: str = "", key: str = "") -> "SSLContext | None":
    """Return the context that a client connects with.

    Raises:
        ConfigurationError: A file cannot be read, or is invalid.
    """
    if not isinstance(tls, str):
        return tls
    from ssl import VERIFY_X509_STRICT, create_default_context

    try:
        context = create_default_context(cafile=tls)
        # From 3.13 on, Python would refuse authorities that the nodes themselves accept.
        context.verify_flags &= ~VERIFY_X509_STRICT
        if certificate:
            context.load_cert_chain(certificate, key or None)
    except OSError as error:
        files = ", ".join(file for file in (tls, certificate, key) if file)
        raise ConfigurationError(f"{files}: {error.strerror or error}") from error
    return context
