"""Checks and sets the declared size limits of databases."""

from collections.abc import Iterator
from functools import partial

from anel.config import NodeConfig
from anel.config.declaration import Declaration
from anel.data.size_limits import Limitable, LimitChange, declared_change
from anel.doors.kit.declared import limit_differences
from anel.doors.kit.door import Difference, Wanted
from anel.doors.kit.ring import Ring
from anel.doors.resp.client import RespDoor


def wanted(declaration: Declaration, config: NodeConfig) -> Iterator[Wanted]:
    """Implement `anel.registry.Door.declared`."""
    del config
    for name, database in declaration.database.items():
        change = declared_change(Limitable.DATABASE, name, database.limit, database.policy)
        yield Wanted(
            f"size limit of database {name}", partial(_set, change), partial(_compare, change)
        )


async def _set(change: LimitChange, door: RespDoor) -> bool:
    return await Ring(door.backend).change_limit(change)


async def _compare(change: LimitChange, door: RespDoor) -> list[Difference]:
    return limit_differences(change, door.backend)
