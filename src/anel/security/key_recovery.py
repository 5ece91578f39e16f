"""Lets a standalone node's password recover the secrets of its access keys from a backup.

The node's own encryption key is in no backup. So each secret has a second copy, encrypted with a
key that follows from the password and a random salt (`anel.security.encryption`).

If the password encrypted the node's key instead, an old backup and a leaked old password would open
all later backups.

Source: docs/design/deployment.md#a-standalone-node.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cache

from msgspec.structs import replace

from anel.security.encryption import EncryptionKeys, PasswordKey, fingerprint_of, salt_of
from anel.security.role import Role


class KeyRecovery:
    """Encrypts secrets anew for one node. Its methods derive keys, so call them on a thread.

    Args:
        passwords: Any of them may open a second copy, and the first encrypts new ones.
    """

    def __init__(self, encryption: EncryptionKeys, passwords: Sequence[str]) -> None:
        self._encryption, self._passwords = encryption, passwords
        # The secrets of one node share a salt, which changes only with its password.
        self._key_of = cache(PasswordKey)

    def password_key(self, roles: Iterable[Role], new_salt: bytes) -> PasswordKey:
        """Return the key of the roles' secrets if the password is still theirs, or a new one."""
        password = self._passwords[0]
        for encrypted in _secrets_of(roles):
            salt = salt_of(encrypted)
            if salt and self._key_of(password, salt).decrypt(encrypted) is not None:
                return self._key_of(password, salt)
        return self._key_of(password, new_salt.hex().encode())

    def renewals(self, roles: Iterable[Role]) -> dict[bytes, bytes]:
        """Return a new ciphertext for each one that has another encryption key or password.

        What cannot be decrypted is skipped; the status and a restore's report tell of it.
        """
        keys = self._encryption
        salt = keys.password_key.salt if keys.password_key else b""
        found = {}
        for encrypted in _secrets_of(roles):
            if fingerprint_of(encrypted) in keys.fingerprints and salt_of(encrypted) == salt:
                continue
            if secret := keys.decrypt(encrypted) or self._recovered(encrypted):
                found[encrypted] = keys.encrypt(secret, keys.fingerprints[-1])
        return found

    def _recovered(self, encrypted: bytes) -> bytes | None:
        if salt := salt_of(encrypted):
            for password in self._passwords:
                if secret := self._key_of(password, salt).decrypt(encrypted):
                    return secret
        return None


def renewed(role: Role, renewals: Mapping[bytes, bytes]) -> Role:
    """Return a role with the new ciphertexts of `KeyRecovery.renewals`."""
    return replace(role, secrets={n: renewals.get(old, old) for n, old in role.secrets.items()})


def _secrets_of(roles: Iterable[Role]) -> list[bytes]:
    return [encrypted for role in roles for encrypted in role.secrets.values()]
