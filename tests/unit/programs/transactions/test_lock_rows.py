"""The fast paths for lock rows give the same bytes and answers as the general code."""

from random import Random

import msgspec
import pytest

from anel.data import row
from anel.derived.due_index import DOOR_DUE, DUE, by_due_cell, due_cell, may_be_due
from anel.derived.locked_partitions import LOCK, lock_cell
from anel.programs.transactions.locks import Attempt, Lock, locked, unlocked


def a_lock(random, stamp):
    intent = [(b"suffix", random.randbytes(random.randrange(4)))]
    return Lock(Attempt(1, b"node", 2, 3, b"home"), stamp, intent)


def a_static_row(random):
    """Mostly locks and releases, with few stamps so that some are equal."""
    stamp = random.randrange(1, 9)
    others = [
        row.cell(b"v", b"x", stamp),
        row.row_deletion(stamp, stamp),
        due_cell(random.randrange(50), stamp, DOOR_DUE),
        row.tombstone(LOCK, stamp, stamp + 1),
    ]
    rows = [
        locked(a_lock(random, stamp), random.randrange(50))[1],
        unlocked(stamp)[1],
        row.encode([random.choice(others)]),
    ]
    return random.choices(rows, (5, 5, 1))[0]


@pytest.mark.parametrize("stamp", [0, 1, 1_800_000_000_000_000])
def test_locks_and_releases_are_the_rows_that_the_encoder_writes(stamp):
    lock = a_lock(Random(stamp), stamp)
    taken = row.encode(
        [row.cell(LOCK, msgspec.msgpack.encode(lock), stamp), due_cell(7, stamp)]
    )
    released = row.encode([row.tombstone(LOCK, stamp, stamp), due_cell(None, stamp)])
    assert locked(lock, 7)[1] == taken
    assert unlocked(stamp)[1] == released
    assert taken.startswith(row.LOCKED, row.SHAPE_AT)
    assert released[row.SHAPE_AT :] == row.UNLOCKED


@pytest.mark.parametrize("seed", range(4))
def test_lock_rows_are_merged_and_read_like_any_others(seed):
    random = Random(seed)
    for _ in range(100):
        stored = b""
        for _ in range(6):
            new = a_static_row(random)
            expected = row.merged([stored, new])
            assert row.merge(stored, new) == row.merge(new, stored) == expected
            stored = expected
            cells = row.live(row.decode(stored), now_ms=0).cells
            times = [cells[name, b""].value for name in (DUE, DOOR_DUE) if (name, b"") in cells]
            assert lock_cell(stored) == cells.get((LOCK, b""))
            assert by_due_cell(b"", stored) == min(times, default=None)
            assert may_be_due(stored) or not times


def test_a_value_that_spells_the_due_cell_does_not_make_its_row_due():
    assert not may_be_due(row.encode([row.cell(b"v", DUE * 100, 1)]))
    assert not may_be_due(b"")
