"""What a salvaged copy lacks. The copy carries this record, so that machines salvage separately."""

from typing import NamedTuple

import msgspec

from anel.data.mutation import TABLE_SIZE
from anel.doors.kit.backups.rows import CopiedStore
from anel.limits import LEAVES
from anel.storage.damaged.key_ranges import KeyRange
from anel.storage.summary import leaf_bounds, leaf_of

META = b"salvaged"  # On disk, like the types below: never change.


class Leaf(NamedTuple):
    """A leaf that has lost rows: the hash that it had, and how many rows it lacks."""

    digest: bytes
    lost_rows: int


class Damage(msgspec.Struct):
    """The default describes a whole copy.

    Attributes:
        holes: The ranges in which it may lack records.
        lost_keys: The keys in the holes that are known.
        unnamed: The ids of the tables that have too many such keys to list them all.
        leaves: The leaves in the holes whose stored summary was current, by their first keys.
        tombstoned: The ids of the tables that may have had partition or range tombstones.
        behind: Why any row or role may be outdated; empty if there is no such reason.
        undone_keys: The keys of some records that are outdated for that reason.
        lacks_entries: It may lack acknowledged writes to serial tables that were only in a log.
        accepts_older: The operator wants it used even if it has missed a purge.
    """

    holes: list[KeyRange] = []
    lost_keys: list[bytes] = []
    leaves: dict[bytes, Leaf] = {}
    tombstoned: list[bytes] = []
    behind: str = ""
    undone_keys: list[bytes] = []
    lacks_entries: bool = False
    lacks_roles: bool = False
    lacks_scripts: bool = False
    accepts_older: bool = False
    lacks_hints: bool = False
    lacks_batches: bool = False
    unnamed: list[bytes] = []

    @property
    def has_gaps(self) -> bool:
        lacks_states = self.lacks_entries or self.lacks_roles or self.lacks_scripts
        return bool(
            self.holes or self.behind or lacks_states or self.lacks_hints or self.lacks_batches
        )


def damage_of(store: CopiedStore) -> Damage | None:
    """Return None unless the copy comes from a salvage, and has yet to be judged."""
    stored = store.get_meta(META)
    return None if stored is None else msgspec.msgpack.decode(stored, type=Damage)


def leaves_in(table: bytes, start: bytes, end: bytes) -> range:
    """Return the leaves that a range of a table's keys touches."""
    last = leaf_of(end + bytes(2)) if end[:TABLE_SIZE] == table else LEAVES - 1
    return range(leaf_of(start + bytes(2)), last + (leaf_bounds(table, last)[0] < end))
