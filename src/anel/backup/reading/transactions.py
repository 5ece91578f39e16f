"""Finishes the transactions that a backup caught between their decision and their last write.

A lock's writes are applied if the attempt's record committed with that lock's stamp, which is
the rule that the ring's sweeper uses after a crash. All other locks are left for `rows.living`
to drop.

Source: CORRECTNESS 19 and 28.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, groupby

from anel.data.mutation import STATIC, prefix_of_key
from anel.doors.kit.backups.rows import merged
from anel.programs.transactions.locks import lock_in
from anel.programs.transactions.steps import NO_WRITES, committed_rows, status_in
from anel.storage.store import Record


def finished(records: Iterable[Record], row_at: Callable[[bytes], bytes]) -> Iterator[Record]:
    """Yield a serial table's sorted records, merged with the writes of committed locks.

    Args:
        row_at: Returns the backup's raw row of any table by its whole key, or b"".
    """
    for prefix, partition in groupby(records, key=lambda record: prefix_of_key(record[0])):
        front: list[Record] = []  # Tombstones precede the lock, and writes may precede them.
        lock_key = prefix + STATIC
        for record in partition:
            front.append(record)
            if record[0] >= lock_key:
                break
        key, value = front[-1]
        writes = committed_writes(prefix, value, row_at) if key == lock_key else []
        stored = chain(front, partition)  # noqa: B031 - It goes on where the loop stopped.
        yield from merged(stored, writes) if writes else stored


def committed_writes(
    prefix: bytes, static_row: bytes, row_at: Callable[[bytes], bytes]
) -> list[Record]:
    lock = lock_in(static_row)
    if lock is None:
        return []
    status = status_in(row_at(lock.attempt.home + STATIC))
    if status is None or status.locks.get(prefix) != lock.stamp:
        return []
    rows = committed_rows(lock, status.writes.get(prefix, NO_WRITES))
    return sorted((prefix + suffix, value) for suffix, value in rows)
