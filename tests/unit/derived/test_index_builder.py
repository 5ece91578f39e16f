"""An index that raises on a row fails alone, and never answers without that row."""

from random import Random

import pytest

from anel.data import row
from anel.data.mutation import ROW, one_row
from anel.data.types.scalars import INT
from anel.data.types.text import TextType
from anel.derived import index_builder, index_entries, indexes
from anel.derived.index_builder import IndexBuilder
from anel.derived.indexes import Indexes
from anel.registry import LOCKS_ONLY
from anel.storage.memory import MemoryStore
from tests.unit.derived.test_indexes import Book, bare_env, check, number


class Replica:
    """A store with a table, whose index on the text column raises for the value "odd"."""

    def __init__(self, patch, *columns):
        sort_key = TextType.sort_key
        patch.setattr(
            TextType,
            "sort_key",
            lambda self, it: {}[it] if it == b"odd" else sort_key(self, it),
        )
        self.env, self.book, self.bugs, self._stamp = bare_env(), Book(), [], 0
        self.env.report_bug = self.bugs.append
        self.store, self.run = MemoryStore(self.env.now_ns), self.env.world.run
        for column in columns:
            self.book.index(column)
        self._start()

    def _start(self):
        self.indexes = Indexes(self.env, self.store, self.book)
        self.indexes.load()
        self.job = self.indexes.builder

    def crash(self, chance):
        self.indexes.stop()
        self.store = self.store.crash(chance)
        self._start()

    def write(self, key, value):
        shape, stamp = self.book.shape, self._stamp + 1
        entry = row.cell(b"v", value, stamp) if value else row.row_deletion(stamp, stamp)
        suffix, self._stamp = ROW + shape.clustering_bytes([number(0)]), stamp
        self.store.apply(one_row(stamp, shape.prefix(number(key)), suffix, row.encode([entry])))

    def answering(self):
        table = self.book.shape.table
        return sorted(it.column for it in table.indexes if self.indexes.whole(table.id, it.id))


@pytest.mark.parametrize("is_index_first", [True, False])
@pytest.mark.parametrize("remedy", [None, b"other"])
def test_an_index_fails_alone_until_its_row_is_replaced(monkeypatch, is_index_first, remedy):
    replica = Replica(monkeypatch, "c", *["v"] * is_index_first)
    for key in range(300):
        replica.write(key, b"odd" if key == 7 else b"plain")
    if not is_index_first:
        replica.book.index("v")
        replica.indexes.follow_schema()
    assert replica.answering() == ["c"]
    replica.run(60_000)
    assert replica.answering() == ["c"]
    assert replica.job.keeps_failing
    assert replica.job.last_error.startswith("index k.t_v_idx refuses queries")
    assert "odd" not in replica.job.last_error
    assert 0 < len(replica.bugs) < 12
    replica.write(7, remedy)
    replica.run(5)
    assert (replica.answering(), replica.job.keeps_failing) == (["c", "v"], False)
    assert check(replica.store, replica.book) == (600 if remedy else 598)


def test_a_failed_index_can_be_dropped(monkeypatch):
    replica = Replica(monkeypatch, "v")
    replica.write(1, b"odd")
    replica.book.schema = replica.book.schema.drop_index("k", "t_v_idx")
    replica.indexes.follow_schema()
    replica.run(20_000)
    assert not replica.job.keeps_failing
    assert not replica.store.metas(b"index", b"index", 10)


def play(patch, seed):
    """Write, wait and crash at random. Whenever the index answers, it must have all rows."""
    patch.setattr(index_builder, "_FAILED_ROWS_MAX", 2)
    patch.setattr(index_builder, "_RECORDS", 2)
    patch.setattr(index_builder, "SLICE_NS_MAX", 0)
    replica, chance = Replica(patch, "v"), Random(seed)
    for step in range(300):
        values = [b"a", b"b", None, *[b"odd"] * 3 * (step % 60 < 12)]
        replica.write(chance.randrange(8), chance.choice(values))
        replica.run(chance.choice((0, 1, 3)))
        if chance.random() < 0.1:
            replica.crash(chance)
        if replica.answering():
            check(replica.store, replica.book)
    for key in range(8):
        replica.write(key, b"a")
    replica.run(100)
    assert replica.answering()
    assert check(replica.store, replica.book) == 8


@pytest.mark.parametrize("seed", range(10))
def test_no_crash_makes_an_index_answer_without_a_row(monkeypatch, seed):
    play(monkeypatch, seed)


def test_a_failure_that_is_only_kept_in_memory_is_caught(monkeypatch):
    set_back = IndexBuilder._set_back

    def forgetfully(self, *arguments):
        with monkeypatch.context() as briefly:
            briefly.setattr(self._store, "put_meta", lambda *_: None)
            set_back(self, *arguments)

    monkeypatch.setattr(IndexBuilder, "_set_back", forgetfully)
    with pytest.raises(KeyError, match="odd"):
        [play(monkeypatch, seed) for seed in range(10)]


def test_the_bug_still_fails_a_simulation(monkeypatch):
    replica = Replica(monkeypatch, "v")
    del replica.env.report_bug
    replica.write(1, b"odd")
    with pytest.raises(KeyError, match="odd"):
        replica.run(1)


def test_a_row_with_too_many_entries_fails_its_index(monkeypatch):
    monkeypatch.setattr(index_entries, "INDEX_ROW_BYTES_MAX", 1_000)
    replica = Replica(monkeypatch, "w")
    cells = [row.cell(b"w", b"", 1, INT.sort_key(number(each))) for each in range(10)]
    replica.store.apply(one_row(1, replica.book.shape.prefix(b"p"), ROW, row.encode(cells)))
    assert "more than 8 entries" in replica.job.last_error
    assert (replica.answering(), replica.bugs) == ([], [])


def test_the_index_of_locks_is_never_skipped(monkeypatch):
    replica = Replica(monkeypatch, "v")
    replica.write(1, b"plain")
    monkeypatch.setattr(indexes, "due_work", lambda *_: LOCKS_ONLY)
    monkeypatch.setattr(indexes, "by_due_cell", lambda *_: 1 // 0)
    replica._start()
    with pytest.raises(ZeroDivisionError):
        replica.write(2, b"plain")
    with pytest.raises(ZeroDivisionError):
        replica.run(1)
