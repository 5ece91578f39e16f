"""Records the keys that scripts have really used, which only the node that runs them knows.

This module runs at the leader.
"""

from collections.abc import Collection, Mapping

from anel.data.schema.schema import REDIS_TABLE_ID
from anel.derived.limited import LimitedTable
from anel.doors.resp.databases import database_of
from anel.doors.resp.programs.script_runs import Script
from anel.doors.resp.state.key_uses import KeyUses, Use


class ScriptUses:
    """Passes a script's uses on to idle times and eviction.

    Args:
        size_limits: As `Backend.size_limits`.
    """

    def __init__(self, key_uses: KeyUses, size_limits: Mapping[bytes, LimitedTable]) -> None:
        self.key_uses = key_uses
        self._size_limits = size_limits

    def record(self, script: Script, used: Collection[Use], now_ms: int) -> None:
        self.key_uses.note(script.database, used)
        limited = self._size_limits.get(REDIS_TABLE_ID)
        if limited is None:
            return
        declared = set(script.keys)  # The client's node has told eviction of those.
        undeclared = [each for each in used if isinstance(each, bytes) and each not in declared]
        for name in map(database_of(script.tag).name, undeclared):
            limited.recent_use.note(name, now_ms)
