"""Gives the role `default` of a standalone node the password and the key of its variables.

Unlike a declared role, it follows the variables at every start: whoever changes a leaked
password there expects the old one to stop working.
"""

import asyncio
import os

from msgspec.structs import replace

from anel.errors import AnelError, ConfigurationError
from anel.runtime.standalone import KEY_ID
from anel.runtime.standalone.variables import ROLE, Standalone
from anel.security import access_keys, password
from anel.security.encryption import EncryptionKeys
from anel.security.role import Role
from anel.security.roles import Roles


async def set_login(standalone: Standalone, roles: Roles, encryption: EncryptionKeys) -> None:
    """Make `ROLE` a superuser with exactly the given credentials; if it is one, write nothing.

    Raises:
        ConfigurationError: The role cannot be changed.
    """
    key = standalone.key
    if not standalone.password and key is None:
        return
    for other in roles:
        if key and other.name != ROLE and key.id in access_keys.ids_of(other):
            raise ConfigurationError(
                f"{KEY_ID}: {key.id} belongs to {other.name}; use another id"
            )
    former = roles.get(ROLE) or Role(ROLE)
    role = replace(
        former,
        is_superuser=True,
        can_login=True,
        redis="",  # Its rules may include `nopass`.
        passwords=await asyncio.to_thread(_hashes, standalone.password, former.passwords),
        secrets=access_keys.secrets_of_only(key, former, encryption) if key else {},
    )
    if role == former:
        return
    outcome: asyncio.Future[AnelError | None] = asyncio.get_running_loop().create_future()
    summary = f"role {ROLE} has the credentials of the variables, and no others"
    roles.change(summary, lambda: {ROLE: role}, outcome.set_result)
    if (error := await asyncio.shield(outcome)) is not None:
        raise ConfigurationError(f"the credentials of {ROLE} cannot be stored: {error.text}")


def _hashes(given: str, stored: tuple[str, ...]) -> tuple[str, ...]:
    if not given:
        return ()
    digest = password.digest_of(given)
    kept = next((each for each in stored if password.opens(digest, each)), None)
    return (kept or password.hashed(digest, os.urandom(password.SALT_SIZE)),)
