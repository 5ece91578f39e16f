"""Redis's keys in `anel top` (`anel.doors.kit.usage`)."""

from anel.data.schema.keyspace import Table
from anel.doors.kit.usage import Place, Usage
from anel.doors.kit.views import cell
from anel.doors.resp.client import RespDoor


class RedisUsage(Usage):
    """The door samples keys itself, since one program runs the commands on many of them."""

    door: RespDoor
    kind = "Redis"

    async def place_of(self, table: Table, key: bytes) -> Place | None:
        """Name a key, whose first byte is the number of its database."""
        del table
        guard = self.door.users.guard(self.request.principal)
        is_visible = guard is None or guard.may_read(key[1:])
        return Place(self.kind, f"db{key[0]}", cell(key[1:])) if is_visible else None

    def name_of(self, table: Table) -> str:
        del table
        return "all databases"
