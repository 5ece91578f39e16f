"""What a door asks of its node: the coordinator, the schema and the clock behind one port.

Doors speak to this protocol only, so that a session is tested against a table of bytes in
memory. Every callback may run before the call that takes it returns (the data is here and the
ring has one copy), or much later; it runs once, on the node's one thread.
"""

from collections.abc import Callable
from typing import Protocol

from anel.coordinator.merged_page import MergedPage as Page
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.env import Callback
from anel.errors import AnelError, InvalidRequest
from anel.limits import SHORT_KEY_BYTES_MAX
from anel.security.logins import Logins

__all__ = ["Backend", "Page", "Table", "check_long"]


class Backend(Protocol):
    """One node, as a door sees it."""

    @property
    def ready(self) -> bool:
        """False while the node reads its store or is stopping."""

    @property
    def logins(self) -> Logins:
        """Who may enter, and what they may do."""

    @property
    def is_database_0_single(self) -> bool:
        """All keys of Redis's database 0 are one partition."""

    def has_old_peers(self) -> bool:
        """Return whether a member runs a release without `Feature.LONG_KEYS`."""

    def table(self, keyspace: str, name: str) -> Table | None:
        """Return a table as the schema has it now, None when there is none."""

    def write(
        self,
        table: Table,
        mutation: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
        *,
        server_stamped: bool,
    ) -> None:
        """Apply a mutation at W replicas; None means written."""

    def read_row(
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        """Read the merged row under a store key, b"" when there is none."""

    def read_page(
        self,
        table: Table,
        start: bytes,
        end: bytes,
        level: ConsistencyLevel,
        done: Callable[[Page | AnelError], None],
        *,
        records_max: int,
    ) -> None:
        """Read rows with start <= store key < end, in key order, at most so many."""

    def truncate(self, table: Table, done: Callable[[AnelError | None], None]) -> None:
        """Discard everything in a table, at all nodes."""

    def now(self) -> int:
        """Return a new timestamp, microseconds, greater than all before on this node."""

    def now_ms(self) -> int:
        """Return the wall clock, milliseconds since the Unix epoch: what expiry is judged by."""

    def post(self, callback: Callback) -> None:
        """Run a callback soon, after other work of the loop."""


def check_long(size: int, backend: Backend) -> None:
    """Refuse a stored key, or an element's, that a member of an earlier release cannot take.

    It would find its store damaged.

    Raises:
        InvalidRequest: There is such a member.
    """
    if size > SHORT_KEY_BYTES_MAX and backend.has_old_peers():
        raise InvalidRequest(
            f"Key length of {size} is longer than maximum of {SHORT_KEY_BYTES_MAX} until all "
            "nodes run this release"
        )
