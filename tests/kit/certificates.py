"""Gives the certificates of `anel certs` other dates, so that no test has to change a clock."""

from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from anel.cli.admin.certs import write_file

HOUR_S, DAY_S = 3_600, 86_400


def redate(file, certs, *, left_s, lifetime_s=730 * DAY_S):
    """Sign a certificate again with the authority in the folder `certs`, to end in `left_s`."""
    old = x509.load_pem_x509_certificate(file.read_bytes())
    end = datetime.now(UTC) + timedelta(seconds=left_s)
    start = end - timedelta(seconds=lifetime_s)
    builder = x509.CertificateBuilder(
        old.issuer,
        old.subject,
        old.public_key(),
        old.serial_number,
        start,
        end,
        list(old.extensions),
    )
    key = serialization.load_pem_private_key((certs / "ca.key").read_bytes(), None)
    new = builder.sign(key, old.signature_hash_algorithm)
    write_file(file, new.public_bytes(serialization.Encoding.PEM), 0o644)
