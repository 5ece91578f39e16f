"""Makes room in a row that a write or a repair would take beyond its bound.

Deletions that stay only for their grace must not be the reason for a refusal, so they go then.

Source: CORRECTNESS 8; docs/design/repair.md#the-grace-of-plain-tables.
"""

from collections.abc import Iterable

from anel.data.mutation import FIRST_ROW_KIND
from anel.data.purging import purged
from anel.storage.record_forms import kind_of
from anel.storage.store import Store


def end_grace(store: Store, keys: Iterable[bytes], settled_to: int) -> bool:
    """Repeat the last purge on some rows of one partition, without a grace.

    Args:
        settled_to: See `Bounds`.

    Returns:
        Whether any row has shrunk.
    """
    changes = [
        (key, stored, left)
        for key in dict.fromkeys(keys)
        if settled_to and kind_of(key) >= FIRST_ROW_KIND and (stored := store.get(key))
        if (left := purged(stored, settled_to)) != stored
    ]
    store.replace(changes)
    return bool(changes)
