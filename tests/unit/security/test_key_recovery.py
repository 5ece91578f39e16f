"""The second copy of a secret, which a standalone node's password decrypts."""

from anel.security.encryption import EncryptionKeys, salt_of
from anel.security.key_recovery import KeyRecovery, renewed
from anel.security.role import Role

# b"secret" as a backup holds it, with the password "first". It must stay readable.
STORED = bytes.fromhex("bbdbb47b") + (
    b"gAAAAABrPV6YXydn40t438Xy-2a9yEEQtHBKVi5XPpfE9gKSfFx2tUKLeHl47eQS7Gh0V6qNhwkeJdO1"
    b"REBXWtdJKvOcbfx2iw==$2d380ca584aa35205494d2caf52cc6bf$gAAAAABrPV6YrvH7x9NhG6e_os"
    b"vzb-Qe0vAryzIAtOgdxVlX70UD4qXwCVipS6VNqM2vCbuBx1o3twkICPqS5d7DYmgEpOtHjA=="
)
ROLE = Role("app", secrets={"AWS4/KEY": STORED})


def started(*passwords, roles=()):
    """Return the keys and the recovery of a node that has made a key of its own."""
    keys = EncryptionKeys([bytes(32)])
    recovery = KeyRecovery(keys, passwords)
    keys.password_key = recovery.password_key(roles, b"new salt")
    return keys, recovery


def test_any_of_the_credentials_recovers_a_stored_secret_and_no_other_does():
    keys, recovery = started("second", "first")
    assert keys.decrypt(STORED) is None
    assert keys.decrypt(recovery.renewals([ROLE])[STORED]) == b"secret"
    assert KeyRecovery(keys, ["second"]).renewals([ROLE]) == {}


def test_the_salt_and_the_ciphertexts_change_only_with_the_password():
    keys, recovery = started("first", roles=[ROLE])
    role = renewed(ROLE, recovery.renewals([ROLE]))
    assert keys.password_key.salt == salt_of(STORED)
    assert recovery.renewals([role]) == {}

    keys, recovery = started("second", roles=[role])
    role = renewed(role, recovery.renewals([role]))
    assert salt_of(role.secrets["AWS4/KEY"]) == b"new salt".hex().encode()
    assert KeyRecovery(EncryptionKeys([b"x" * 32]), ["first"]).renewals([role]) == {}
