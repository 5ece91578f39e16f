"""Each of `RecordStore`'s four write paths tells the observers, gaps, tombstones and commit.

The paths are hot, so they share no code for that. This property keeps them alike.
"""

from collections import Counter
from random import Random

import pytest

from anel.data import mutation, row
from anel.data.mutation import ROW, Deletion, encode_deletion, range_deletion_suffix
from anel.storage.gaps import Gaps, is_deleted_row
from anel.storage.memory import MemoryStore
from anel.storage.records import RecordStore
from anel.storage.summary import after
from anel.storage.tombstones import TombstoneCache
from tests.unit.storage.rows import prefix

PREFIX = prefix(1)
ROWS = 40
PATHS = "_put_row", "write_rows", "_store_beside", "_store"


class Mirror(dict):
    def on_change(self, suffix, old, new):
        assert self.get(PREFIX + suffix, b"") == old
        self[PREFIX + suffix] = new


def random_record(chance, stamp):
    number = chance.randrange(ROWS)
    suffix = ROW + bytes([number])
    match chance.choice(["small", "small", "wide", "deleted", "deleted", "deleted", "range"]):
        case "small":
            return suffix, row.encode([row.cell(b"value", b"x", stamp)])
        case "wide":
            return suffix, row.encode(
                [row.cell(b"cell%02d" % n, b"x", stamp) for n in range(60)]
            )
        case "deleted":
            return suffix, row.encode([row.row_deletion(stamp, stamp)])
    bounds = bytes([number]), bytes([number + 1])
    return range_deletion_suffix(*bounds), encode_deletion(Deletion(stamp, stamp))


def records(store):
    return store.page(PREFIX, after(PREFIX), 1 << 30, 1 << 30)


def play(seed):
    chance, store = Random(seed), MemoryStore(int)
    for stamp in range(1, 300):
        page = records(store)
        store.gaps.learn(page, PREFIX, after(PREFIX), backward=False)
        store.observers[PREFIX] = mirror = Mirror(page.records)
        store.commit.fresh.clear()
        suffix, value = random_record(chance, stamp)
        key = PREFIX + suffix
        if suffix[:1] == ROW and chance.random() < 0.3:
            old = store.get(key) or b""
            store.write_rows({key: (old, row.merge(old, value) if old else value)}, ())
        else:
            others = dict(random_record(chance, stamp) for _ in range(chance.choice((0, 0, 1))))
            changes = sorted((others | {suffix: value}).items())
            store.apply(mutation.encode(stamp, PREFIX, changes), looks=False)

        now = dict(records(store).records)
        assert PREFIX not in store.observers or mirror == now, "observers"
        assert key in store.commit.fresh, "commit"
        for start, end in zip(*[iter(store.gaps.bounds)] * 2, strict=True):
            assert all(is_deleted_row(it) for it in now.items() if start <= it[0] < end), "gaps"
        cached, read = store.tombstones, TombstoneCache(store.scan)
        assert cached.between(PREFIX, b"", None) == read.between(PREFIX, b"", None), (
            "tombstones"
        )


@pytest.fixture(autouse=True)
def short_gaps(monkeypatch):
    monkeypatch.setattr("anel.storage.gaps.GAP_ROWS_MIN", 1)


@pytest.mark.parametrize("seed", range(3))
def test_every_write_path_tells_all_who_follow_the_records(seed, monkeypatch):
    used = Counter()

    def counted(name, path):
        return lambda *args: (used.update([name]), path(*args))[1]

    for name in PATHS:
        monkeypatch.setattr(RecordStore, name, counted(name, getattr(RecordStore, name)))
    play(seed)
    assert all(used[name] for name in PATHS)


@pytest.mark.parametrize("path", ["_put_row", "write_rows", "_store"])
@pytest.mark.parametrize(
    ("owner", "name", "sign"),
    [(RecordStore, "_report", "observers"), (Gaps, "note_write", "gaps")],
)
def test_a_path_that_forgets_one_of_them_is_caught(path, owner, name, sign, monkeypatch):
    write = getattr(RecordStore, path)

    def forgetful(*args):
        with monkeypatch.context() as patch:
            patch.setattr(owner, name, lambda *_: None)
            write(*args)

    monkeypatch.setattr(RecordStore, path, forgetful)
    with pytest.raises(AssertionError, match=sign):
        play(0)
