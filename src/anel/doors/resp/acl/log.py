"""ACL LOG: the latest denials, newest first, with repeated ones counted in one entry."""

from dataclasses import dataclass
from typing import NamedTuple

from anel.doors.resp.client import Client
from anel.doors.resp.protocol.reply import Value
from anel.doors.resp.server.client_commands import describe

ENTRIES_MAX = 128  # Redis's default for acllog-max-len.
_ALIKE_MS = 60_000  # Equal denials within this time share an entry, as in Redis.
_SHOWN_MAX = 256  # Bytes of a key or a name.


class Denial(NamedTuple):
    """Why a client was refused.

    Attributes:
        reason: "command", "key", "channel" or "auth".
        object: The name of the denied command, key or channel.
    """

    reason: str
    object: bytes


@dataclass
class _Entry:
    denial: Denial
    context: str
    user: str
    client: bytes
    at_ms: int
    first_ms: int
    id: int
    count: int = 1


class AclLog:
    """The ACL log of one node."""

    def __init__(self) -> None:
        self._entries: list[_Entry] = []
        self._next_id = 0

    def add(self, client: Client, denial: Denial, user: str) -> None:
        now_ms = client.backend.now_ms()
        denial, user = denial._replace(object=denial.object[:_SHOWN_MAX]), user[:_SHOWN_MAX]
        context = "toplevel" if client.transaction is None else "multi"
        entry = _Entry(
            denial,
            context,
            user,
            describe(client, now_ms).rstrip(),
            now_ms,
            now_ms,
            self._next_id,
        )
        client.door.statistics.denials[denial.reason] += 1
        for old in self._entries:
            is_alike = (old.denial, old.context, old.user) == (denial, context, user)
            if is_alike and now_ms - old.at_ms < _ALIKE_MS:
                entry.count, entry.first_ms, entry.id = old.count + 1, old.first_ms, old.id
                self._entries.remove(old)
                break
        else:
            self._next_id += 1
        self._entries.insert(0, entry)
        del self._entries[ENTRIES_MAX:]

    def clear(self) -> None:
        self._entries.clear()

    def latest(self, count: int, now_ms: int) -> list[Value]:
        """Return the latest entries as ACL LOG does."""
        found: list[Value] = []
        for entry in self._entries[: max(count, 0)]:
            shown: dict[str, Value] = {
                "count": entry.count,
                "reason": entry.denial.reason,
                "context": entry.context,
                "object": entry.denial.object,
                "username": entry.user,
                "age-seconds": (now_ms - entry.at_ms) / 1000,
                "client-info": entry.client,
                "entry-id": entry.id,
                "timestamp-created": entry.first_ms,
                "timestamp-last-updated": entry.at_ms,
            }
            found.append(shown)
        return found
