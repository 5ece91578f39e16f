"""Restores what a backup holds beside its tables: Lua scripts, and roles."""

from collections.abc import Iterable
from typing import Any

import msgspec

from anel.backup.reading.copies import Copies
from anel.backup.restoring.link import Link
from anel.backup.restoring.writer import OUTCOMES
from anel.data.schema.schema import REDIS, Table
from anel.security.role import Role


class RolesAndScripts:
    """The roles of a backup, and its scripts if some restored tables include Redis's keys."""

    def __init__(self, backup: Copies, whole_tables: Iterable[Table]) -> None:
        has_scripts = any(table.keyspace == REDIS for table in whole_tables)
        self._scripts = backup.scripts() if has_scripts else []
        self._roles = backup.roles()
        roles = msgspec.msgpack.decode(self._roles, type=list[Role]) if self._roles else []
        self._counts = {"held": len(roles)}

    def check_roles(self, link: Link) -> None:
        if self._roles:
            link.check_roles(self._roles)

    def restore(self, link: Link, *, with_roles: bool) -> None:
        for text in self._scripts:
            link.put_script(text)
        if with_roles and self._roles:
            outcome = link.put_roles(self._roles)
            self._counts |= {what: outcome[what] for what in OUTCOMES}

    def facts(self) -> dict[str, Any]:
        """Return how many there are, and what has become of the roles."""
        return {"scripts": len(self._scripts), "roles": self._counts}
