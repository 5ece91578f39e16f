"""Restores what a backup holds beside its tables: Lua scripts, and roles."""

from collections.abc import Iterable
from typing import Any

import msgspec

from anel.backup.reading.copies import Copies
from anel.backup.restoring.left_out import Cause, LeftOut, Reason
from anel.backup.restoring.link import Link
from anel.backup.restoring.writer import OUTCOMES
from anel.data.schema.schema import REDIS, Table
from anel.security.role import Role

_UNREADABLE_KEYS = Reason(
    "the ring lacks the encryption key of these access keys",
    "append it to the file that encryption_keys names and restart the nodes; a standalone node has "
    "it in encryption.keys in its folder, or may recover the keys if you start it once with the "
    "password that it had at the backup",
    Cause.RING,
)
_LESSER_ROLES = Reason(
    "the ring has these roles, but without some of the backup's rights or access keys",
    "drop them, and restore again with --merge --roles",
    Cause.KEPT,
)


class RolesAndScripts:
    """The roles of a backup, and its scripts if some restored tables include Redis's keys."""

    def __init__(self, backup: Copies, whole_tables: Iterable[Table]) -> None:
        has_scripts = any(table.keyspace == REDIS for table in whole_tables)
        self._scripts = backup.scripts() if has_scripts else []
        self._roles = backup.roles()
        roles = msgspec.msgpack.decode(self._roles, type=list[Role]) if self._roles else []
        self._counts = {"held": len(roles)}
        self._outcome: dict[str, Any] = {}

    def check_roles(self, link: Link) -> None:
        if self._roles:
            self._outcome = link.check_roles(self._roles)

    def restore(self, link: Link, *, with_roles: bool) -> None:
        for text in self._scripts:
            link.put_script(text)
        if with_roles and self._roles:
            self._outcome = link.put_roles(self._roles)
            self._counts |= {what: self._outcome[what] for what in OUTCOMES}

    def note_lacking(self, left_out: LeftOut) -> None:
        """Note what the ring lacks of the roles after their restore, or would lack after a check."""
        for reason, field in (
            (_UNREADABLE_KEYS, "unreadable_keys"),
            (_LESSER_ROLES, "lesser_roles"),
        ):
            if names := self._outcome.get(field):
                left_out.add(reason, names, len(names))

    def facts(self) -> dict[str, Any]:
        """Return how many there are, and what has become of the roles."""
        return {"scripts": len(self._scripts), "roles": self._counts}
